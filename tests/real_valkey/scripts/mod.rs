//! Runs the scripts in `tests/simulation/scripts` against real Valkey processes, and checks that the
//! final state matches the simulation.
//!
//! `VALKEY_SERVERS=/path/valkey-server[:…] cargo test --test real_valkey scripts -- --ignored` runs a
//! default subset. `SCRIPTS=all` runs all supported scripts, and `SCRIPTS=cordon,create_3x1@8.0.1` runs the
//! listed scripts. `AT_ONCE=<n>` sets how many scripts run concurrently.

mod final_state;
mod run;
mod selection;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Mutex;
use std::time::Instant;

use simulation::sim::run::script::Script;
use testkit::cases::read_text_files;
use valkey_cluster_operator::model::Version;

use selection::{DEFAULT_SCRIPTS, EXCLUDED, OLDER_VERSIONS};

/// A script name and an optional Valkey version override.
type Run = (String, Option<Version>);

/// Reads all scripts by name, without the expected output that follows the `----` line.
fn scripts() -> BTreeMap<String, Script> {
    let script = |(name, text): (String, String)| {
        let script = text.split_once("----\n").map_or(&*text, |(script, _)| script);
        (name, script.parse().unwrap())
    };
    read_text_files("tests/simulation/scripts").into_iter().map(script).collect()
}

/// Returns the runs that `SCRIPTS` selects.
fn selected_runs(scripts: &BTreeMap<String, Script>) -> Vec<Run> {
    let run_for = |name: &str, version: Option<&str>| (name.to_owned(), version.map(|v| v.parse().unwrap()));
    match std::env::var("SCRIPTS").as_deref() {
        Ok("all") => {
            let supported =
                scripts.keys().filter(|name| EXCLUDED.iter().all(|(excluded, _)| excluded != name));
            let older = OLDER_VERSIONS.iter().map(|(name, version)| run_for(name, Some(version)));
            supported.map(|name| run_for(name, None)).chain(older).collect()
        }
        Ok(names) => {
            let parse_run =
                |name: &str| name.split_once('@').map_or(run_for(name, None), |(n, v)| run_for(n, Some(v)));
            names.split(',').map(parse_run).collect()
        }
        Err(_) => DEFAULT_SCRIPTS.iter().map(|(name, version)| run_for(name, *version)).collect(),
    }
}

fn run_one(run: &Run, scripts: &BTreeMap<String, Script>) -> Result<(), String> {
    let (name, version) = run;
    let mut script = scripts.get(name).ok_or_else(|| format!("there is no script {name}"))?.clone();
    script.start.version = version.unwrap_or(script.start.version);
    let label = format!("{name} on {}", script.start.version);
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let result = runtime.block_on(run::run_on_real_servers(&script));
    runtime.shutdown_background();
    match result {
        Ok(summary) => {
            println!("{label}: {summary}");
            Ok(())
        }
        Err(why) => {
            println!("{label}: FAILED");
            Err(format!("{label}: {why}"))
        }
    }
}

#[test]
#[ignore = "needs VALKEY_SERVERS: a colon-separated list of valkey-server programs"]
fn real_servers_match_simulation() {
    let _serial = crate::SERIAL.blocking_lock();
    let scripts = scripts();
    let runs = Mutex::new(VecDeque::from(selected_runs(&scripts)));
    let next = || runs.lock().unwrap().pop_front();
    let began = Instant::now();
    let concurrency = std::env::var("AT_ONCE").map_or(3, |n| n.parse().unwrap());
    let failures: Vec<String> = std::thread::scope(|scope| {
        let worker = || {
            let mut failed = Vec::new();
            while let Some(run) = next() {
                failed.extend(run_one(&run, &scripts).err());
            }
            failed
        };
        let workers: Vec<_> = (0..concurrency).map(|_| scope.spawn(worker)).collect();
        workers.into_iter().flat_map(|worker| worker.join().unwrap()).collect()
    });
    println!("all scripts finished in {:.0} s", began.elapsed().as_secs_f64());
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}

#[test]
fn selected_scripts_exist() {
    let scripts = scripts();
    let named = EXCLUDED.iter().map(|(name, _)| name).chain(DEFAULT_SCRIPTS.iter().map(|(name, _)| name));
    for name in named.chain(OLDER_VERSIONS.iter().map(|(name, _)| name)) {
        assert!(scripts.contains_key(*name), "there is no script {name}");
    }
}
