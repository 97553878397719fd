//! Runs external commands and kills them on timeout. Errors include the tail of their output.

use std::ffi::OsStr;
use std::fmt::Write as _;
use std::io::Read;
use std::process::{Command, Output, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::progress::Step;

/// How long to keep reading output after a command exits. A background child may hold the pipe open.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
/// Number of output lines included in an error.
const TAIL_LINES: usize = 15;

/// Returns a `cargo` command that runs in the repository root, using the cargo that launched this
/// process.
pub fn cargo_command<A: AsRef<OsStr>>(arguments: impl IntoIterator<Item = A>) -> Command {
    let mut command = start::cargo();
    command.args(arguments);
    command
}

/// Runs a command to completion and returns its stdout.
///
/// # Errors
/// If the command cannot be started, fails, or exceeds `timeout`, in which case it is killed. The error
/// includes the command line and the tail of the output.
pub fn run_for_stdout(command: &mut Command, timeout: Duration) -> Result<String> {
    let output = run_for_output(command, timeout, None)?;
    stdout_of_success(command, &output)
}

/// Like [`run_for_stdout`], but also updates the progress display of `step` every second.
///
/// # Errors
/// See [`run_for_stdout`].
pub fn run_with_progress(command: &mut Command, timeout: Duration, step: &Step) -> Result<String> {
    let output = run_for_output(command, timeout, Some(step))?;
    stdout_of_success(command, &output)
}

/// Returns whether a program succeeds within `timeout`. Its output is discarded.
pub fn succeeds_within(command: &mut Command, timeout: Duration) -> bool {
    run_for_output(command, timeout, None).is_ok_and(|output| output.status.success())
}

/// Runs a program and returns its output, whatever its exit status.
///
/// # Errors
/// If the program cannot be started, or takes longer than `timeout`.
pub fn run_for_output(command: &mut Command, timeout: Duration, step: Option<&Step>) -> Result<Output> {
    let line = command_line(command);
    let started_at = Instant::now();
    let mut child = command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .with_context(|| format!("cannot run `{line}`"))?;
    let pid = Pid::from_raw(i32::try_from(child.id())?);
    let (stdout, stderr) =
        (OutputCollector::new(child.stdout.take()), OutputCollector::new(child.stderr.take()));
    let (sender, receiver) = channel();
    std::thread::spawn(move || {
        // The receiver is only dropped after a timeout, when the result is no longer needed.
        let _ = sender.send(child.wait());
    });
    loop {
        let remaining = timeout.saturating_sub(started_at.elapsed());
        match receiver.recv_timeout(remaining.min(Duration::from_secs(1))) {
            Ok(status) => {
                let status = status.with_context(|| format!("cannot wait for `{line}`"))?;
                return Ok(Output { status, stdout: stdout.into_bytes(), stderr: stderr.into_bytes() });
            }
            Err(RecvTimeoutError::Disconnected) => bail!("cannot get the exit status of `{line}`"),
            Err(RecvTimeoutError::Timeout) if started_at.elapsed() >= timeout => {
                // Ignore the error: the process may have just exited.
                let _ = kill(pid, Signal::SIGKILL);
                bail!("`{line}` timed out after {} s and was killed", timeout.as_secs());
            }
            Err(RecvTimeoutError::Timeout) => {
                if let Some(step) = step {
                    step.note(format_args!("running {}", program(command)));
                }
            }
        }
    }
}

/// Collects a command's output on a background thread, because a child of the command may hold the pipe
/// open forever.
struct OutputCollector {
    text: Arc<Mutex<Vec<u8>>>,
    /// Disconnects when the thread has finished reading. Nothing is ever sent.
    finished: Receiver<()>,
}

impl OutputCollector {
    fn new(source: Option<impl Read + Send + 'static>) -> Self {
        let text = Arc::new(Mutex::new(Vec::new()));
        let (sender, finished) = channel();
        let collected = Arc::clone(&text);
        std::thread::spawn(move || {
            let mut buffer = vec![0; 1 << 16];
            let mut source = source;
            while let Some(Ok(count @ 1..)) = source.as_mut().map(|source| source.read(&mut buffer)) {
                let read = buffer.get(..count).unwrap_or_default();
                collected.lock().unwrap_or_else(PoisonError::into_inner).extend_from_slice(read);
            }
            drop(sender);
        });
        Self { text, finished }
    }

    /// Returns the collected output. Call this after the command has exited.
    fn into_bytes(self) -> Vec<u8> {
        // Wait until the reader drops the sender at EOF, or until the timeout.
        let _ = self.finished.recv_timeout(DRAIN_TIMEOUT);
        std::mem::take(&mut *self.text.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

/// Returns the standard output of a program that succeeded.
///
/// # Errors
/// If the exit status is not success.
pub fn stdout_of_success(command: &Command, output: &Output) -> Result<String> {
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let mut message = format!("`{}` failed ({})", command_line(command), output.status);
    for stream in [&output.stdout, &output.stderr] {
        for line in last_lines(&String::from_utf8_lossy(stream), TAIL_LINES) {
            let _ = write!(message, "\n  | {line}");
        }
    }
    bail!(message)
}

/// Returns the last `count` lines of `text`.
pub fn last_lines(text: &str, count: usize) -> Vec<&str> {
    let lines: Vec<&str> = text.lines().collect();
    lines.into_iter().rev().take(count).rev().collect()
}

/// Returns the command line as a user would type it.
pub fn command_line(command: &Command) -> String {
    let mut line = command.get_program().to_string_lossy().into_owned();
    for arg in command.get_args() {
        let arg = arg.to_string_lossy();
        let needs_no_quotes =
            !arg.is_empty() && !arg.contains(|c: char| c.is_whitespace() || "'\"$*(){};&|<>".contains(c));
        let quoted = format!("'{}'", arg.replace('\'', r"'\''"));
        line.push(' ');
        line.push_str(if needs_no_quotes { &arg } else { &quoted });
    }
    line
}

fn program(command: &Command) -> String {
    let path = std::path::Path::new(command.get_program());
    path.file_name().unwrap_or(command.get_program()).to_string_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kills_command_on_timeout() {
        let started_at = Instant::now();
        let error = run_for_stdout(Command::new("sleep").arg("60"), Duration::from_millis(100)).unwrap_err();
        assert!(started_at.elapsed() < Duration::from_secs(30));
        assert!(error.to_string().starts_with("`sleep 60` timed out"), "{error}");
    }

    #[test]
    fn background_child_does_not_block() {
        let started_at = Instant::now();
        let text =
            run_for_stdout(Command::new("sh").args(["-c", "sleep 60 & echo said"]), Duration::from_secs(50))
                .unwrap();
        assert_eq!(text, "said\n");
        assert!(started_at.elapsed() < Duration::from_secs(30));
    }

    #[test]
    fn error_includes_output_tail() {
        let error =
            run_for_stdout(Command::new("sh").args(["-c", "echo why >&2; exit 3"]), Duration::from_secs(10));
        let text = error.unwrap_err().to_string();
        assert_eq!(text, "`sh -c 'echo why >&2; exit 3'` failed (exit status: 3)\n  | why");
    }

    #[test]
    fn tail_preserves_order() {
        assert_eq!(last_lines("a\nb\nc\n", 2), ["b", "c"]);
        assert_eq!(last_lines("", 2), Vec::<&str>::new());
    }
}
