//! Tests the connection pool against mock servers. The tests run in real time, because tokio's paused
//! clock does not wait for sockets.

use std::sync::atomic::AtomicUsize;

use super::*;
use crate::valkey::FredConnector;
use crate::valkey::testing::{MockServer, SILENCE, access};

/// Returns a server that counts connections by their `HELLO` commands.
async fn counting_server() -> (MockServer, Arc<AtomicUsize>) {
    let opened = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&opened);
    let server = MockServer::start(move |argv| {
        if argv.first().is_some_and(|w| w.eq_ignore_ascii_case("HELLO")) {
            count.fetch_add(1, Ordering::Relaxed);
        }
        (argv.first().is_some_and(|w| w == "STUCK")).then(|| SILENCE.to_owned())
    })
    .await;
    (server, opened)
}

async fn call_pooled(
    pool: &ConnectionPool,
    addr: SocketAddr,
    access: &ConnectOptions,
    command: &str,
) -> Result<Reply, ValkeyError> {
    pool.connector(&FredConnector).connect(addr, access).await?.call(&[command]).await
}

#[tokio::test]
async fn reuses_healthy_connections() {
    let (server, opened) = counting_server().await;
    let pool = ConnectionPool::default();
    for _ in 0..3 {
        call_pooled(&pool, server.addr, &access(), "PING").await.unwrap();
        assert_eq!((pool.len(), opened.load(Ordering::Relaxed)), (1, 1));
    }
    // An error reply does not evict the connection.
    call_pooled(&pool, server.addr, &access(), "WHAT").await.unwrap_err();
    assert_eq!(pool.len(), 1);
    // Two concurrent connections both return to the pool.
    let pooled = pool.connector(&FredConnector);
    let access = access();
    let first = pooled.connect(server.addr, &access).await.unwrap();
    let second = pooled.connect(server.addr, &access).await.unwrap();
    assert!(first.call(&["PING"]).await.is_ok() && second.call(&["PING"]).await.is_ok());
    drop((first, second));
    assert_eq!((pool.len(), opened.load(Ordering::Relaxed)), (2, 2));
    call_pooled(&pool, server.addr, &access, "PING").await.unwrap();
    assert_eq!((pool.len(), opened.load(Ordering::Relaxed)), (2, 2));
}

#[tokio::test]
async fn evicts_on_new_credentials_or_removed_pod() {
    let (mut server, opened) = counting_server().await;
    let pool = ConnectionPool::default();
    call_pooled(&pool, server.addr, &access(), "PING").await.unwrap();
    let long_timeout = ConnectOptions {
        limits: CommandTimeouts { connect: std::time::Duration::from_secs(9), ..access().limits },
        ..access()
    };
    call_pooled(&pool, server.addr, &long_timeout, "PING").await.unwrap();
    assert_eq!(opened.load(Ordering::Relaxed), 1, "the connect timeout should not affect reuse");
    let former = ConnectOptions { former: Some("before".to_owned()), ..access() };
    call_pooled(&pool, server.addr, &former, "PING").await.unwrap();
    assert_eq!((pool.len(), opened.load(Ordering::Relaxed)), (1, 2));
    server.wait_for_connections(1).await;
    pool.retain(&BTreeSet::from([server.addr]));
    assert_eq!(pool.len(), 1);
    pool.retain(&BTreeSet::new());
    assert!(pool.is_empty());
    server.wait_for_connections(0).await;
}

#[tokio::test]
async fn evicts_failed_and_closed_connections() {
    let (mut server, opened) = counting_server().await;
    let pool = ConnectionPool::default();
    assert_eq!(call_pooled(&pool, server.addr, &access(), "STUCK").await, Err(ValkeyError::Timeout));
    assert!(pool.is_empty());
    call_pooled(&pool, server.addr, &access(), "PING").await.unwrap();
    assert_eq!((pool.len(), opened.load(Ordering::Relaxed)), (1, 2));
    server.wait_for_connections(1).await;
    let addr = server.addr;
    drop(server);
    let response = tokio::time::timeout(std::time::Duration::from_secs(5), async {
        loop {
            match call_pooled(&pool, addr, &access(), "PING").await {
                // The connection was reused just before its closure was detected.
                Err(ValkeyError::Reset) | Ok(_) => tokio::task::yield_now().await,
                response => return response,
            }
        }
    });
    assert_eq!(response.await.unwrap(), Err(ValkeyError::Refused));
    assert!(pool.is_empty());
}
