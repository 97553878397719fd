//! Mutation tests. A mutant is the operator with one part disabled: a planner rule (which proposes steps) or a
//! limit (which holds steps back). Each mutant must change the plan in a planner test case, or make a scripted or
//! random run fail.
//!
//! `just mutants` (or `RUNS=<n> cargo test --test simulation mutants -- --ignored
//! --nocapture`) prints the first test that detects each mutant. `MUTANT=forget` filters mutants by
//! substring.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use simulation::sim::operator::mutant::{LIMITS, Mutant};
use simulation::sim::run::random::random_script;
use simulation::sim::run::run_script_with;
use simulation::sim::run::script::Script;
use simulation::sim::state::trace::Trace;
use testkit::cases::read_text_files;
use testkit::plan_world;
use valkey_cluster_operator::model::{FailureBackoff, Plan, Snapshot};
use valkey_cluster_operator::plan::{plan, rule_names};

use crate::scripts;

/// Number of random runs for each mutant unless `RUNS` is set.
const RUNS: u64 = 300;

/// A planner test case's snapshot, and the unmodified operator's plan for it.
struct PlanCase {
    world: Snapshot,
    plan: Plan,
}

impl PlanCase {
    /// Whether the mutant produces a different plan.
    fn detects(&self, mutant: Mutant) -> bool {
        mutant.plan(&self.world, &FailureBackoff::default()) != self.plan
    }
}

fn plan_cases() -> Vec<PlanCase> {
    let parse_entry = |case: &str| {
        let input = case.split_once("----\n").map_or(case, |(input, _)| input);
        let lines = input.lines().skip(1).map(|l| l.split('#').next().unwrap_or_default().trim());
        let world = plan_world::parse_world(&lines.filter(|l| !l.is_empty()).collect::<Vec<_>>()).unwrap();
        PlanCase { plan: plan(&world, &FailureBackoff::default()), world }
    };
    let files = read_text_files("core/tests/planner/cases");
    files
        .iter()
        .flat_map(|(_, text)| text.split("\ncase ").skip(1).map(parse_entry).collect::<Vec<_>>())
        .collect()
}

fn scripts() -> Vec<(String, Script)> {
    let parse_entry = |(name, text): (String, String)| {
        let script = text.split_once("----\n").map_or(text.as_str(), |(script, _)| script);
        (name, script.parse().unwrap())
    };
    read_text_files(scripts::FOLDER).into_iter().map(parse_entry).collect()
}

/// Returns the name of the first script that fails with this mutant.
fn failing_script(mutant: Mutant, scripts: &[(String, Script)]) -> Option<String> {
    let fails =
        |(_, script): &(String, Script)| run_script_with(script, Trace::default(), mutant).failure.is_some();
    find_first(scripts, fails).map(|(name, _)| name.clone())
}

/// Returns the seed of the first random run that fails with this mutant.
fn failing_seed(mutant: Mutant, runs: u64) -> Option<u64> {
    let seeds: Vec<u64> = (0..runs).collect();
    find_first(&seeds, |seed| {
        run_script_with(&random_script(*seed), Trace::default(), mutant).failure.is_some()
    })
    .copied()
}

/// Returns the first matching item, searching with one thread per CPU.
fn find_first<T: Sync>(items: &[T], matches: impl Fn(&T) -> bool + Sync) -> Option<&T> {
    let (next, first) = (AtomicUsize::new(0), AtomicUsize::new(items.len()));
    let search = || {
        let indices = std::iter::repeat_with(|| next.fetch_add(1, Relaxed));
        if let Some(index) = indices.take_while(|i| *i < first.load(Relaxed)).find(|i| matches(&items[*i])) {
            first.fetch_min(index, Relaxed);
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().unwrap().get() {
            scope.spawn(search);
        }
    });
    items.get(first.into_inner())
}

fn mutants() -> impl Iterator<Item = Mutant> {
    let rules = rule_names().map(Mutant::Rule);
    rules.chain(LIMITS.iter().copied().map(Mutant::Limit))
}

#[test]
fn every_rule_affects_some_plan() {
    let cases = plan_cases();
    let is_needed = |rule| cases.iter().any(|case| case.detects(Mutant::Rule(rule)));
    let unnoticed: Vec<&str> = rule_names().filter(|rule| !is_needed(rule)).collect();
    assert!(unnoticed.is_empty(), "no plan case needs these rules: {unnoticed:?}");
}

#[test]
fn endless_wait_reports_no_progress() {
    let script: Script = "cluster 3x1\nat 30 replicas 2".parse().unwrap();
    let result = run_script_with(&script, Trace::default(), Mutant::Rule("meet nodes"));
    let status = result.world.resource.status.as_ref().unwrap();
    assert!(result.failure.is_some() && status.reason == "NoProgress", "{:?}, {status:?}", result.failure);
    assert!(status.message.contains("valkey-"), "no Pod is named: {}", status.message);
}

#[test]
#[ignore = "takes minutes: `just mutants`"]
fn every_mutant_is_noticed() {
    let runs = std::env::var("RUNS").map_or(RUNS, |n| n.parse().unwrap());
    let (plan_cases, scripts) = (plan_cases(), scripts());
    println!(
        "| disabled | plan cases that differ | failing script | failing random run |\n|---|---|---|---|"
    );
    let mut undetected = Vec::new();
    let name_filter = std::env::var("MUTANT").unwrap_or_default();
    for mutant in mutants().filter(|m| m.to_string().contains(&name_filter)) {
        // Try the cheapest kind of test first, and stop once the mutant is detected.
        let cases = plan_cases.iter().filter(|case| case.detects(mutant)).count();
        let failed_script = if cases == 0 { failing_script(mutant, &scripts) } else { None };
        let seed = if cases == 0 && failed_script.is_none() { failing_seed(mutant, runs) } else { None };
        let detected = cases > 0 || failed_script.is_some() || seed.is_some();
        let none = || if detected { String::new() } else { format!("none of {runs}") };
        println!(
            "| {mutant} | {} | {} | {} |",
            if cases > 0 { cases.to_string() } else { String::new() },
            failed_script.unwrap_or_default(),
            seed.map_or_else(none, |seed| seed.to_string())
        );
        if !detected {
            undetected.push(mutant.to_string());
        }
    }
    assert!(undetected.is_empty(), "no test detects these mutants: {undetected:?}");
}
