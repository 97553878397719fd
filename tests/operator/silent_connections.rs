//! Tests the clients against a server whose connections stop acknowledging packets, as behind a NAT that has
//! forgotten them.

use std::num::NonZeroU32;
use std::time::Duration;

use futures::StreamExt;
use k8s_openapi::api::core::v1::Pod;
use kube::api::WatchParams;
use kube::{Api, Config};
use socket2::{SockFilter, SockRef};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};
use valkey_cluster_operator::kubernetes::client::{Clients, Timeouts, create_clients};

/// How long packets may go unacknowledged in these tests.
const SILENCE: Duration = Duration::from_secs(2);
/// How long the clients may take to notice. It is far below their read timeouts.
const NOTICE_TIMEOUT: Duration = Duration::from_secs(15);
const POD: &str = "HTTP/1.1 200 OK\r\nContent-Length: 46\r\n\r\n\
    {\"apiVersion\":\"v1\",\"kind\":\"Pod\",\"metadata\":{}}";
const START_OF_WATCH: &str = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n";

/// How the clients reach the server, which also plays the proxy.
#[derive(Clone, Copy, Debug)]
enum Route {
    Direct,
    HttpProxy,
    SocksProxy,
}

const ROUTES: [Route; 3] = [Route::Direct, Route::HttpProxy, Route::SocksProxy];

struct Server {
    listener: TcpListener,
    route: Route,
}

impl Server {
    async fn start(route: Route) -> (Self, Clients) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let mut config = Config::new(format!("http://{address}").parse().unwrap());
        config.proxy_url = match route {
            Route::Direct => None,
            Route::HttpProxy => Some(format!("http://user:p%40ss@{address}").parse().unwrap()),
            Route::SocksProxy => Some(format!("socks5://{address}").parse().unwrap()),
        };
        let _ = valkey_cluster_core::protocol::tls_verifier::crypto_provider().install_default();
        let timeouts = Timeouts { silence: SILENCE, response: Duration::from_mins(5), ..Timeouts::default() };
        (Self { listener, route }, create_clients(config, NonZeroU32::MAX, timeouts).unwrap())
    }

    /// Accepts a connection, and answers its first request after `delay`.
    async fn answer(&self, response: &str, delay: Duration) -> TcpStream {
        let (mut stream, _) = self.listener.accept().await.unwrap();
        match self.route {
            Route::Direct => {}
            Route::HttpProxy => {
                let request = read_request(&mut stream).await;
                assert!(request.contains("Basic dXNlcjpwQHNz"), "no decoded credentials in {request}");
                stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.unwrap();
            }
            Route::SocksProxy => {
                stream.read_exact(&mut [0; 3]).await.unwrap();
                stream.write_all(&[5, 0]).await.unwrap();
                stream.read_exact(&mut [0; 10]).await.unwrap();
                stream.write_all(&[5, 0, 0, 1, 127, 0, 0, 1, 0, 0]).await.unwrap();
            }
        }
        read_request(&mut stream).await;
        sleep(delay).await;
        stream.write_all(response.as_bytes()).await.unwrap();
        stream
    }
}

async fn read_request(stream: &mut TcpStream) -> String {
    let mut request = String::new();
    while !request.ends_with("\r\n\r\n") {
        request.push(stream.read_u8().await.unwrap().into());
    }
    request
}

/// Makes the kernel discard every packet for this socket.
fn silence(stream: &TcpStream) {
    /// `BPF_RET | BPF_K`, which keeps as many bytes of a packet as its operand says.
    const RETURN: u16 = 6;
    SockRef::from(stream).attach_filter(&[SockFilter::new(RETURN, 0, 0, 0)]).unwrap();
}

#[tokio::test]
async fn silent_watch_ends() {
    let check = async |route| {
        let (server, clients) = Server::start(route).await;
        let (pods, params) = (Api::<Pod>::all(clients.watch), WatchParams::default());
        let (events, stream) =
            tokio::join!(pods.watch(&params, "0"), server.answer(START_OF_WATCH, Duration::ZERO));
        silence(&stream);
        let end = timeout(NOTICE_TIMEOUT, events.unwrap().boxed().next()).await;
        assert!(matches!(end, Ok(None | Some(Err(_)))), "{route:?}: {end:?}");
    };
    futures::future::join_all(ROUTES.map(check)).await;
}

#[tokio::test]
async fn request_on_silent_connection_fails_and_next_one_reconnects() {
    let check = async |route, is_lease| {
        let (server, clients) = Server::start(route).await;
        let pods = Api::<Pod>::namespaced(if is_lease { clients.lease } else { clients.api }, "ns");
        let (first, stream) = tokio::join!(pods.get("p"), server.answer(POD, Duration::ZERO));
        first.unwrap();
        silence(&stream);
        let second = timeout(NOTICE_TIMEOUT, pods.get("p")).await;
        assert!(matches!(second, Ok(Err(_))), "{route:?}: {second:?}");
        let (third, _stream) = tokio::join!(pods.get("p"), server.answer(POD, Duration::ZERO));
        third.unwrap();
    };
    let checks = ROUTES.into_iter().flat_map(|route| [check(route, false), check(route, true)]);
    futures::future::join_all(checks).await;
}

#[tokio::test]
async fn slow_server_keeps_its_connection() {
    let (server, clients) = Server::start(Route::Direct).await;
    let pods = Api::<Pod>::namespaced(clients.api, "ns");
    let (pod, _stream) = tokio::join!(pods.get("p"), server.answer(POD, SILENCE * 2));
    pod.unwrap();
}
