//! Stories: what a user would do, on a real Kubernetes, judged by what a user would see. One story
//! a file.
//!
//! A story has its own namespace, which is removed at its end. It fails with a sentence; what led
//! there is in the operator's log, whose tail is shown with it.

pub(crate) mod configuration;
pub(crate) mod failures;
pub(crate) mod full_nodes;
pub(crate) mod installation;
pub(crate) mod lifecycle;
pub(crate) mod operator;
pub(crate) mod plugin;
pub(crate) mod rollout;
pub(crate) mod scaling;
mod story;
pub(crate) mod tls;

use std::collections::VecDeque;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use futures::FutureExt;

pub use crate::harness::context::Stage;
pub use crate::harness::environment::{Reach, Way, Writes};
pub use crate::harness::results::Count;
pub use crate::harness::results::Skipped;
pub use crate::harness::setup::Target;
pub use crate::scenarios::failures::chaos::{Play, command as chaos};
pub use crate::scenarios::lifecycle::demo::demo;

pub use crate::harness::context::Suite;
use crate::harness::ready_watch::ReadyWatch;
use crate::scenarios::story::Story;
use sandbox::Sandbox;
use valkey_cluster_operator::util::mutex::lock;

/// Returns all stories.
pub fn all() -> Vec<Story> {
    vec![
        failures::worker_failure::STORY,
        lifecycle::formation::STORY,
        lifecycle::create::STORY,
        lifecycle::isolation::STORY,
        configuration::network_policy::STORY,
        lifecycle::idle_cluster::STORY,
        failures::lost_member::STORY,
        failures::process_crash::STORY,
        failures::degraded_servers::STORY,
        failures::by_hand::STORY,
        failures::control_plane_outage::STORY,
        failures::busy_api_server::STORY,
        lifecycle::many_clusters::STORY,
        lifecycle::many_at_once::STORY,
        failures::chaos::STORY,
        scaling::scale_replicas::STORY,
        rollout::eviction::STORY,
        rollout::pod_upgrade::STORY,
        rollout::pod_template::STORY,
        rollout::drain::STORY,
        rollout::taints::STORY,
        rollout::required_spread::STORY,
        rollout::worker_replacement::STORY,
        scaling::scale_shards::STORY,
        scaling::scale_under_load::STORY,
        scaling::scale_with_failed_shard::STORY,
        scaling::scale_in_insufficient_memory::STORY,
        scaling::scale_large_data::STORY,
        scaling::autoscaler::STORY,
        scaling::purge_keys::STORY,
        full_nodes::pairs::STORY,
        full_nodes::inputs::STORY,
        configuration::live_settings::STORY,
        tls::encryption::STORY,
        tls::tls_on_and_off::STORY,
        tls::host_names::STORY,
        tls::client_libraries::STORY,
        configuration::users::STORY,
        configuration::exporter::STORY,
        configuration::alerts::STORY,
        configuration::password_rotation::STORY,
        configuration::invalid_spec::STORY,
        configuration::valkey_io_manifests::STORY,
        operator::ownership_conflict::STORY,
        installation::neighbours::STORY,
        installation::gitops::STORY,
        configuration::manual::STORY,
        lifecycle::delete::STORY,
        operator::leader_failover::STORY,
        operator::operator_upgrade::STORY,
        operator::operator_absent::STORY,
        operator::killed_during_creation::STORY,
        operator::killed_during_scaling::STORY,
        operator::killed_during_changes::STORY,
        operator::external_cluster::STORY,
        plugin::commands::STORY,
        plugin::broken_installations::STORY,
        installation::reproducible_image::STORY,
        installation::namespaced_install::STORY,
        installation::helm_chart::STORY,
        // After all others: it judges what they made the operator do.
        installation::permissions::STORY,
    ]
}

/// Stories that only the full suite runs, unless they are named. An autoscaler decides in minutes
/// what `scale` does at once, two builds of an image take minutes, random lives and scripts on real
/// processes cover what `chaos`, `rescale` and `kill_scaling` look for, `clients` needs three more
/// languages, and `at_once` needs the whole machine.
const FULL_ONLY: [&str; 7] = ["at_once", "hpa", "image", "chaos", "rescale", "kill_scaling", "clients"];

/// Stories that mostly wait, and can run beside any other. The rest start Pods or move data all the
/// time, and need [`CORES`] each.
const WAITING: [&str; 23] = [
    "alerts",
    "alone",
    "bad_input",
    "busy_api",
    "by_hand",
    "check",
    "control_plane",
    "delete",
    "exporter",
    "foreign",
    "gitops",
    "helm",
    "kill_operator",
    "manifests",
    "many",
    "namespaced",
    "neighbours",
    "network",
    "operator_upgrade",
    "settled",
    "sick",
    "takeover",
    "worker",
];
/// With two busy stories on this many cores, healthy nodes reply too late for the checks.
const CORES: usize = 2;

/// Whether a story runs: those that are named, or those of the suite.
fn is_selected(name: &str, names: &[String], suite: Suite) -> bool {
    if names.is_empty() {
        suite == Suite::Full || !FULL_ONLY.contains(&name)
    } else {
        names.iter().any(|n| n == name)
    }
}

/// Whether these are names of stories.
///
/// # Errors
/// Which is not, and which there are.
pub(crate) fn known(names: &[String]) -> Result<()> {
    let stories = all();
    if let Some(wrong) = names.iter().find(|n| !stories.iter().any(|s| s.name == n.as_str())) {
        let known: Vec<&str> = stories.iter().map(|s| s.name).collect();
        bail!("there is no story {wrong:?}; there are: {}", known.join(", "));
    }
    Ok(())
}

