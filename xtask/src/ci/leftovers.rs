//! Tests the sandbox's own `up` and `down` commands, after all scenarios have run.

use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use e2e::scenarios::TestTally;
use sandbox::progress::Progress;
use sandbox::{Sandbox, UpOptions, wait_for};

/// Time limit for `up` on a sandbox that is already running.
const SECOND_UP_LIMIT: Duration = Duration::from_secs(15);
/// Multiplier for time limits, in case the host is busy.
const BUSY_HOST_FACTOR: u32 = 10;
/// Name of the sandbox whose `up` is killed.
const KILLED_SANDBOX: &str = "killed-at-startup";
/// Timeout for the two machines (Kubernetes nodes) of `KILLED_SANDBOX` to start. Its binaries and images are already
/// cached.
const MACHINE_START_TIMEOUT: Duration = Duration::from_mins(2);
/// Number of machines in `KILLED_SANDBOX`: the control plane and one worker.
const MACHINE_COUNT: usize = 2;
const IPTABLES_TIMEOUT: Duration = Duration::from_secs(10);

/// Runs all checks, removing the named sandbox in the process.
pub(crate) fn check_up_and_down(name: &str, progress: &Progress) -> TestTally {
    let mut count = TestTally::default();
    // The order matters, because the first check needs the sandbox that the second removes.
    let results = [
        ("repeated `up`", check_second_up(name, progress)),
        ("down", check_down(name, progress)),
        ("`down` after a killed `up`", check_down_after_killed_up(progress)),
    ];
    for (label, result) in results {
        match result {
            Ok(()) => count.add(TestTally::passed()),
            Err(error) => count.add(TestTally::failed(format!("{label}: {error:#}"))),
        }
    }
    count
}

/// Checks that `up` returns quickly if the sandbox is already running.
fn check_second_up(name: &str, progress: &Progress) -> Result<()> {
    let began = Instant::now();
    Sandbox::up(name, UpOptions::default(), progress)?;
    let took = began.elapsed();
    progress.line(format_args!("repeated `up`: {:.1} s", took.as_secs_f64()));
    ensure!(took < SECOND_UP_LIMIT * BUSY_HOST_FACTOR, "`up` took {:.0} s", took.as_secs_f64());
    Ok(())
}

/// Removes the sandbox, and checks that nothing of it remains.
fn check_down(name: &str, progress: &Progress) -> Result<()> {
    Sandbox::down(name, progress)?;
    let leftovers = Sandbox::leftovers(name)?;
    ensure!(leftovers.is_empty(), "left behind: {}", leftovers.join(", "));
    Ok(())
}

/// Kills `up` while its machines start, and checks that `down` leaves nothing behind.
fn check_down_after_killed_up(progress: &Progress) -> Result<()> {
    // Clean up after any earlier run that was interrupted during this check.
    Sandbox::down(KILLED_SANDBOX, progress)?;
    let rules_before = packet_filter_rules();
    let mut up = spawn_up()?;
    let startup_result = wait_for("`up` to start its machines", MACHINE_START_TIMEOUT, || {
        let machines =
            Sandbox::leftovers(KILLED_SANDBOX)?.iter().filter(|trace| trace.starts_with("process")).count();
        ensure!(machines >= MACHINE_COUNT, "only {machines} machines are running");
        Ok(())
    });
    let has_finished = up.try_wait()?.is_some();
    up.kill()?;
    up.wait()?;
    let teardown = check_down(KILLED_SANDBOX, progress);
    startup_result?;
    ensure!(!has_finished, "`up` finished before it could be killed");
    teardown?;
    ensure!(packet_filter_rules() == rules_before, "`down` left iptables rules on the host");
    Ok(())
}

/// Starts `sandbox up` as a child process.
fn spawn_up() -> Result<Child> {
    let mut command = Command::new(std::env::current_exe()?.with_file_name("sandbox"));
    command.args(["--name", KILLED_SANDBOX, "up", "--workers", "1"]);
    Ok(command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?)
}

/// Returns the host's iptables rules without counters, or an empty list if they cannot be read.
fn packet_filter_rules() -> Vec<String> {
    let text = sandbox::command::run_for_stdout(&mut Command::new("iptables-save"), IPTABLES_TIMEOUT)
        .unwrap_or_default();
    let is_rule = |line: &&str| line.starts_with("-A") || line.starts_with(':');
    let without_counters = |line: &str| line.split(" [").next().unwrap_or(line).to_owned();
    text.lines().filter(is_rule).map(without_counters).collect()
}
