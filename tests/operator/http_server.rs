//! Tests the HTTP server over real sockets: routes, readiness, the header timeout and graceful
//! shutdown.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use valkey_cluster_operator::telemetry::{Metrics, Readiness, http};

struct Server {
    address: SocketAddr,
    metrics: Metrics,
    ready: Readiness,
    stop: CancellationToken,
    task: JoinHandle<()>,
}

async fn server() -> Server {
    let listener = http::bind_listen_address("127.0.0.1:0".parse().unwrap()).await.unwrap();
    let (metrics, ready, stop) = (Metrics::new().unwrap(), Readiness::default(), CancellationToken::new());
    let address = listener.local_addr().unwrap();
    let task = tokio::spawn(http::serve(listener, metrics.clone(), ready.clone(), stop.clone()));
    Server { address, metrics, ready, stop, task }
}

async fn get(address: SocketAddr, path: &str) -> String {
    let mut stream = TcpStream::connect(address).await.unwrap();
    let head = format!("GET {path} HTTP/1.1\r\nhost: test\r\nconnection: close\r\n\r\n");
    stream.write_all(head.as_bytes()).await.unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).await.unwrap();
    response
}

#[tokio::test]
async fn health_readiness_and_metrics() {
    let server = server().await;
    assert!(get(server.address, "/livez").await.starts_with("HTTP/1.1 200"));
    let response = get(server.address, "/readyz").await;
    assert!(response.starts_with("HTTP/1.1 503") && response.contains("caches are not synced"), "{response}");
    server.ready.set_ready();
    assert!(get(server.address, "/readyz").await.starts_with("HTTP/1.1 200"));

    server.metrics.count_lost_connection();
    let response = get(server.address, "/metrics").await;
    assert!(response.contains("content-type: text/plain; version=0.0.4"), "{response}");
    assert!(response.contains("\nvalkey_operator_link_losses_total 1\n"), "{response}");
    assert!(get(server.address, "/").await.starts_with("HTTP/1.1 404"));
}

#[tokio::test]
async fn disconnects_stalled_client() {
    let server = server().await;
    let mut stream = TcpStream::connect(server.address).await.unwrap();
    stream.write_all(b"GET /livez HT").await.unwrap();
    let began = Instant::now();
    let mut rest = Vec::new();
    let read = tokio::time::timeout(Duration::from_secs(8), stream.read_to_end(&mut rest)).await;
    assert!(read.is_ok(), "the connection was still open after 8 s");
    assert!(
        began.elapsed() > Duration::from_secs(4),
        "disconnected after {:?}, before the 5 s timeout",
        began.elapsed()
    );
}

#[tokio::test]
async fn idle_server_stops_immediately() {
    let server = server().await;
    // Graceful shutdown must not wait for an idle keep-alive connection.
    let mut idle_connection = TcpStream::connect(server.address).await.unwrap();
    idle_connection.write_all(b"GET /livez HTTP/1.1\r\nhost: test\r\n\r\n").await.unwrap();
    let mut buffer = [0_u8; 64];
    assert!(idle_connection.read(&mut buffer).await.unwrap() > 0);

    let began = Instant::now();
    server.stop.cancel();
    tokio::time::timeout(Duration::from_secs(5), server.task).await.expect("the server should stop").unwrap();
    assert!(began.elapsed() < Duration::from_secs(1), "stopping took {:?}", began.elapsed());
    assert!(TcpStream::connect(server.address).await.is_err(), "the port should be closed");
}

#[tokio::test]
async fn bind_error_names_address() {
    let server = server().await;
    let message = http::bind_listen_address(server.address).await.unwrap_err().to_string();
    assert!(message.contains(&server.address.to_string()) && message.contains("--listen"), "{message}");
}