/// What became of a story.
#[derive(Debug)]
pub enum Outcome {
    /// It showed what it is about.
    Passed,
    /// It did not.
    Failed(anyhow::Error),
    /// It cannot run on this stage, for this reason.
    Skipped(String),
}

impl Outcome {
    fn from(result: Result<()>) -> Self {
        match result {
            Ok(()) => Self::Passed,
            Err(error) => match error.downcast_ref::<Skipped>() {
                Some(why) => Self::Skipped(why.to_string()),
                None => Self::Failed(error),
            },
        }
    }
}

/// A story that has run.
#[derive(Debug)]
pub struct Account {
    /// Its name.
    pub story: &'static str,
    /// What became of it.
    pub outcome: Outcome,
    /// How long it took.
    pub took: Duration,
    /// How long it took to take away what it had made.
    pub cleaned: Duration,
}

/// The longest that one story may take: a bound, not an expectation.
const fn limit(suite: Suite, names: &[String]) -> Duration {
    match (suite, names) {
        (Suite::Ci, []) => Duration::from_mins(15),
        // Some stories have dozens of cases of a minute each, which a user can ask for by name.
        _ => Duration::from_mins(90),
    }
}

/// Runs the stories of these names, or all of the suite, and returns what became of each.
///
/// Each stage runs one story at a time, and then takes the next one that has not begun. Stories
/// drain workers and stop the operator, so they cannot share a Kubernetes. This blocks the thread.
pub fn run(names: &[String], stages: &[Stage]) -> Vec<Account> {
    let Some(first) = stages.first() else { return Vec::new() };
    let selected = all().into_iter().filter(|story| is_selected(story.name, names, first.suite));
    let (last, others): (Vec<_>, Vec<_>) =
        selected.partition(|story| story.name == installation::permissions::STORY.name);
    let limit = limit(first.suite, names);
    let mut accounts = side_by_side(&others, stages, limit);
    if names.is_empty() {
        let sandboxes = stages.iter().filter_map(|stage| stage.reach().sandbox());
        first.suite_audit_logs.get_or_init(|| sandboxes.map(Sandbox::audit_log_path).collect());
    }
    accounts.extend(side_by_side(&last, std::slice::from_ref(first), limit));
    accounts
}

/// Runs each story on a free stage: busy ones first, on as many stages as the machine has cores
/// for. A stage has a thread of its own, since stories block theirs while they run other programs.
fn side_by_side(stories: &[Story], stages: &[Stage], limit: Duration) -> Vec<Account> {
    let (waiting, busy): (VecDeque<_>, VecDeque<_>) =
        stories.iter().partition(|story| WAITING.contains(&story.name));
    let (waiting, busy) = (Mutex::new(waiting), Mutex::new(busy));
    let busy_stages = std::thread::available_parallelism().map_or(1, |cores| (cores.get() / CORES).max(1));
    let next = |number: usize| {
        let story = if number < busy_stages { lock(&busy).pop_front() } else { None };
        story.or_else(|| lock(&waiting).pop_front())
    };
    let runtime = tokio::runtime::Handle::current();
    let work = |(number, stage): (usize, &Stage)| -> Vec<Account> {
        std::iter::from_fn(|| next(number))
            .map(|story| runtime.block_on(run_story(story, stage, limit)))
            .collect()
    };
    std::thread::scope(|scope| {
        let threads: Vec<_> =
            stages.iter().enumerate().map(|stage| scope.spawn(move || work(stage))).collect();
        let joined = threads.into_iter().map(std::thread::ScopedJoinHandle::join);
        joined
            .flat_map(|accounts| accounts.unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
            .collect()
    })
}

/// Runs one story and removes what it has made.
async fn run_story(story: &Story, stage: &Stage, limit: Duration) -> Account {
    let progress = &stage.progress;
    stage.begin(story.name);
    progress.line(format_args!("story {}: {}", story.name, story.about));
    let began = Instant::now();
    let run = std::panic::AssertUnwindSafe((story.run)(stage)).catch_unwind();
    let watch = ReadyWatch::start(stage);
    let result = match tokio::time::timeout(limit, run).await {
        Ok(Ok(result)) => result,
        Ok(Err(_)) => Err(anyhow::anyhow!("the story panicked: see above")),
        Err(_) => Err(anyhow::anyhow!("the story did not end within {} s", limit.as_secs())),
    };
    let took = began.elapsed();
    let seconds = took.as_secs_f64();
    let outcome = Outcome::from(result.and(watch.stop().await));
    match &outcome {
        Outcome::Passed => progress.line(format_args!("story {} ok ({seconds:.1} s)", story.name)),
        Outcome::Skipped(why) => progress.line(format_args!("story {} skipped: {why}", story.name)),
        Outcome::Failed(error) => {
            progress.line(format_args!("story {} FAILED ({seconds:.1} s): {error:#}", story.name));
            progress.line(stage.what_happened());
        }
    }
    let outcome = match (outcome, stage.clean().await) {
        (Outcome::Passed, Err(error)) => Outcome::Failed(error),
        (outcome, _) => outcome,
    };
    Account { story: story.name, outcome, took, cleaned: began.elapsed().saturating_sub(took) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lists_name_stories() {
        let names: Vec<String> = WAITING.into_iter().chain(FULL_ONLY).map(str::to_owned).collect();
        known(&names).unwrap();
    }
}
