//! Checks that the simulation exercises each safeguard for nodes near their memory limit. With the
//! safeguard disabled, a random run must fail in the expected way.
//!
//! Only short runs that could trigger the failure are tried, so each search needs just a few runs.

use simulation::sim::operator::mutant::Mutant::{self, Protection};
use simulation::sim::operator::mutant::{
    EVICTION_BUDGETS, FORK_FAIL_SAFE, MEASURED_SIZES, REPLACE_DEPOSED, ROLLBACK, WRITE_THROTTLING,
};
use simulation::sim::run::random::random_script;
use simulation::sim::run::random_recoveries::{self, script_with_recovery};
use simulation::sim::run::random_rounds::{FIRST_SEED, LARGE_SKEW_PERCENT, script_with_rounds};
use simulation::sim::run::run_script_with;
use simulation::sim::run::script::{Action, Script, TargetPod, When};
use simulation::sim::state::load::Load;
use simulation::sim::state::trace::Trace;
use valkey_cluster_operator::model::valkey_config::{BUFFER_LIMITS, CLIENT_MEMORY, COMPRESSION};

/// Number of runs after which a search gives up.
const MAX_RUNS: usize = 10;

/// Asserts that with the safeguard `mutant` disabled, some short random run matching `is_suited` fails with
/// a message containing `expected_error`.
fn assert_mutant_fails(mutant: Mutant, expected_error: &str, is_suited: impl Fn(Load, &Script) -> bool) {
    let short = (0..1_000_000).map(random_script).filter(|s| s.faults().len() <= 2 && s.start.replicas == 1);
    let suited = short.filter(|s| s.start.load.is_some_and(|load| is_suited(load, s)));
    let first_failure = suited.take(MAX_RUNS).find_map(|script| {
        let why = run_script_with(&script, Trace::default(), mutant)
            .failure
            .filter(|why| why.contains(expected_error))?;
        Some((script.start.seed, why))
    });
    let (seed, why) = first_failure
        .unwrap_or_else(|| panic!("{mutant}: none of {MAX_RUNS} runs fails with {expected_error:?}"));
    println!("without {mutant}, run {seed} fails: {why}");
}

fn has_fault(script: &Script, matches: impl Fn(&Action) -> bool) -> bool {
    script.faults().iter().any(|(_, action)| matches(action))
}

/// Whether the run changes the image, which replaces every member and so causes full syncs.
fn changes_image(script: &Script) -> bool {
    has_fault(script, |a| matches!(a, Action::Image(_)))
}

#[test]
fn compressing_fork_causes_oom() {
    assert_mutant_fails(Protection(COMPRESSION), "OOMKilled: compression", |load, script| {
        load.value_bytes == 10_000 && load.writes == 0 && changes_image(script)
    });
}

#[test]
fn unthrottled_fork_causes_oom() {
    assert_mutant_fails(Protection(WRITE_THROTTLING), "OOMKilled: copy-on-write", |load, script| {
        load.is_cache && load.value_bytes < 1000 && load.writes > 0 && changes_image(script)
    });
}

/// The fail-safe aborts a fork if its guard (the task that throttles writes during the fork) stops running.
#[test]
fn frozen_guard_without_fail_safe_causes_oom() {
    assert_mutant_fails(Protection(FORK_FAIL_SAFE), "OOMKilled: copy-on-write", |load, script| {
        let is_slow = load.copy_mib < load.limit_mib / 8;
        is_slow
            && load.is_cache
            && load.writes > 0
            && has_fault(script, |a| matches!(a, Action::FreezeGuards(12..)))
    });
}

#[test]
fn unbounded_replica_buffer_causes_oom() {
    assert_mutant_fails(Protection(BUFFER_LIMITS), "OOMKilled: replica buffers", |load, script| {
        let stalls = has_fault(script, |a| matches!(a, Action::BlockWithScript(TargetPod::Replica(_), 5..)));
        load.limit_mib == 128 && load.writes > 0 && stalls
    });
}

