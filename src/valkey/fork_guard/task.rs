//! The control loop of a [fork guard](crate::model::fork_guard), which polls the forking primary.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

use crate::model::PodName;
use crate::model::fork_guard::{Action, ForkGuard, GuardRequest, Owner, Reading};
use crate::model::full_sync::GuardState;
use crate::model::pacing::GuardFailure;
use crate::model::valkey_config::{GUARD_MARKER_SETTING, is_marked_by_guard};
use crate::util::mutex::lock;
use crate::valkey::connection::{ConnectOptions, Connection, Connector};
use crate::valkey::protocol::Info;
use crate::valkey::protocol::error::ValkeyError;
use crate::valkey::protocol::guard_commands::{self, SECTIONS};
use crate::valkey::release::Releaser;
use crate::valkey::{commands, pause};

/// Reply timeout for a dead man's switch (queued commands that abort the fork if the guard stops). It is long
/// because timing out closes the connection, which disarms the switch.
const SWITCH_REPLY_TIMEOUT: Duration = Duration::from_mins(1);

/// The primary to guard.
pub struct Primary {
    /// The guard's dedicated connection.
    pub node: Box<dyn Connection>,
    /// Opens additional connections.
    pub connector: Arc<dyn Connector>,
    /// The primary's address.
    pub addr: SocketAddr,
    /// Options for additional connections.
    pub access: ConnectOptions,
}

/// A guard request, and the channel for confirming that it has taken effect.
pub(super) type Request = (GuardRequest, oneshot::Sender<Result<(), GuardFailure>>);

/// State shared between a guard task and the reconcile passes.
#[derive(Debug)]
pub(super) struct SharedGuardState {
    /// The state, and when it last changed.
    pub(super) state: Mutex<(GuardState, Instant)>,
    /// Must be held to unpause the node.
    pub(super) unpause_lock: Arc<tokio::sync::Mutex<()>>,
    /// Whether the operator is shutting down.
    pub(super) is_stopping: AtomicBool,
}

impl SharedGuardState {
    pub(super) fn current_state(&self) -> GuardState {
        lock(&self.state).0
    }

    fn update(&self, change: impl FnOnce(&mut GuardState)) {
        let mut state = lock(&self.state);
        change(&mut state.0);
        state.1 = Instant::now();
    }
}

struct GuardTask {
    primary: Primary,
    /// Lets paused writers through one batch at a time. Created for the first batch.
    releaser: Option<Releaser>,
    /// The node's state after a batch, if that was the last action. It serves as the next reading.
    info_after_batch: Option<Info>,
    /// The dead man's switch: commands queued on the node that abort the fork unless this guard renews them
    /// in time. Dropping it closes its connection, which disarms it.
    switch: Option<AbortOnDropHandle<()>>,
    /// Whether the last attempt to arm a switch succeeded.
    is_switch_renewed: bool,
    shared: Arc<SharedGuardState>,
    guard: ForkGuard,
    /// Notifies the waiting pass once the request has taken effect.
    reply: Option<oneshot::Sender<Result<(), GuardFailure>>>,
    /// The result of the latest poll of the primary.
    reading: Reading,
    began: Instant,
}

/// Guards a primary until its fork is over, and publishes the result.
pub(super) async fn run_fork_guard(
    pod: PodName,
    primary: Primary,
    shared: Arc<SharedGuardState>,
    (request, reply): Request,
    mut inbox: mpsc::UnboundedReceiver<Request>,
) {
    let settings = commands::config_get(primary.node.as_ref(), &[GUARD_MARKER_SETTING]).await;
    // A guard sets a marker value in this setting to record that a write pause is its own. This guard has not
    // paused yet, so any marker was left by an earlier guard.
    let is_marked = settings.as_ref().is_ok_and(is_marked_by_guard);
    let mut task = GuardTask {
        primary,
        releaser: None,
        info_after_batch: None,
        switch: None,
        is_switch_renewed: false,
        shared,
        guard: ForkGuard::new(Owner::Operator, request, is_marked),
        reply: Some(reply),
        reading: Reading::default(),
        began: Instant::now(),
    };
    let error = task.guard(&mut inbox).await.err();
    let is_source_lost =
        task.guard.is_forked() && error.as_ref().is_some_and(ValkeyError::is_connection_error);
    let mut failure = task.guard.failure();
    if failure.is_none() && is_source_lost {
        failure = Some(GuardFailure::SourceLost);
    }
    tracing::info!(%pod, delayed_ms = task.guard.delayed_ms(), ?failure, ?error, "fork guard ended");
    // Clean up after an error, unless the forked child may still be running. In that case, writes stay paused,
    // and the next guard takes over the pause.
    if error.is_some() && !task.guard.has_fork() {
        let actions = task.guard.end_now();
        if let Err(error) = task.execute_all(actions).await {
            tracing::debug!(%pod, %error, "fork guard could not restore the node");
        }
    }
    task.shared.update(|state| {
        state.is_running = false;
        state.allows_sync = false;
        state.fork_limit = None;
        state.slows_writers = false;
        state.stalls_writers = false;
        state.failure = failure.or(state.failure);
    });
    // Answer a request that was never confirmed. Dropping `reply` reports `GuardRefusal::Ended`, and sending
    // only fails if the reconcile pass is no longer waiting.
    let Some(reply) = task.reply else { return };
    if let Some(failure) = failure {
        let _ = reply.send(Err(failure));
    } else if is_marked && error.is_none() && !task.reading.is_primary {
        // The node has become a replica. Report success, because all it needed was to have the previous guard's
        // pause lifted.
        let _ = reply.send(Ok(()));
    }
}

