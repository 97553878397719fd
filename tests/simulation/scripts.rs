//! Tests scripted runs. Each `scripts/*.txt` file contains a sequence of events and the expected
//! summary.
//!
//! - `UPDATE_EXPECTED=1 cargo test --test simulation summaries_match` rewrites the summaries. Review
//!   the differences, because they are changes of behaviour.
//! - `SCRIPTS=cordon,zombie` runs only these scripts, and `LOG=1` prints their full logs.
//!
//! A summary has one section for startup and one for each `quiet` event, which waits for the cluster to
//! settle. In a summary, `33% x2` is a shard with a third of the slots and two Pods. The clients write 12
//! counters, which are spread over the slots.

use std::io::Write as _;
use std::path::Path;

use simulation::sim::run::run_script;
use simulation::sim::run::script::Script;
use simulation::sim::state::trace::Trace;
use testkit::cases;

/// The scripts and their summaries.
pub(crate) const FOLDER: &str = "tests/simulation/scripts";

/// Separates the script, its summary and its log.
const SEPARATOR: &str = "----\n";

/// The scripts whose files also have the full log, as examples.
const SCRIPTS_WITH_LOG: &[&str] = &["create_1x0", "create_3x0", "full_first_replica", "only_member_deleted"];

#[test]
fn summaries_match() {
    let chosen = std::env::var("SCRIPTS").ok().filter(|names| names != "all");
    for name in chosen.iter().flat_map(|names| names.split(',')) {
        let path = format!("{FOLDER}/{name}.txt");
        assert!(Path::new(&path).exists(), "{path} does not exist; set SCRIPTS to file names without .txt");
    }
    cases::compare_with_generated(FOLDER, |name, text| {
        if chosen.as_ref().is_some_and(|names| names.split(',').all(|chosen| chosen != name)) {
            return Ok(text.to_owned());
        }
        let script = text.split_once(SEPARATOR).map_or(text, |(script, _)| script);
        let parsed: Script = script.parse()?;
        let result = run_script(&parsed, Trace::on());
        let Trace { summary, text: log, .. } = &result.world.trace;
        if std::env::var_os("LOG").is_some() {
            // Written directly to stdout, because the test harness captures the output of `println!`.
            write!(std::io::stdout(), "{name}:\n{log}").unwrap();
        }
        match result.failure {
            Some(why) => Err(format!("{why}\nSCRIPTS={name} LOG=1 prints the log")),
            None if SCRIPTS_WITH_LOG.contains(&name) => Ok([script, summary, log].join(SEPARATOR)),
            None => Ok([script, summary].join(SEPARATOR)),
        }
    });
}
