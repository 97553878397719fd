//! Polls the progress of a transfer Pod in the background. If the Pod is unresponsive, its last reply is kept.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use http_body_util::{BodyExt as _, Empty, Limited};
use hyper::Request;
use hyper::body::Bytes;
use hyper_util::rt::TokioIo;
use serde::de::DeserializeOwned;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::model::PodUid;
use crate::resources::pod::transfer::STATUS_PORT;

/// The polling interval, also used as the request timeout.
const INTERVAL: Duration = Duration::from_secs(1);
/// Maximum reply size in bytes. The journal's reply can be large, because it lists every primary.
const MAX_REPLY_BYTES: usize = 1 << 20;

/// Polls one HTTP endpoint on one Pod until dropped.
#[derive(Debug)]
pub struct ProgressPoll<T> {
    /// The Pod's UID.
    pub uid: PodUid,
    /// The last reply, and how long polls have been failing since then.
    latest: watch::Receiver<(Option<T>, Duration)>,
}

impl<T: DeserializeOwned + Clone + Send + Sync + 'static> ProgressPoll<T> {
    /// Starts polling `path` on the Pod at `ip`.
    pub fn start(uid: PodUid, ip: IpAddr, path: String) -> Self {
        let (sender, latest) = watch::channel((None, Duration::ZERO));
        tokio::spawn(async move {
            while !sender.is_closed() {
                match timeout(INTERVAL, read_page(SocketAddr::new(ip, STATUS_PORT), &path)).await {
                    Ok(Ok(reply)) => drop(sender.send_replace((Some(reply), Duration::ZERO))),
                    // Add a fixed time per failed attempt instead of reading the clock, so that a stalled
                    // operator does not make the Pod look unresponsive.
                    Ok(Err(_)) => sender.send_modify(|(_, silence)| *silence += INTERVAL),
                    Err(_) => sender.send_modify(|(_, silence)| *silence += 2 * INTERVAL),
                }
                sleep(INTERVAL).await;
            }
        });
        Self { uid, latest }
    }

    /// Returns the last reply, and how long polls have been failing since then.
    pub fn latest(&self) -> (Option<T>, Duration) {
        self.latest.borrow().clone()
    }
}

async fn read_page<T: DeserializeOwned>(address: SocketAddr, path: &str) -> anyhow::Result<T> {
    let socket = TokioIo::new(TcpStream::connect(address).await?);
    let (mut sender, connection) = hyper::client::conn::http1::handshake(socket).await?;
    let request = Request::get(path).header("host", address.to_string()).body(Empty::<Bytes>::new())?;
    let read_body = async move {
        let body = Limited::new(sender.send_request(request).await?.into_body(), MAX_REPLY_BYTES);
        Ok(serde_json::from_slice(&body.collect().await.map_err(anyhow::Error::from_boxed)?.to_bytes())?)
    };
    tokio::join!(read_body, connection).0
}
