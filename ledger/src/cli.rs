//! The `ledger` CLI: runs a write checker until it is stopped, prints the report and sets the exit
//! code.

use std::fmt::Write as _;
use std::io::{IsTerminal as _, Write as _};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result};
use clap::Parser;
use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt as _};
use jiff::SignedDuration;
use tokio::io::{AsyncBufReadExt as _, BufReader, Lines, Stdin};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::{Instant, interval, sleep_until};

use crate::resp::Credentials;
use crate::{LaneKind, Limits, Options, WriteChecker, WriteCheckerHandle, WriteReport};

/// The exit code of a run that exceeds a limit. Exit code 1 means that the write checker could not
/// run.
const EXIT_LIMIT_EXCEEDED: u8 = 3;
/// One year, which stands in for "until stopped" when `--duration` is not set.
const ENDLESS: Duration = Duration::from_hours(24 * 365);

/// Writes to every part of a Valkey cluster and reports lost acknowledged writes, the longest gap,
/// and errors by kind.
///
/// It increments counters under its own keys (valkey-ledger:…), reads them back at the end and
/// removes them. It stops after --duration, on Ctrl-C or SIGTERM, or on a `stop` line with --stdin.
/// Exit code: 0 within the limits, 3 if a limit is exceeded, 1 if it could not run.
#[derive(Debug, Parser)]
#[command(name = "ledger", version)]
pub struct Cli {
    /// Comma-separated seed nodes, as host:port. Hostnames are resolved.
    #[arg(long, required = true, value_delimiter = ',')]
    seeds: Vec<String>,
    /// The ACL user. Default: the default user.
    #[arg(long, env = "LEDGER_USER")]
    user: Option<String>,
    /// The password. Set it in the environment rather than on the command line.
    #[arg(long, env = "LEDGER_PASSWORD", hide_env_values = true)]
    password: Option<String>,
    /// How long to write, e.g. 90s or 10m. Default: until stopped.
    #[arg(long, value_parser = duration)]
    duration: Option<Duration>,
    /// Writes per second on each lane. 250 gives gaps a resolution of 4 ms.
    #[arg(long, default_value_t = 250.0)]
    rate: f64,
    /// The number of plain lanes (writers), spread evenly over all slots. The limits apply to them.
    #[arg(long, default_value_t = 12)]
    lanes: u16,
    /// The number of lanes that use a client library (redis-rs). They are reported; only their lost
    /// writes count towards the limits.
    #[arg(long, default_value_t = 0)]
    client_lanes: u16,
    /// How many replicas must confirm a plain lane's write before it counts as acknowledged (WAIT).
    /// With 0, the primary's reply is enough.
    #[arg(long, default_value_t = 0)]
    copies: u16,
    /// The connection and command timeout for plain lanes, in milliseconds.
    #[arg(long, default_value_t = 250)]
    timeout_ms: u64,
    /// Do not list gaps shorter than this, in milliseconds.
    #[arg(long, default_value_t = 10)]
    gap_floor_ms: u64,
    /// Fail if a gap is longer than this, in milliseconds.
    #[arg(long)]
    max_gap_ms: Option<u64>,
    /// Fail if more acknowledged writes than this are lost.
    #[arg(long, default_value_t = 0)]
    max_lost: u64,
    /// Fail if there are more errors than this. Redirects do not count.
    #[arg(long)]
    max_errors: Option<u64>,
    /// Write the report as JSON to this file. With `-` it goes to standard output, and the summary
    /// to standard error.
    #[arg(long)]
    json: Option<PathBuf>,
    /// Leave the counters in the cluster.
    #[arg(long)]
    keep_keys: bool,
    /// Read commands from standard input, one per line: `mark NAME`, `stop` and `flowing NAME`. The
    /// last one is answered with the same words as soon as every plain lane has had another write
    /// acknowledged.
    #[arg(long)]
    stdin: bool,
}

fn duration(text: &str) -> Result<Duration, String> {
    let hint = |_| format!("{text:?} is not a duration: use e.g. 90s, 10m or 1h30m");
    let parsed: SignedDuration = text.parse().map_err(hint)?;
    Duration::try_from(parsed).map_err(|_| format!("{text:?} is a negative duration"))
}

impl Cli {
    /// Runs the write checker to completion and returns the exit code.
    ///
    /// # Errors
    /// If the write checker could not run or its report could not be written.
    pub async fn run(self) -> Result<ExitCode> {
        let handle = WriteChecker::start(self.options()).await?;
        self.wait_for_end(&handle).await?;
        let report = handle.stop().await?;
        self.print(&report)?;
        let violations = report.limit_violations(&self.limits());
        for message in &violations {
            eprintln!("limit exceeded: {message}");
        }
        Ok(if violations.is_empty() { ExitCode::SUCCESS } else { ExitCode::from(EXIT_LIMIT_EXCEEDED) })
    }

    fn options(&self) -> Options {
        let mut options = Options::new(self.seeds.clone());
        options.access.credentials = Credentials { user: self.user.clone(), password: self.password.clone() };
        options.lanes = self.lanes;
        options.client_lanes = self.client_lanes;
        options.copies = self.copies;
        options.rate = self.rate;
        options.timeout = Duration::from_millis(self.timeout_ms);
        options.min_gap = Duration::from_millis(self.gap_floor_ms);
        options.keep_keys = self.keep_keys;
        options
    }

