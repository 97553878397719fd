//! Reads the load of a cluster from the operator, by a port-forward to each of its Pods. Only the
//! leader knows it. Asking all of them needs no permission to read the Lease.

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

/// Limit for the page of one Pod.
const ANSWER: Duration = Duration::from_secs(10);
/// The most bytes that are read of a reply. A page has less than 2 MB.
const LONGEST: usize = 16 << 20;
/// The permission that a port-forward needs.
const FORWARD: &str = "create and get pods/portforward in the operator's namespace";
/// How an operator begins its answer for a page that it does not have.
const NO_SUCH_PAGE: &[u8] = b"not found";
/// The reason of the condition `Unbalanced` if the load cannot be measured.
const NO_STATISTICS: &str = "NoStatistics";

/// Why a Pod of the operator has not told the load. Of several reasons, the first one here is shown.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Unread {
    /// The user may not forward a port.
    Denied,
    /// The operator has no such page.
    OlderOperator,
    /// The Pod, which may be the leader, could not be asked.
    Failed(String),
    /// The Pod does not lead, or has not measured the load yet.
    NotMeasured,
}

impl Unread {
    /// Returns the reason, with what to do.
    fn sentence(self) -> String {
        match self {
            Self::Denied => format!("requires permission to {FORWARD}; see kubectl valkey rights top"),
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
/// Why it is not known, with what to do.
pub async fn read_load(connection: &Connection, cluster: &ValkeyCluster) -> Known<LoadFacts> {
    if let Some(why) = why_not_measured(cluster) {
        return Err(why);
    }
    let (pods, names) = operator::list_pods(connection).await.map_err(|error| format!("{error:#}"))?;
    let path = format!("/metrics/load/{}/{}", connection.namespace, cluster.name_any());
    best_answer(join_all(names.iter().map(|name| ask_pod(&pods, name, &path))).await)
}

/// Returns why no operator measures the load of a cluster, if its object shows that.
pub fn why_not_measured(cluster: &ValkeyCluster) -> Option<String> {
    if cluster.spec.balance.is_none() {
        return Some(format!(
            "the operator only measures it if spec.balance is set; to measure it without moving slots, run: \
             kubectl patch vkc {} -n {} --type=merge -p '{{\"spec\": {{\"balance\": {{\"by\": \"CPU\", \
             \"mode\": \"Report\"}}}}}}'",
            cluster.name_any(),
            cluster.namespace().unwrap_or_default()
        ));
    }
    let mut conditions = cluster.status.iter().flat_map(|status| &status.conditions);
    let found =
        conditions.find(|c| c.type_ == StatusReason::Unbalanced.as_str() && c.reason == NO_STATISTICS);
    found.map(|condition| condition.message.clone())
}

/// Returns the load that one of the Pods has told.
///
/// # Errors
/// The most helpful of their reasons, if none has.
pub fn best_answer(answers: Vec<Result<LoadFacts, Unread>>) -> Known<LoadFacts> {
    let best = answers.into_iter().min_by_key(|answer| answer.as_ref().err().cloned());
    best.unwrap_or(Err(Unread::NotMeasured)).map_err(Unread::sentence)
}

async fn ask_pod(pods: &Api<Pod>, name: &str, path: &str) -> Result<LoadFacts, Unread> {
    let failed = |why: &str| Unread::Failed(format!("cannot query the operator Pod {name}: {why}"));
    let port = u16::try_from(HTTP_PORT).unwrap_or_default();
    let exchange = async {
        let mut forwarder = pods.portforward(name, &[port]).await.map_err(|error| match error {
            kube::Error::Api(status) if status.code == 403 => Unread::Denied,
            kube::Error::UpgradeConnection(why) => failed(&why.to_string()),
            other => failed(&describe_error(&other, FORWARD)),
        })?;
        let stream = forwarder.take_stream(port).ok_or_else(|| failed("the port-forward has no stream"))?;
        fetch_page(stream, path).await.map_err(|unread| match unread {
            Unread::Failed(why) => failed(&why),
            other => other,
        })
    };
    tokio::time::timeout(ANSWER, exchange).await.unwrap_or_else(|_| Err(failed("it is not responding")))
}

/// Requests the page with the load by HTTP. It does not wait for the end of the stream, which a
/// port-forward need not pass on.
///
/// # Errors
/// If the reply is not that page.
pub async fn fetch_page(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    path: &str,
) -> Result<LoadFacts, Unread> {
    let (code, body) = request_page(stream, path).await.map_err(|why| Unread::Failed(format!("{why:#}")))?;
    match code {
        StatusCode::OK => serde_json::from_slice(&body).map_err(|why| {
            Unread::Failed(format!("its response is unreadable ({why}); use the matching plugin version"))
        }),
        StatusCode::NOT_FOUND if body.starts_with(NO_SUCH_PAGE) => Err(Unread::OlderOperator),
        StatusCode::NOT_FOUND => Err(Unread::NotMeasured),
        code => Err(Unread::Failed(format!("it returned HTTP status {}", code.as_u16()))),
    }
}

/// Returns code and body of a page.
async fn request_page(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    path: &str,
) -> anyhow::Result<(StatusCode, Bytes)> {
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    let request = Request::get(path).header(HOST, "localhost").body(Empty::<Bytes>::new())?;
    let read = async {
        let (head, body) = sender.send_request(request).await?.into_parts();
        let body = Limited::new(body, LONGEST).collect().await.map_err(anyhow::Error::from_boxed)?;
        Ok((head.status, body.to_bytes()))
    };
    // An error of the connection also reaches the request.
    let driven = connection.then(|_| std::future::pending());
    tokio::select! {
        reply = read => reply,
        never = driven => never,
    }
}