impl GuardTask {
    /// Runs until nothing is left to guard.
    async fn guard(&mut self, inbox: &mut mpsc::UnboundedReceiver<Request>) -> Result<(), ValkeyError> {
        while !self.guard.has_ended() {
            if self.guard.accepts_requests()
                && let Ok((request, reply)) = inbox.try_recv()
            {
                self.guard.replace_request(request);
                self.reply = Some(reply);
            }
            self.reading = self.read().await?;
            let mut actions = self.guard.next_actions(&self.reading);
            tracing::trace!(reading = ?self.reading, ?actions, "guarded a fork");
            if self.shared.is_stopping.load(Ordering::Relaxed) {
                actions.extend(self.guard.stop());
            }
            self.shared.update(|state| {
                state.fork_limit = self.guard.fork_limit();
                state.slows_writers = self.guard.delayed_ms() > 0;
                state.stalls_writers = self.guard.stalls_writers();
                if self.guard.has_completed_fork() {
                    state.failure = None;
                }
            });
            self.execute_all(actions).await?;
        }
        Ok(())
    }

    async fn read(&mut self) -> Result<Reading, ValkeyError> {
        let node = self.primary.node.as_ref();
        let info = match self.info_after_batch.take() {
            Some(info) => info,
            None => commands::info(node, &SECTIONS).await?,
        };
        let at_ms = u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX);
        let mut reading = guard_commands::reading_from_info(&info, at_ms);
        if self.guard.needs_export_state(at_ms) {
            reading.is_exporting = commands::is_exporting_slots(node).await?;
        }
        if self.guard.needs_queued_bytes() {
            reading.queued = pause::queued_bytes(node).await?;
        }
        Ok(reading)
    }

    async fn execute_all(&mut self, actions: Vec<Action>) -> Result<(), ValkeyError> {
        for action in actions {
            let unpauses = matches!(action, Action::Lift | Action::Admit { .. } | Action::AdmitBatch(_));
            let _held =
                if unpauses { Some(Arc::clone(&self.shared.unpause_lock).lock_owned().await) } else { None };
            self.execute(action).await?;
        }
        Ok(())
    }

    async fn execute(&mut self, action: Action) -> Result<(), ValkeyError> {
        self.info_after_batch = None;
        let node = self.primary.node.as_ref();
        match action {
            Action::Sleep(ms) => sleep(Duration::from_millis(ms)).await,
            Action::Pause(ms) => pause::pause_writes(node, ms).await?,
            Action::Lift => pause::lift_pause(node).await?,
            Action::Admit { admit_ms, pause_ms } => {
                pause::send(node, &guard_commands::admit(admit_ms, pause_ms)).await?;
            }
            Action::AdmitBatch(pause_ms) => self.admit_batch(pause_ms).await?,
            Action::Mark(is_guarded) => {
                pause::send(node, &guard_commands::set_pause_marker(is_guarded)).await?;
            }
            Action::AllowSync(allows) => {
                pause::send(node, &guard_commands::allow_sync(allows && self.is_switch_renewed)).await?;
                self.shared.update(|state| state.allows_sync = allows);
            }
            Action::Arm => {
                let renewed = self.arm_switch().await;
                self.is_switch_renewed = renewed.is_some();
                self.switch = renewed.or(self.switch.take());
            }
            Action::Disarm => self.switch = None,
            Action::AbortFork => {
                let syncs = &self.reading.syncs;
                commands::disconnect_replicas(node, |ip| syncs.is_forked && syncs.receivers.contains(&ip))
                    .await?;
                commands::cancel_slot_migrations(node).await?;
            }
            Action::Confirm => {
                if let Some(reply) = self.reply.take() {
                    // The reconcile pass may no longer be waiting.
                    let _ = reply.send(Ok(()));
                }
            }
        }
        Ok(())
    }

    async fn admit_batch(&mut self, pause_ms: u64) -> Result<(), ValkeyError> {
        let Primary { node, connector, addr, access } = &self.primary;
        let mut releaser = match self.releaser.take().filter(Releaser::is_open) {
            Some(existing) => existing,
            None => Releaser::connect(node.as_ref(), connector.as_ref(), *addr, access).await?,
        };
        self.info_after_batch = Some(releaser.release(node.as_ref(), pause_ms).await?);
        self.releaser = Some(releaser);
        Ok(())
    }

    /// Arms a dead man's switch on a new connection. Returns `None` if connecting fails.
    ///
    /// After such a failure, the guard allows no new full sync. The previous switch stays armed, and aborts any
    /// running fork unless a later call replaces that switch in time.
    async fn arm_switch(&self) -> Option<AbortOnDropHandle<()>> {
        let Primary { connector, addr, access, .. } = &self.primary;
        let mut access = access.clone();
        access.limits.long_reply = SWITCH_REPLY_TIMEOUT;
        let node = connector.connect(*addr, &access).await;
        let node = node
            .inspect_err(|error| tracing::debug!(%addr, %error, "failed to arm the dead man's switch"))
            .ok()?;
        let hold_switch =
            async move { drop(pause::send(node.as_ref(), &guard_commands::operator_switch()).await) };
        Some(AbortOnDropHandle::new(tokio::spawn(hold_switch)))
    }
}
