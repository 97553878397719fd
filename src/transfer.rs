//! The `transfer` subcommand, which runs in backup, restore, import and journal Pods.
//!
//! It reads its task from a file, serves its progress over HTTP, and writes its result as the
//! container's termination message.

use std::net::{Ipv6Addr, SocketAddr};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use futures::future::BoxFuture;
use hyper::StatusCode;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use nix::sys::stat::Mode;
use rustls::pki_types::ServerName;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;
use valkey_cluster_transfer::{Error, Mounts, Process, Progress, Tls, run_task};

use crate::model::transfer::{TransferProgress, TransferResult, Work};
use crate::resources::pod::transfer::{
    JOURNAL_GRACE_SECONDS, JOURNAL_PATH, MOUNTS, STATUS_PATH, STATUS_PORT, folders, import_status_path,
};
use crate::resources::tls::secret::read_published;
use crate::state::node_access::tls_client;
use crate::telemetry::http::{self, Page, Pages};
use crate::valkey::tls::is_issued_by;

/// The kubelet reports this file's contents when the container exits.
const TERMINATION_MESSAGE: &str = "/dev/termination-log";
/// How long the journal keeps running after a signal. The rest of the grace period is reserved for writing the result.
const JOURNAL_GRACE: Duration = Duration::from_secs(JOURNAL_GRACE_SECONDS.unsigned_abs() - 2);

/// Runs this Pod's task until it finishes or `stop` is cancelled. Returns whether it succeeded.
///
/// # Errors
/// If the progress cannot be served, or the result cannot be written.
pub async fn run(stop: CancellationToken) -> anyhow::Result<bool> {
    // Other users of a shared volume must not read the backups.
    nix::sys::stat::umask(Mode::S_IRWXO);
    let progress = Arc::new(Progress::default());
    let listener = http::bind_any_family(SocketAddr::new(Ipv6Addr::UNSPECIFIED.into(), STATUS_PORT)).await?;
    let variables =
        std::env::vars_os().filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
    let mounts = Mounts { directory: MOUNTS.into(), variables: variables.collect() };
    let task = mounts.task();
    let pages = StatusPage {
        progress: Arc::clone(&progress),
        import_path: task.as_ref().ok().map(import_status_path),
    };
    tokio::spawn(http::serve_pages(listener, Arc::new(pages), stop.clone()));
    let is_journal = task.as_ref().is_ok_and(|task| matches!(task.work, Work::Journal { .. }));
    let grace = if is_journal { JOURNAL_GRACE } else { Duration::ZERO };
    // The thread is detached, so that the process can exit mid-task after a signal.
    let ((sender, result), process) = (oneshot::channel(), Arc::new(ThisProcess::default()));
    let thread_process = Arc::clone(&process);
    std::thread::spawn(move || {
        drop(sender.send(task.and_then(|task| run_task(&task, &mounts, thread_process, &progress))));
    });
    let stopped = async {
        stop.cancelled().await;
        process.deadline.get_or_init(|| Instant::now() + grace);
        tokio::time::sleep(grace).await;
    };
    let result = tokio::select! {
        result = result => result.context("the transfer panicked")?,
        () = stopped => Err(Error::Interrupted("its Pod was stopped".to_owned())),
    };
    match &result {
        Ok(_) => tracing::info!("done"),
        Err(error) => tracing::error!(%error, "failed"),
    }
    let has_succeeded = result.is_ok();
    let message = result.unwrap_or_else(|error| TransferResult::Failed(error.to_string())).into_message();
    std::fs::write(TERMINATION_MESSAGE, message).context("failed to write the result")?;
    Ok(has_succeeded)
}

/// Gives the task its TLS configuration and its deadline for exiting.
#[derive(Default)]
struct ThisProcess {
    /// When the task must have finished. Set once a signal arrives.
    deadline: OnceLock<Instant>,
}

impl Process for ThisProcess {
    fn members_tls(&self, mounts: &Mounts) -> Result<Tls, Error> {
        members_tls(mounts)
    }

    fn deadline(&self) -> Option<Instant> {
        self.deadline.get().copied()
    }
}

/// Returns the TLS configuration for connecting to members. Like the operator, the transfer presents the nodes'
/// own certificate. It trusts that certificate, and also its issuer so that renewed node certificates are
/// accepted. It does not trust CAs that only sign client certificates.
fn members_tls(mounts: &Mounts) -> Result<Tls, Error> {
    let files =
        mounts.files(folders::CERTIFICATES).into_iter().map(|(name, bytes)| (name, ByteString(bytes)));
    let (store, published) = read_published(&Secret { data: Some(files.collect()), ..Secret::default() })
        .map_err(Error::Refused)?;
    let mut authorities = store.authorities.clone();
    authorities
        .retain(|_, authority| store.leaves.values().any(|leaf| is_issued_by(&leaf.chain, &authority.der)));
    let tls = tls_client(&store, &authorities, &published.current.leaf);
    let tls = tls.ok_or_else(|| Error::Refused("the node certificate cannot be used".to_owned()))?;
    Ok(Tls { config: Arc::clone(tls.config()), name: ServerName::IpAddress(Ipv6Addr::UNSPECIFIED.into()) })
}

struct StatusPage {
    progress: Arc<Progress>,
    /// The only path that serves the import report. The report contains key names and the port is unauthenticated,
    /// so this path includes the cluster's UID, which takes Kubernetes read access to learn.
    import_path: Option<String>,
}

impl Pages for StatusPage {
    fn page<'a>(&'a self, path: &'a str, _: &'a str) -> BoxFuture<'a, Option<Page>> {
        let json = match path {
            STATUS_PATH => {
                serde_json::to_vec(&TransferProgress { import: None, ..self.progress.current() }).ok()
            }
            JOURNAL_PATH => serde_json::to_vec(&self.progress.journal()).ok(),
            _ if self.import_path.as_deref() == Some(path) => {
                serde_json::to_vec(&self.progress.current()).ok()
            }
            _ => None,
        };
        let page = json.map(|json| Page {
            status: StatusCode::OK,
            media_type: "application/json",
            body: json.into(),
        });
        Box::pin(std::future::ready(page))
    }
}