    fn limits(&self) -> Limits {
        Limits {
            max_gap: self.max_gap_ms.map(Duration::from_millis),
            max_lost: Some(self.max_lost),
            max_errors: self.max_errors,
        }
    }

    /// Shows progress and handles `--stdin` commands until the duration ends, or a signal or `stop`
    /// arrives.
    async fn wait_for_end(&self, handle: &WriteCheckerHandle) -> Result<()> {
        let deadline = Instant::now() + self.duration.unwrap_or(ENDLESS);
        let mut signals = [signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?];
        let mut commands = self.stdin.then(|| BufReader::new(tokio::io::stdin()).lines());
        let mut status_tick = interval(Duration::from_secs(1));
        let mut has_started = false;
        // Pending `flowing NAME` commands. Each waits for a new acknowledged write on every plain lane.
        let mut ack_waits: FuturesUnordered<BoxFuture<'_, (String, Result<()>)>> = FuturesUnordered::new();
        eprintln!("writing on {} plain and {} client lanes", self.lanes, self.client_lanes);
        loop {
            tokio::select! {
                () = sleep_until(deadline) => break,
                () = any_signal(&mut signals) => break,
                _ = status_tick.tick() => print_status(handle),
                flowing = handle.wait_for_acks_within(ENDLESS), if !has_started => {
                    flowing?;
                    has_started = true;
                    eprintln!("flowing: every plain lane has writes acknowledged");
                }
                Some((name, result)) = ack_waits.next() => answer_flowing_command(&name, result),
                line = next_line(&mut commands) => match line.as_deref().map(str::trim) {
                    None => commands = None,
                    Some("stop") => break,
                    Some(line) => match line.split_once(' ') {
                        Some(("flowing", name)) => {
                            let name = name.trim().to_owned();
                            ack_waits.push(Box::pin(async move { (name, handle.wait_for_acks().await) }));
                        }
                        _ => run_command(handle, line),
                    },
                }
            }
        }
        Ok(())
    }

    fn print(&self, report: &WriteReport) -> Result<()> {
        let summary = report.summary();
        match &self.json {
            Some(path) if path.as_os_str() == "-" => {
                eprint!("{summary}");
                println!("{}", serde_json::to_string(report)?);
            }
            Some(path) => {
                print!("{summary}");
                let text = serde_json::to_string_pretty(report)?;
                std::fs::write(path, text)
                    .with_context(|| format!("cannot write the report to {}", path.display()))?;
            }
            None => print!("{summary}"),
        }
        Ok(())
    }
}

async fn any_signal(signals: &mut [Signal; 2]) {
    let [interrupt, terminate] = signals;
    tokio::select! {
        _ = interrupt.recv() => {}
        _ = terminate.recv() => {}
    }
}

/// Returns the next line of standard input. Never completes if `--stdin` is off or the input is closed.
async fn next_line(commands: &mut Option<Lines<BufReader<Stdin>>>) -> Option<String> {
    match commands {
        Some(lines) => lines.next_line().await.ok().flatten(),
        None => std::future::pending().await,
    }
}

/// Handles `mark NAME`, which adds a named timestamp to the report. Prints a hint for unknown commands.
fn run_command(handle: &WriteCheckerHandle, line: &str) {
    match line.split_once(' ') {
        Some(("mark", name)) if !name.trim().is_empty() => {
            handle.mark(name.trim());
            eprintln!("marked {}", name.trim());
        }
        _ if line.is_empty() => {}
        _ => eprintln!("unknown command {line:?}: use `mark NAME`, `flowing NAME` or `stop`"),
    }
}

/// Answers the `flowing NAME` command, which waits for a new acknowledged write on every plain lane. A
/// multi-line error is joined into one line.
fn answer_flowing_command(name: &str, result: Result<()>) {
    match result {
        Ok(()) => eprintln!("flowing {name}"),
        Err(error) => eprintln!("not flowing {name}: {}", format!("{error:#}").replace('\n', " ")),
    }
}

/// Updates the status line in place, if stderr is a terminal.
fn print_status(handle: &WriteCheckerHandle) {
    if !std::io::stderr().is_terminal() {
        return;
    }
    let (plain, seconds) = (handle.counters(LaneKind::Plain), handle.elapsed().as_secs());
    let gap = plain.longest_gap.as_millis();
    let mut line =
        format!("{seconds} s: {} acknowledged, longest gap {gap} ms, {} errors", plain.acked, plain.failures);
    if plain.regressed > 0 {
        // Writing to a string cannot fail.
        let _ = write!(line, ", {} lanes have lost writes", plain.regressed);
    }
    eprint!("\r\x1b[K{line}");
    // The status line is best effort.
    let _ = std::io::stderr().flush();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_human_readable_durations() {
        assert_eq!(duration("90s"), Ok(Duration::from_secs(90)));
        assert_eq!(duration("1h30m"), Ok(Duration::from_mins(90)));
        assert!(duration("90").unwrap_err().contains("90s"));
        assert!(duration("-1s").unwrap_err().contains("negative"));
    }

    #[test]
    fn parses_seeds_and_limits() {
        let cli = Cli::try_parse_from(["ledger", "--seeds", "a:1,b:2", "--max-gap-ms", "500"]).unwrap();
        assert_eq!(cli.options().seeds, ["a:1", "b:2"]);
        let limits = cli.limits();
        assert_eq!((limits.max_lost, limits.max_gap), (Some(0), Some(Duration::from_millis(500))));
        assert!(Cli::try_parse_from(["ledger"]).is_err());
    }
}
