//! Tests the write checker binary: its exit codes, its JSON report, and the ways to stop it.
//!
//! A *lane* is one of its sequential writers. A report's `judged` field has the totals that its limits apply to.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "tests fail by panicking"
)]

mod common;

use std::process::{Output, Stdio};
use std::time::Duration;

use common::{THREE_SHARDS, formed_cluster, run_alone};
use ledger::WriteReport;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::process::{Child, Command};
use tokio::time::timeout;

fn program(arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ledger"));
    command.args(arguments).kill_on_drop(true);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

async fn output(child: Child) -> Output {
    timeout(Duration::from_secs(30), child.wait_with_output())
        .await
        .expect("the write checker should exit within 30 s")
        .unwrap()
}

fn report(output: &Output) -> WriteReport {
    let errors = String::from_utf8_lossy(&output.stderr);
    serde_json::from_slice(&output.stdout).unwrap_or_else(|why| panic!("{why}: {errors}"))
}

/// Reads standard error until a line begins with `prefix`.
async fn wait_for_stderr(child: &mut Child, prefix: &'static str) {
    let mut lines = BufReader::new(child.stderr.take().unwrap()).lines();
    let find_line = async {
        while let Some(line) = lines.next_line().await.unwrap() {
            if line.starts_with(prefix) {
                return;
            }
        }
        panic!("the write checker exited before printing {prefix:?}");
    };
    timeout(Duration::from_secs(30), find_line)
        .await
        .expect("the write checker should print the line within 30 s");
    // Drain the rest of the output, so that the program does not block.
    tokio::spawn(async move { while let Ok(Some(_)) = lines.next_line().await {} });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stops_on_duration_signal_or_command() {
    let _alone = run_alone().await;
    let processes = formed_cluster(THREE_SHARDS).await;
    let seeds = format!("127.0.0.1:1,{}", processes.addr(3));
    let base_args = ["--seeds", &seeds, "--json", "-", "--lanes", "6"];

    let timed =
        program(&[&base_args[..], &["--duration", "1s", "--client-lanes", "1"]].concat()).spawn().unwrap();
    let timed = output(timed).await;
    assert_eq!(timed.status.code(), Some(0), "{}", String::from_utf8_lossy(&timed.stderr));
    let timed_report = report(&timed);
    assert_eq!((timed_report.lanes.len(), timed_report.lost()), (7, 0));
    assert!(
        timed_report.judged.acked > 0 && (1000.0..3000.0).contains(&timed_report.duration_ms),
        "{}",
        timed_report.summary()
    );

    // The program prints "flowing" once its writes are being acknowledged.
    let mut by_signal = program(&base_args).spawn().unwrap();
    wait_for_stderr(&mut by_signal, "flowing: ").await;
    let pid = Pid::from_raw(i32::try_from(by_signal.id().unwrap()).unwrap());
    kill(pid, Signal::SIGTERM).unwrap();
    assert_eq!(output(by_signal).await.status.code(), Some(0));

    let strict_args = [&base_args[..], &["--stdin", "--max-gap-ms", "0", "--gap-floor-ms", "0"]].concat();
    let mut by_command = program(&strict_args).spawn().unwrap();
    by_command.stdin.as_mut().unwrap().write_all(b"flowing at last\n").await.unwrap();
    wait_for_stderr(&mut by_command, "flowing at last").await;
    by_command.stdin.as_mut().unwrap().write_all(b"mark here\nstop\n").await.unwrap();
    let by_command = output(by_command).await;
    assert_eq!(by_command.status.code(), Some(3), "any gap should exceed a limit of zero");
    assert!(report(&by_command).mark_ms("here").is_some());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unreachable_seed_exits_with_error() {
    let _alone = run_alone().await;
    let output = output(program(&["--seeds", "127.0.0.1:1"]).spawn().unwrap()).await;
    let stderr_output = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{stderr_output}");
    assert!(
        stderr_output.contains("no seed returned a slot map") && stderr_output.contains("connection refused"),
        "{stderr_output}"
    );
}
