//! Runs a script tick by tick, until the cluster settles or an invariant is violated.

mod full_nodes;
mod hindered_evictions;
pub mod pairs;
mod passing_faults;
pub mod random;
pub mod random_links;
pub mod random_overlaps;
mod random_partitions;
pub mod random_recoveries;
mod random_rollouts;
pub mod random_rounds;
pub mod script;
pub mod search;
mod state_hash;
pub mod stopped_changes;
mod summary;
pub mod tally;
mod trace;

use valkey_cluster_operator::model::BlockReason;

use crate::sim::operator::Pass;
use crate::sim::operator::mutant::Mutant;
use crate::sim::run::script::{Script, When};
use crate::sim::state::trace::Trace;
use crate::sim::world::World;
use crate::sim::{TICK_MS, ticks};

/// A cluster counts as quiet once the operator has had nothing to do or wait for during this many ticks.
pub const QUIET_TICKS: i64 = 60;

/// Ticks that the cluster may take to settle after the script's last event.
pub const SETTLE_TIMEOUT_TICKS: i64 = 3000;

/// In runs that simulate memory usage, `SETTLE_TIMEOUT_TICKS` is extended by the duration of this many full
/// syncs.
const EXTRA_FULL_SYNCS: i64 = 30;

/// The tick that [`When::Round`] is relative to if no rebalancing round has started.
const DEFAULT_ROUND_START: i64 = 400;

/// The result of a run.
#[derive(Debug)]
pub struct RunResult {
    /// The final state of the world.
    pub world: World,
    /// Why the run failed, or `None` if it passed.
    pub failure: Option<String>,
}

impl RunResult {
    /// Returns a one-line fingerprint for comparing two builds: the last tick, each event's tick, the
    /// next random number, and the members with their roles and slots.
    pub fn summary(&self) -> String {
        let world = &self.world;
        let random = rand::Rng::next_u64(&mut world.rng.clone());
        format!("{} {:?} {random:016x} {}", world.now, world.event_ticks, world.state_text())
    }
}

/// Runs a script.
pub fn run_script(script: &Script, trace: Trace) -> RunResult {
    run_script_with(script, trace, Mutant::None)
}

/// Runs a script with a mutant of the operator.
pub fn run_script_with(script: &Script, trace: Trace, mutant: Mutant) -> RunResult {
    let mut world = World::new(&script.start, trace);
    world.mutant = mutant;
    continue_with(world, script)
}

/// Runs a script's events in an existing world.
pub fn continue_with(mut world: World, script: &Script) -> RunResult {
    let mut events = script.events.iter().peekable();
    let (mut quiet_since, mut last_event) = (world.now, world.now);
    let timeout = SETTLE_TIMEOUT_TICKS
        + script.start.load.map_or(0, |load| EXTRA_FULL_SYNCS * ticks(load.copy_ms(load.limit())));
    loop {
        // The operator also looks idle while it measures the load, so allow time for that.
        let is_quiet = world.now - quiet_since >= QUIET_TICKS + world.ticks_to_refresh_load();
        while let Some((when, action)) = events.peek() {
            let due = match when {
                When::At(tick) => *tick <= world.now,
                When::Round(tick) => {
                    world.checks.rounds.last_start.unwrap_or(DEFAULT_ROUND_START) + tick <= world.now
                }
                When::Quiet => is_quiet && last_event + QUIET_TICKS <= world.now,
            };
            if !due {
                break;
            }
            if *when == When::Quiet {
                world.finish_summary_part(Some(action));
            }
            world.apply_action(action, script.survivable_only);
            world.event_ticks.push(world.now);
            events.next();
            (quiet_since, last_event) = (world.now, world.now);
        }
        if world.follow_advice() {
            (quiet_since, last_event) = (world.now, world.now);
        }
        world.tick();
        let passes = run_due_passes(&mut world);
        if passes.iter().any(is_busy)
            || world.has_waiting_eviction()
            || world.is_storage_moving()
            || world.has_stuck_client()
            || world.has_lagging_replica()
        {
            quiet_since = world.now;
        }
        if let Some((_, why)) = world.checks.first_violation.clone() {
            return finish_run(world, Some(why));
        }
        if events.peek().is_none()
            && world.now - quiet_since >= 2 * QUIET_TICKS + world.ticks_to_refresh_load()
        {
            let pass = world.pass(0);
            // Keep waiting if this pass found work or more is coming. The operator relocates members only
            // after a quiet minute, and a retry backoff or the rebalancing cooldown can also last longer
            // than `QUIET_TICKS`. So can the backoff before a fragmented member is replaced again.
            let awaits_compaction = world.valkey.nodes.values().any(|node| node.maxmemory().is_lowered());
            let has_pending_work = will_retry_step(&world, &pass)
                || world.awaits_round()
                || awaits_compaction
                || world.is_newest_backup_damaged();
            if (is_busy(&pass) || has_pending_work) && world.now - last_event <= timeout {
                quiet_since = world.now;
                continue;
            }
            let why = if world.resource.desired.paused {
                None
            } else {
                let why = world.spec_mismatch(&pass.plan, false).or_else(|| world.lasting_imbalance());
                why.or_else(|| world.unfinished_restore()).map(|why| format!("quiet, and yet: {why}"))
            };
            let why = world.unrecovered_write().or(why);
            return finish_run(world, why);
        }
        if world.now - last_event > timeout
            && !matches!(events.peek(), Some((When::At(t), _)) if *t > world.now)
        {
            let message = world.resource.status.as_ref().map_or("", |status| &status.message);
            let why = format!("not quiet {} s after the last event: {message}", timeout / 10);
            return finish_run(world, Some(why));
        }
    }
}

