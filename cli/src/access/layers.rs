//! Middleware for Kubernetes clients. Each wrapper shares the inner client's connections and
//! credentials.

use std::time::Duration;

use http::{Request, Response};
use kube::Client;
use kube::client::Body;
use kube::client::retry::RetryPolicy;
use tower::retry::Retry;
use tower::{BoxError, service_fn};

/// Returns a client that passes each request to `send`, together with the given client.
pub fn with_middleware<Fut>(
    client: Client,
    send: impl Fn(Client, Request<Body>) -> Fut + Send + 'static,
) -> Client
where
    Fut: Future<Output = Result<Response<Body>, BoxError>> + Send + 'static,
{
    let namespace = client.default_namespace().to_owned();
    Client::new(service_fn(move |request| send(client.clone(), request)), namespace)
}

/// Returns a client that retries requests while the API server is overloaded.
pub fn with_retries(client: Client) -> Client {
    let namespace = client.default_namespace().to_owned();
    let single_attempt = service_fn(move |request| {
        let client = client.clone();
        async move { client.send(request).await.map_err(BoxError::from) }
    });
    Client::new(Retry::new(RetryPolicy::server_retry(), single_attempt), namespace)
}

/// Returns a client with a timeout for the response headers. Watches, log streams and exec sessions may
/// run longer.
pub fn with_timeout(client: Client, timeout: Option<Duration>) -> Client {
    let Some(timeout) = timeout else { return client };
    with_middleware(client, move |client, request| async move {
        let reply = tokio::time::timeout(timeout, client.send(request)).await;
        Ok(reply.map_err(|_| format!("no reply within the --request-timeout of {timeout:?}"))??)
    })
}
