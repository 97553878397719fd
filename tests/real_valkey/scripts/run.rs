//! Replays a simulated run against real processes, with the same events and timing, and compares the
//! final states.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use simulation::sim::run::script::{Script, When};
use simulation::sim::run::{RunResult, run_script};
use simulation::sim::state::trace::Trace;
use valkey_cluster_operator::util::mutex::lock;

use crate::scripts::final_state;
use crate::world::{FAILED_STEPS_PREFIX, World};

/// Runs the script. Returns a summary of its duration and any failed or stale steps, or an error that
/// includes the plan log.
pub(crate) async fn run_on_real_servers(script: &Script) -> Result<String, String> {
    let simulated = run_script(script, Trace::default());
    if let Some(why) = &simulated.failure {
        return Err(format!("the simulation itself failed: {why}"));
    }
    let mut world = World::new(&script.start, final_state::settings_of(script));
    let result = apply_events(&mut world, script, &simulated).await;
    let took = world.began.elapsed();
    let plans = world.plan_log();
    match result.and(check_keys(world, &simulated).await) {
        Ok(()) => Ok(format!("{:.1} s{}", took.as_secs_f64(), summarize_failed_steps(&plans))),
        Err(why) => Err(format!("{why}\n{plans}")),
    }
}

/// Summarizes the latest counts of failed and stale steps in the plan log.
fn summarize_failed_steps(plans: &str) -> String {
    let lines = plans.lines().filter_map(|line| line.trim().strip_prefix(FAILED_STEPS_PREFIX));
    let latest_counts: BTreeMap<&str, &str> = lines.filter_map(|line| line.rsplit_once(' ')).collect();
    let counts: Vec<String> = latest_counts.iter().map(|(kind, count)| format!(", {count} {kind}")).collect();
    counts.concat()
}

/// Applies the script's events and waits for the final state.
async fn apply_events(world: &mut World, script: &Script, simulated: &RunResult) -> Result<(), String> {
    let mut previous_tick = 0;
    let mut last_event_at = Instant::now();
    for ((when, action), tick) in script.events.iter().zip(&simulated.world.event_ticks) {
        // One simulation tick is 100 ms.
        let pause = Duration::from_millis(u64::try_from(tick - previous_tick).unwrap_or(0) * 100);
        match when {
            When::At(_) | When::Round(_) => world.wait_for_pause(last_event_at, pause).await,
            When::Quiet => world.wait_until_idle(last_event_at).await?,
        }
        world.apply_event(action).await?;
        (previous_tick, last_event_at) = (*tick, Instant::now());
    }
    wait_for_final_state(
        world,
        last_event_at,
        &final_state::describe_simulated(script, &simulated.world),
        script,
    )
    .await
}

/// Waits until the real cluster matches the simulation's final state and the operators are idle.
async fn wait_for_final_state(
    world: &mut World,
    since: Instant,
    expected: &str,
    script: &Script,
) -> Result<(), String> {
    let began = Instant::now();
    loop {
        let actual = final_state::describe_real(script, &world.pods(), &world.nodes().await);
        if actual == expected && (world.user.paused || world.is_idle(since)) {
            return Ok(());
        }
        let describe_mismatch =
            |why| format!("{why}\nreal final state:\n{actual}simulated final state:\n{expected}");
        world.check_progress(began).map_err(describe_mismatch)?;
        for _ in 0..8 {
            world.tick().await;
        }
    }
}

/// Checks that writes were only lost in slots where the simulation lost them too. Slots whose keys the
/// simulation dropped on purpose (`purgeKeysOnRebalance`) must have lost them here as well.
async fn check_keys(world: World, simulated: &RunResult) -> Result<(), String> {
    let clients = &simulated.world.clients;
    let writes = lock(&world.clients.state).writes;
    let regressed = world.clients.stop_and_find_losses().await?;
    let allowed: BTreeSet<u16> = clients.slots_with_losses.union(&clients.purged_slots).copied().collect();
    if !regressed.is_subset(&allowed) {
        return Err(format!("writes were lost in slots {regressed:?}, but only {allowed:?} may lose any"));
    }
    if !clients.purged_slots.is_subset(&regressed) {
        return Err(format!(
            "keys were dropped in slots {regressed:?} instead of {:?}",
            clients.purged_slots
        ));
    }
    if writes == 0 && simulated.world.clients.acknowledged_writes > 0 {
        return Err("no client could write".to_owned());
    }
    Ok(())
}
