//! Fetches a cluster's load (the per-slot measurements for `spec.balance`) from the operator over a port-forward.
//! Only the leader has the data, but querying every operator Pod avoids needing permission to read the Lease.

use std::time::Duration;

use futures::FutureExt as _;
use futures::future::join_all;
use http::header::HOST;
use http::{Request, StatusCode};
use http_body_util::{BodyExt as _, Empty, Limited};
use hyper::body::Bytes;
use hyper_util::rt::TokioIo;
use k8s_openapi::api::core::v1::Pod;
use kube::{Api, ResourceExt as _};
use tokio::io::{AsyncRead, AsyncWrite};
use valkey_cluster_core::api::{StatusReason, ValkeyCluster};
use valkey_cluster_core::installation::HTTP_PORT;
use valkey_cluster_core::model::balance::LoadFacts;

use crate::connection::{Connection, Known, describe_error};
use crate::operator;

/// Timeout for querying one operator Pod.
const QUERY_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum response size in bytes. Real responses are under 2 MB.
const MAX_RESPONSE_BYTES: usize = 16 << 20;
/// The permission that a port-forward needs.
const PORT_FORWARD_PERMISSION: &str = "create and get pods/portforward in the operator's namespace";
/// The start of the operator's 404 body for an unknown URL path. It distinguishes an operator without the load endpoint
/// from one that has no measurement yet.
const UNKNOWN_PATH_BODY: &[u8] = b"not found";
/// The `Unbalanced` condition's reason when the load cannot be measured.
const NO_STATISTICS_REASON: &str = "NoStatistics";

/// Why an operator Pod did not return the load. Variants are ordered by priority: if the Pods give different reasons,
/// the one declared first is reported.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LoadError {
    /// The user lacks permission to port-forward.
    Denied,
    /// The operator does not serve the load endpoint.
    OlderOperator,
    /// The query failed, and this Pod may be the leader.
    Failed(String),
    /// The Pod is not the leader, or has not measured the load yet.
    NotMeasured,
}

impl LoadError {
    /// Returns the error message, including the fix.
    fn into_message(self) -> String {
        match self {
            Self::Denied => {
                format!("requires permission to {PORT_FORWARD_PERMISSION}; see kubectl valkey rights top")
            }
            Self::OlderOperator => {
                "the operator is too old to measure it, or is just starting; upgrade it, or try again"
                    .to_owned()
            }
            Self::Failed(why) => format!("{why}; run kubectl valkey check to diagnose the operator"),
            Self::NotMeasured => {
                "the operator has not measured it yet, which takes two samples from every primary; try again \
                 in a minute, and if this persists, run kubectl valkey check"
                    .to_owned()
            }
        }
    }
}

/// Returns the load of a cluster.
///
/// # Errors
/// If the load is unavailable. The message includes the fix.
pub async fn read_load(connection: &Connection, cluster: &ValkeyCluster) -> Known<LoadFacts> {
    if let Some(why) = unmeasured_reason(cluster) {
        return Err(why);
    }
    let (pods, names) = operator::list_pods(connection).await.map_err(|error| format!("{error:#}"))?;
    let path = format!("/metrics/load/{}/{}", connection.namespace, cluster.name_any());
    best_response(join_all(names.iter().map(|name| query_pod(&pods, name, &path))).await)
}

/// Returns why the cluster's load is not being measured, if its spec or status shows a reason.
pub fn unmeasured_reason(cluster: &ValkeyCluster) -> Option<String> {
    if cluster.spec.balance.is_none() {
        return Some("it only measures the load if spec.balance is set".to_owned());
    }
    let mut conditions = cluster.status.iter().flat_map(|status| &status.conditions);
    let no_statistics =
        conditions.find(|c| c.type_ == StatusReason::Unbalanced.as_str() && c.reason == NO_STATISTICS_REASON);
    no_statistics.map(|condition| condition.message.clone())
}

/// Returns the load from whichever Pod reported it.
///
/// # Errors
/// The most helpful error, if no Pod reported the load.
pub fn best_response(responses: Vec<Result<LoadFacts, LoadError>>) -> Known<LoadFacts> {
    let best = responses.into_iter().min_by_key(|response| response.as_ref().err().cloned());
    best.unwrap_or(Err(LoadError::NotMeasured)).map_err(LoadError::into_message)
}

async fn query_pod(pods: &Api<Pod>, name: &str, path: &str) -> Result<LoadFacts, LoadError> {
    let failed = |why: &str| LoadError::Failed(format!("cannot query the operator Pod {name}: {why}"));
    let port = u16::try_from(HTTP_PORT).unwrap_or_default();
    let exchange = async {
        let mut forwarder = pods.portforward(name, &[port]).await.map_err(|error| match error {
            kube::Error::Api(status) if status.code == 403 => LoadError::Denied,
            kube::Error::UpgradeConnection(why) => failed(&why.to_string()),
            other => failed(&describe_error(&other, PORT_FORWARD_PERMISSION)),
        })?;
        let stream = forwarder.take_stream(port).ok_or_else(|| failed("the port-forward has no stream"))?;
        fetch_load(stream, path).await.map_err(|load_error| match load_error {
            LoadError::Failed(why) => failed(&why),
            other => other,
        })
    };
    tokio::time::timeout(QUERY_TIMEOUT, exchange)
        .await
        .unwrap_or_else(|_| Err(failed("it is not responding")))
}

/// Fetches the load over HTTP. Does not wait for EOF, which a port-forward may not propagate.
///
/// # Errors
/// If the request fails, or the response is not a load report.
pub async fn fetch_load(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    path: &str,
) -> Result<LoadFacts, LoadError> {
    let (code, body) = http_get(stream, path).await.map_err(|why| LoadError::Failed(format!("{why:#}")))?;
    match code {
        StatusCode::OK => serde_json::from_slice(&body).map_err(|why| {
            LoadError::Failed(format!("its response is unreadable ({why}); use the matching plugin version"))
        }),
        StatusCode::NOT_FOUND if body.starts_with(UNKNOWN_PATH_BODY) => Err(LoadError::OlderOperator),
        StatusCode::NOT_FOUND => Err(LoadError::NotMeasured),
        code => Err(LoadError::Failed(format!("it returned HTTP status {}", code.as_u16()))),
    }
}

/// Sends a GET request, and returns the status code and body.
async fn http_get(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    path: &str,
) -> anyhow::Result<(StatusCode, Bytes)> {
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    let request = Request::get(path).header(HOST, "localhost").body(Empty::<Bytes>::new())?;
    let read = async {
        let (head, body) = sender.send_request(request).await?.into_parts();
        let body =
            Limited::new(body, MAX_RESPONSE_BYTES).collect().await.map_err(anyhow::Error::from_boxed)?;
        Ok((head.status, body.to_bytes()))
    };
    // Connection errors can be ignored here, because they also fail the request.
    let connection_task = connection.then(|_| std::future::pending());
    tokio::select! {
        reply = read => reply,
        never = connection_task => never,
    }
}
