//! The loop of one guard: sample the primary, then pause or admit its writers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep};

use super::{Order, Request, Shared};
use crate::model::full_sync::GuardFailure;
use crate::model::pacing::{ForkSample, LONGEST_PAUSE_MS, Pace, Pacer};
use crate::model::valkey_config::{COMPRESSION, SYNC_DELAY, SYNCS_WAIT};
use crate::model::{FullSyncs, PodName};
use crate::valkey::connection::Connection;
use crate::valkey::protocol::Info;
use crate::valkey::protocol::error::ValkeyError;
use crate::valkey::{commands, pause};

/// Time between two samples while writers are free, or held.
const POLL: Duration = Duration::from_millis(20);
/// How long a guard stays after its last order or fork. The next fork of a slot migration, or a
/// replica that was just attached, comes within milliseconds.
const LINGER: Duration = Duration::from_millis(700);
/// How long replicas may hold a guard after the fork, while they read what was written meanwhile.
const CATCH_UP: Duration = Duration::from_secs(10);
/// Samples before the first order is in force. The second one shows what the writers cost.
const FIRST_SAMPLES: u32 = 2;

struct Task {
    node: Box<dyn Connection>,
    shared: Arc<Shared>,
    order: Order,
    /// Waits until `order` is in force.
    reply: Option<oneshot::Sender<Result<(), GuardFailure>>>,
    /// Whether the next full sync may fork.
    allows_sync: bool,
    /// Whether the writers are paused by this task.
    has_paused: bool,
    /// Whether a child ran at the last sample.
    is_forked: bool,
    /// Whether a child has run at all.
    has_forked: bool,
    began: Instant,
    /// When writers were last admitted.
    admitted_at: Instant,
    /// The longest time for which they were not.
    longest_pause: Duration,
    /// The time of the last order, or of the last sample with a copy under way.
    busy_at: Instant,
}

/// Guards a primary until its copy has ended, and leaves it with free writers and waiting syncs.
pub(super) async fn run(
    pod: PodName,
    node: Box<dyn Connection>,
    shared: Arc<Shared>,
    (order, reply): Request,
    mut inbox: mpsc::UnboundedReceiver<Request>,
) {
    let now = Instant::now();
    let mut task = Task {
        node,
        shared,
        order,
        reply: Some(reply),
        allows_sync: false,
        has_paused: false,
        is_forked: false,
        has_forked: false,
        began: now,
        admitted_at: now,
        longest_pause: Duration::ZERO,
        busy_at: now,
    };
    let ended = task.guard(&mut inbox).await;
    let failure = match &ended {
        Ok(failure) => *failure,
        Err(error) => (task.is_forked && error.is_connection()).then_some(GuardFailure::SourceLost),
    };
    let longest_pause_ms = task.longest_pause.as_millis();
    tracing::info!(%pod, longest_pause_ms, ?failure, error = ?ended.as_ref().err(), "fork guard ended");
    let turn = Arc::clone(&task.shared.turn);
    let _turn = turn.lock().await;
    // After an error the child may still run. The pause then ends by itself.
    if ended.is_ok() || !task.is_forked {
        let restored = task.restore().await;
        tracing::debug!(%pod, error = ?restored.err(), "fork guard restored the node");
    }
    task.shared.update(|state| {
        (state.is_running, state.allows_sync, state.slows_writers) = (false, false, false);
        state.failure = if task.has_forked { failure } else { failure.or(state.failure) };
    });
    if let (Some(reply), Some(failure)) = (task.reply, failure) {
        // The pass may have ended.
        let _ = reply.send(Err(failure));
    }
}

