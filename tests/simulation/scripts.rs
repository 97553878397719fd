//! Tests scripted runs: `scripts/*.txt` contain the events of a cluster and the resulting log.
//!
//! `UPDATE_EXPECTED=1 cargo test --test simulation every_script` rewrites the logs: review the
//! differences, because they are changes of behaviour. `SCRIPTS=cordon,zombie` runs only these.

use simulation::sim::run::run_script;
use simulation::sim::run::script::Script;
use simulation::sim::state::trace::Trace;
use testkit::cases;

/// The scripts and their logs.
pub(crate) const FOLDER: &str = "tests/simulation/scripts";

/// Separates the script from its log.
const RULER: &str = "----\n";

#[test]
fn every_script_gives_its_log() {
    let chosen = std::env::var("SCRIPTS").ok().filter(|names| names != "all");
    cases::compare_with_generated(FOLDER, |name, text| {
        if chosen.as_ref().is_some_and(|names| names.split(',').all(|chosen| chosen != name)) {
            return Ok(text.to_owned());
        }
        let script = text.split_once(RULER).map_or(text, |(script, _)| script);
        let parsed: Script = script.parse()?;
        let end = run_script(&parsed, Trace::on());
        match end.failure {
            Some(why) => Err(format!("{why}\n{}", end.world.trace.text)),
            None => Ok(format!("{script}{RULER}{}", end.world.trace.text)),
        }
    });
}