fn run_due_passes(world: &mut World) -> Vec<Pass> {
    world.wake_on_triggers();
    let mut passes = Vec::new();
    for index in 0..world.operators.len() {
        if world.operators[index].next_pass <= world.now {
            passes.push(world.pass(index));
        }
    }
    passes
}

/// Whether a pass has steps, is waiting for something, or used a stale snapshot.
fn is_busy(pass: &Pass) -> bool {
    !pass.fresh || !pass.plan.quiet()
}

/// Whether a step is backing off and can succeed on retry. Settings that the server rejects never
/// succeed.
fn will_retry_step(world: &World, pass: &Pass) -> bool {
    let is_backing_off = pass.plan.blocked.iter().any(|b| b.code == BlockReason::BackingOff);
    is_backing_off && world.resource.desired.config.is_empty()
}

fn finish_run(mut world: World, failure: Option<String>) -> RunResult {
    let failure = failure.map(|why| why + &world.failed_remedies());
    world.tally.increment(tally::RUNS);
    world.tally.increment_by(tally::LOADED_RUNS, world.valkey.load.is_some().into());
    world
        .tally
        .increment_by(tally::SECONDS, u64::try_from(world.now).unwrap_or(0) * TICK_MS.unsigned_abs() / 1000);
    world.tally.increment_by(tally::HAND_OVERS, world.checks.hand_overs.0 as u64);
    world.tally.increment_by(tally::WRITES, world.clients.acknowledged_writes);
    world.finish_summary_part(None);
    if let Some(why) = &failure {
        let line = format!("FAILED: {why}");
        world.note(&line);
    }
    RunResult { world, failure }
}

impl World {
    /// Advances by one tick, and runs the passes that are due.
    fn advance(&mut self) {
        self.tick();
        run_due_passes(self);
    }

    /// Runs one pass on the only operator, then advances time to its next pass. Returns whether the
    /// pass was busy.
    pub fn step(&mut self) -> bool {
        let pass = self.pass(0);
        while self.operators[0].next_pass > self.now {
            self.tick();
            if self.checks.first_violation.is_some() {
                break;
            }
        }
        is_busy(&pass)
    }

    /// Runs passes until the cluster settles, then checks the final state.
    pub fn run_until_settled(&mut self) -> Result<(), String> {
        let (began, mut quiet_since) = (self.now, self.now);
        while self.now - quiet_since < 2 * QUIET_TICKS {
            if self.step() {
                quiet_since = self.now;
            }
            if let Some((_, why)) = self.checks.first_violation.clone() {
                return Err(why);
            }
            if self.now - began > SETTLE_TIMEOUT_TICKS {
                return Err("the end is not reached".to_owned());
            }
        }
        let pass = self.pass(0);
        self.spec_mismatch(&pass.plan, false).map_or(Ok(()), |why| Err(format!("quiet, and yet: {why}")))
    }
}