#[test]
fn unbounded_client_buffers_cause_oom() {
    assert_mutant_fails(Protection(CLIENT_MEMORY), "OOMKilled: client buffers", |_, script| {
        has_fault(script, |a| matches!(a, Action::StallSubscribers(..)))
    });
}

#[test]
fn unreplaced_stale_replica_causes_silent_loss() {
    assert_mutant_fails(Mutant::Rule("stale copies"), "no loss is reported", |_, script| {
        match script.faults() {
            [
                (When::At(burst), Action::OverflowBacklog(_)),
                (When::At(kill), Action::Kill(TargetPod::Primary(_))),
            ] => !script.survivable_only && kill - burst > 40,
            _ => false,
        }
    });
}

#[test]
fn evictions_without_budgets_lose_shard() {
    assert_mutant_fails(Protection(EVICTION_BUDGETS), "was acknowledged", |load, script| {
        load.grace_seconds < 30 && load.is_cache && has_fault(script, |a| matches!(a, Action::Evict(_)))
    });
}

#[test]
fn drain_without_budgets_loses_only_copy() {
    let is_quota_exhausted = |script: &Script| has_fault(script, |a| *a == Action::Quota(Some(0)));
    let is_suited = |script: &Script| {
        script.start.replicas == 0
            && script.start.load.is_some_and(|load| load.grace_seconds < 30)
            && is_quota_exhausted(script)
            && has_fault(script, |a| matches!(a, Action::Drain(_)))
    };
    let loses_keys = |script: &Script| {
        let failure = run_script_with(script, Trace::default(), Protection(EVICTION_BUDGETS)).failure;
        failure.is_some_and(|why| why.contains("was acknowledged"))
    };
    let script = (0..10_000).map(random_script).filter(is_suited).take(MAX_RUNS).find(loses_keys).unwrap();
    assert_eq!(run_script_with(&script, Trace::default(), Mutant::None).failure, None);
}

#[test]
fn unreplaced_former_primary_diverges() {
    assert_mutant_fails(Protection(REPLACE_DEPOSED), "the copies differ", |load, script| {
        let blocks = has_fault(script, |a| matches!(a, Action::BlockWithScript(TargetPod::Primary(_), 9..)));
        load.writes == 0 && script.start.shards > 2 && blocks
    });
}

#[test]
fn unmeasured_slot_sizes_cause_evictions() {
    let is_suited = |load: Load| load.is_cache && load.skew_percent >= LARGE_SKEW_PERCENT;
    let suited = (FIRST_SEED..).map(script_with_rounds).filter(|s| s.start.load.is_some_and(is_suited));
    let failure = |script: &Script, mutant| run_script_with(script, Trace::default(), mutant).failure;
    let evicts = |script: &Script| {
        failure(script, Protection(MEASURED_SIZES)).is_some_and(|why| why.contains("evicts keys"))
    };
    let script = suited.take(MAX_RUNS).find(evicts).expect("no run evicts keys");
    println!("without measured sizes, run {} evicts keys", script.start.seed);
    assert_eq!(failure(&script, Mutant::None), None);
}

/// A slot is "open" while it is marked as migrating or importing. Here a large key keeps its migration from
/// finishing.
#[test]
fn stuck_slot_stays_open_without_rollback() {
    let recoveries = (random_recoveries::FIRST_SEED..).map(script_with_recovery);
    let mut suited = recoveries.filter(|script| script.to_string().contains("large key")).take(MAX_RUNS);
    let failure = |script: &Script, mutant| run_script_with(script, Trace::default(), mutant).failure;
    let stalls =
        |script: &Script| failure(script, Protection(ROLLBACK)).is_some_and(|why| why.contains("stays open"));
    let script = suited.find(stalls).expect("no run leaves a slot open");
    println!("without rollbacks, run {} leaves a slot open", script.start.seed);
    assert_eq!(failure(&script, Mutant::None), None);
}
