//! Checks `up` and `down` of the sandbox itself, after all scenarios.

use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use e2e::scenarios::Count;
use sandbox::progress::Progress;
use sandbox::{Sandbox, UpOptions, wait_for};

/// Limit for an `up` of a sandbox that is already up.
const AGAIN: Duration = Duration::from_secs(15);
/// Factor for limits on a machine that may be busy.
const BUSY: u32 = 10;
/// Name of the sandbox whose `up` is killed.
const CRASHED: &str = "killed-on-its-way";
/// Limit until the two machines of that sandbox run; everything that it consists of is already
/// built.
const HALF_WAY: Duration = Duration::from_mins(2);
const MACHINES: usize = 2;
const SHORT: Duration = Duration::from_secs(10);

/// Runs all checks. The sandbox of this name is removed by them.
pub(crate) fn check_up_and_down(name: &str, progress: &Progress) -> Count {
    let mut count = Count::default();
    // The order matters: a running sandbox, its removal, and the removal of one that was never
    // complete.
    let results = [
        ("a second up", check_second_up(name, progress)),
        ("down", check_down(name, progress)),
        ("down after an up that was killed", check_down_after_killed_up(progress)),
    ];
    for (what, result) in results {
        match result {
            Ok(()) => count.add(Count::passed()),
            Err(error) => count.add(Count::failed(format!("{what}: {error:#}"))),
        }
    }
    count
}

fn check_second_up(name: &str, progress: &Progress) -> Result<()> {
    let began = Instant::now();
    Sandbox::up(name, UpOptions::default(), progress)?;
    let took = began.elapsed();
    progress.line(format_args!("a second up: {:.1} s", took.as_secs_f64()));
    ensure!(took < AGAIN * BUSY, "it took {:.0} s", took.as_secs_f64());
    Ok(())
}

fn check_down(name: &str, progress: &Progress) -> Result<()> {
    Sandbox::down(name, progress)?;
    let left = Sandbox::traces(name)?;
    ensure!(left.is_empty(), "left behind: {}", left.join(", "));
    Ok(())
}

/// Kills `up` while its machines start, and checks that `down` leaves nothing behind.
fn check_down_after_killed_up(progress: &Progress) -> Result<()> {
    // Remove what remains of a run that was itself killed here.
    Sandbox::down(CRASHED, progress)?;
    let rules = packet_filter_rules();
    let mut up = spawn_up()?;
    let half_way = wait_for("an up to be half way", HALF_WAY, || {
        let machines = Sandbox::traces(CRASHED)?.iter().filter(|trace| trace.starts_with("process")).count();
        ensure!(machines >= MACHINES, "{machines} machines run");
        Ok(())
    });
    let whole = up.try_wait()?.is_some();
    up.kill()?;
    up.wait()?;
    let ended = check_down(CRASHED, progress);
    half_way?;
    ensure!(!whole, "up had ended before it could be killed");
    ended?;
    ensure!(packet_filter_rules() == rules, "rules of the packet filter are left on the host");
    Ok(())
}

/// Starts `up` with this program.
fn spawn_up() -> Result<Child> {
    let mut command = Command::new(std::env::current_exe()?.with_file_name("sandbox"));
    command.args(["--name", CRASHED, "up", "--workers", "1"]);
    Ok(command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?)
}

/// Returns the rules of the host's packet filter without counters; empty if they cannot be read.
fn packet_filter_rules() -> Vec<String> {
    let text =
        sandbox::command::run_for_stdout(&mut Command::new("iptables-save"), SHORT).unwrap_or_default();
    let rule = |line: &&str| line.starts_with("-A") || line.starts_with(':');
    let without_counters = |line: &str| line.split(" [").next().unwrap_or(line).to_owned();
    text.lines().filter(rule).map(without_counters).collect()
}