impl Task {
    /// Runs until nothing is left to guard. Returns why it has ended the copy, if it has.
    async fn guard(
        &mut self,
        inbox: &mut mpsc::UnboundedReceiver<Request>,
    ) -> Result<Option<GuardFailure>, ValkeyError> {
        let mut pacer = Pacer::default();
        let mut info = pause::sample(self.node.as_ref()).await?;
        let mut samples: u32 = 0;
        while info.get("role") == Some("master") {
            samples = samples.saturating_add(1);
            let sample =
                info.fork_sample(u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX));
            let syncs = info.full_syncs();
            (self.is_forked, self.has_forked) = (syncs.is_forked, self.has_forked || syncs.is_forked);
            let pace = pacer.pace(sample, &self.order.limits);
            tracing::trace!(?sample, ?pace, "paced the writers");
            if let Pace::Abort(failure) = pace {
                self.end_copy(&syncs).await?;
                return Ok(Some(failure));
            }
            if samples >= FIRST_SAMPLES || pace == Pace::Free {
                self.confirm_order(&syncs).await?;
            }
            if self.allows_sync && self.must_forbid_sync(&syncs) {
                self.allow_sync(false).await?;
            }
            if self.reply.is_none()
                && let Ok((order, reply)) = inbox.try_recv()
            {
                (self.order, self.reply) = (order, Some(reply));
            }
            if self.is_idle(&sample, &syncs).await? {
                return Ok(None);
            }
            info = self.follow(pace, &info).await?;
        }
        Ok(None)
    }

    /// Puts a new order in force, now that the writers are paced.
    async fn confirm_order(&mut self, syncs: &FullSyncs) -> Result<(), ValkeyError> {
        let Some(reply) = self.reply.take() else { return Ok(()) };
        self.busy_at = Instant::now();
        if self.order.sync_except.is_some() && !self.must_forbid_sync(syncs) {
            self.allow_sync(true).await?;
        }
        // The pass may have ended.
        let _ = reply.send(Ok(()));
        Ok(())
    }

    async fn allow_sync(&mut self, allows: bool) -> Result<(), ValkeyError> {
        self.allows_sync |= allows;
        let settings = [(SYNC_DELAY, if allows { "0" } else { SYNCS_WAIT }), (COMPRESSION, "no")];
        let settings: BTreeMap<_, _> = settings.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        commands::config_set(self.node.as_ref(), &settings).await?;
        self.allows_sync = allows;
        self.shared.update(|state| state.allows_sync = allows);
        Ok(())
    }

    /// Whether the allowed sync has forked, or a replica without room for it has asked for it.
    fn must_forbid_sync(&self, syncs: &FullSyncs) -> bool {
        let has_begun = syncs.is_forked && !syncs.waiting.is_empty();
        has_begun || self.order.sync_except.iter().flatten().any(|ip| syncs.is_due_for(*ip))
    }

    /// Whether no copy is under way or about to begin.
    async fn is_idle(&mut self, sample: &ForkSample, syncs: &FullSyncs) -> Result<bool, ValkeyError> {
        if syncs.is_forked || self.reply.is_some() || (self.allows_sync && !syncs.waiting.is_empty()) {
            self.busy_at = Instant::now();
        }
        let is_behind = sample.unread > self.order.limits.replica_buffer / 3;
        if self.busy_at.elapsed() < if is_behind { CATCH_UP } else { LINGER } {
            return Ok(false);
        }
        let exports = commands::is_exporting_slots(self.node.as_ref()).await?;
        self.busy_at = Instant::now();
        Ok(!exports)
    }

    /// Pauses and admits the writers, and returns the next sample.
    async fn follow(&mut self, pace: Pace, last: &Info) -> Result<Info, ValkeyError> {
        let pause_ms = self.order.limits.pause_ms();
        // A longer pause is that of an administrator, and stays. Valkey 8.0 does not report it.
        let is_foreign = last.count("paused_timeout_milliseconds") > LONGEST_PAUSE_MS;
        let wait = match pace {
            _ if is_foreign => POLL,
            Pace::Slowed { wait_ms, .. } => Duration::from_millis(wait_ms),
            Pace::Held | Pace::Abort(_) if self.has_paused => POLL,
            Pace::Free if !self.has_paused => POLL,
            Pace::Free | Pace::Held | Pace::Abort(_) => Duration::ZERO,
        };
        if !wait.is_zero() && (self.has_paused || is_foreign || pace == Pace::Free) {
            sleep(wait).await;
            self.shared.update(|state| state.slows_writers |= self.has_paused);
        }
        let (node, _turn) = (self.node.as_ref(), self.shared.turn.lock().await);
        if self.has_paused {
            self.longest_pause = self.longest_pause.max(self.admitted_at.elapsed());
        }
        if pace != Pace::Held {
            self.admitted_at = Instant::now();
        }
        let had_paused = std::mem::replace(&mut self.has_paused, !is_foreign && pace != Pace::Free);
        match pace {
            _ if is_foreign => pause::sample(node).await,
            Pace::Free if had_paused => pause::lift(node).await.and(pause::sample(node).await),
            Pace::Free => pause::sample(node).await,
            Pace::Slowed { admit_ms, .. } => pause::admit_and_sample(node, admit_ms, pause_ms).await,
            Pace::Held | Pace::Abort(_) => pause::writes(node, pause_ms).await.and(pause::sample(node).await),
        }
    }

    /// Ends the running copy: Valkey stops the child when its last receiver is gone.
    async fn end_copy(&mut self, syncs: &FullSyncs) -> Result<(), ValkeyError> {
        if !syncs.is_forked {
            return Ok(());
        }
        self.allow_sync(false).await?;
        let node = self.node.as_ref();
        commands::disconnect_replicas(node, |ip| syncs.waiting.contains(&ip)).await?;
        commands::cancel_slot_migrations(node).await
    }

    async fn restore(&mut self) -> Result<(), ValkeyError> {
        if self.allows_sync {
            self.allow_sync(false).await?;
        }
        if self.has_paused { pause::lift(self.node.as_ref()).await } else { Ok(()) }
    }
}
