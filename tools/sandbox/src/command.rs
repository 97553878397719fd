//! Runs other programs with a time-out, after which they are killed. Errors contain the end of
//! their output.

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

/// How long to read the output after the end of a program. Another process may keep the pipe open.
const LEFT_BEHIND: Duration = Duration::from_secs(5);
/// How many of the last lines of the output an error contains.
const TAIL: usize = 15;

/// Returns a command for the cargo that runs this program, in the root of the repository.
pub fn cargo_command<A: AsRef<OsStr>>(arguments: impl IntoIterator<Item = A>) -> Command {
    let mut command = start::cargo();
    command.args(arguments);
    command
}

/// Runs a program to its end and returns its standard output.
///
/// # Errors
/// If the program cannot be started, fails, or takes longer than `limit`, after which it is killed.
/// The error contains the command line and the end of the output.
pub fn run_for_stdout(command: &mut Command, limit: Duration) -> Result<String> {
    let output = run_for_output(command, limit, None)?;
    stdout_of_success(command, &output)
}

/// As [`run_for_stdout`], and updates `step` every second.
///
/// # Errors
/// As [`run_for_stdout`].
pub fn run_shown(command: &mut Command, limit: Duration, step: &Step) -> Result<String> {
    let output = run_for_output(command, limit, Some(step))?;
    stdout_of_success(command, &output)
}

/// Returns whether a program succeeds within `limit`. Its output is discarded.
pub fn succeeds_within(command: &mut Command, limit: Duration) -> bool {
    run_for_output(command, limit, None).is_ok_and(|output| output.status.success())
}

/// Runs a program and returns its output, whatever its exit status.
///
/// # Errors
/// If the program cannot be started, or takes longer than `limit`.
pub fn run_for_output(command: &mut Command, limit: Duration, step: Option<&Step>) -> Result<Output> {
    let line = command_line(command);
    let begun = Instant::now();
    let mut child = command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .with_context(|| format!("cannot run `{line}`"))?;
    let pid = Pid::from_raw(i32::try_from(child.id())?);
    let (stdout, stderr) = (Stream::of(child.stdout.take()), Stream::of(child.stderr.take()));
    let (sender, receiver) = channel();
    std::thread::spawn(move || {
        // The receiver is gone only after the time-out. The result is not needed then.
        let _ = sender.send(child.wait());
    });
    loop {
        let left = limit.saturating_sub(begun.elapsed());
        match receiver.recv_timeout(left.min(Duration::from_secs(1))) {
            Ok(status) => {
                let status = status.with_context(|| format!("cannot wait for `{line}`"))?;
                return Ok(Output { status, stdout: stdout.end(), stderr: stderr.end() });
            }
            Err(RecvTimeoutError::Disconnected) => bail!("lost the process of `{line}`"),
            Err(RecvTimeoutError::Timeout) if begun.elapsed() >= limit => {
                // The process may have just ended. Then there is nothing to kill.
                let _ = kill(pid, Signal::SIGKILL);
                bail!("`{line}` timed out after {} s and was killed", limit.as_secs());
            }
            Err(RecvTimeoutError::Timeout) => {
                if let Some(step) = step {
                    step.note(format_args!("running {}", program(command)));
                }
            }
        }
    }
}

/// Collects the output of a program. Another process that the program has started may keep the pipe
/// open forever.
struct Stream {
    text: Arc<Mutex<Vec<u8>>>,
    over: Receiver<()>,
}

impl Stream {
    fn of(source: Option<impl Read + Send + 'static>) -> Self {
        let text = Arc::new(Mutex::new(Vec::new()));
        let (sender, over) = channel();
        let all = Arc::clone(&text);
        std::thread::spawn(move || {
            let mut buffer = vec![0; 1 << 16];
            let mut source = source;
            while let Some(Ok(count @ 1..)) = source.as_mut().map(|source| source.read(&mut buffer)) {
                let read = buffer.get(..count).unwrap_or_default();
                all.lock().unwrap_or_else(PoisonError::into_inner).extend_from_slice(read);
            }
            drop(sender);
        });
        Self { text, over }
    }

    /// Returns the whole output after the program has ended.
    fn end(self) -> Vec<u8> {
        // Dropping the sender signals the end of the output. A time-out is handled in the same way.
        let _ = self.over.recv_timeout(LEFT_BEHIND);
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
        for line in last_lines(&String::from_utf8_lossy(stream), TAIL) {
            let _ = write!(message, "\n  | {line}");
        }
    }
    bail!(message)
}

/// Returns the last `count` lines of a text.
pub fn last_lines(text: &str, count: usize) -> Vec<&str> {
    let lines: Vec<&str> = text.lines().collect();
    lines.into_iter().rev().take(count).rev().collect()
}

/// Returns the command line as a user would type it.
pub fn command_line(command: &Command) -> String {
    let mut line = command.get_program().to_string_lossy().into_owned();
    for word in command.get_args() {
        let word = word.to_string_lossy();
        let plain =
            !word.is_empty() && !word.contains(|c: char| c.is_whitespace() || "'\"$*(){};&|<>".contains(c));
        let quoted = format!("'{}'", word.replace('\'', r"'\''"));
        line.push(' ');
        line.push_str(if plain { &word } else { &quoted });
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
    fn a_program_that_hangs_is_killed_and_named() {
        let begun = Instant::now();
        let error = run_for_stdout(Command::new("sleep").arg("60"), Duration::from_millis(100)).unwrap_err();
        assert!(begun.elapsed() < Duration::from_secs(30));
        assert!(error.to_string().starts_with("`sleep 60` timed out"), "{error}");
    }

    #[test]
    fn a_process_that_is_left_behind_keeps_nothing_waiting() {
        let begun = Instant::now();
        let text =
            run_for_stdout(Command::new("sh").args(["-c", "sleep 60 & echo said"]), Duration::from_secs(50))
                .unwrap();
        assert_eq!(text, "said\n");
        assert!(begun.elapsed() < Duration::from_secs(30));
    }

    #[test]
    fn a_failure_shows_the_last_words() {
        let error =
            run_for_stdout(Command::new("sh").args(["-c", "echo why >&2; exit 3"]), Duration::from_secs(10));
        let text = error.unwrap_err().to_string();
        assert_eq!(text, "`sh -c 'echo why >&2; exit 3'` failed (exit status: 3)\n  | why");
    }

    #[test]
    fn tail_keeps_the_order() {
        assert_eq!(last_lines("a\nb\nc\n", 2), ["b", "c"]);
        assert_eq!(last_lines("", 2), Vec::<&str>::new());
    }
}
