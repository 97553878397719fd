//! Serves the fake API server on a loopback port, for tests that run the operator as a separate
//! process.

use http::Request;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use kube::client::Body;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use super::ApiServer;

impl ApiServer {
    /// Serves plain HTTP until the future is dropped.
    pub async fn listen(self, listener: TcpListener) {
        let mut connections = JoinSet::new();
        while let Ok((stream, _)) = listener.accept().await {
            stream.set_nodelay(true).unwrap();
            let server = self.clone();
            let service = service_fn(move |request: Request<Incoming>| {
                let (server, (parts, body)) = (server.clone(), request.into_parts());
                async move {
                    let body = body.collect().await.map_err(std::io::Error::other)?.to_bytes();
                    server.serve(Request::from_parts(parts, Body::from(body))).await
                }
            });
            connections.spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
        }
    }
}
