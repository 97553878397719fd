//! Shows the progress of long operations, as spinners on a terminal and as timestamped lines otherwise.
//!
//! Everything that takes longer than a second is a [`Step`] of a [`Progress`]. All output goes to
//! standard error.

use std::fmt::Display;
use std::io::IsTerminal;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use indicatif::{MultiProgress, ProgressBar, ProgressStyle};

/// Minimum interval between a step's progress lines when there is no terminal.
const MIN_NOTE_INTERVAL: Duration = Duration::from_secs(10);
/// The refresh interval of the spinner.
const TICK: Duration = Duration::from_millis(120);

/// The steps of one command, with the duration of each.
#[derive(Clone)]
pub struct Progress {
    inner: Arc<Inner>,
}

struct Inner {
    started: Instant,
    compile_duration: Duration,
    quiet: bool,
    /// The spinner display, or `None` if there is no terminal or output is disabled.
    terminal: Option<MultiProgress>,
    /// The name and duration of each successful step.
    done: Mutex<Vec<(String, Duration)>>,
}

impl Default for Progress {
    fn default() -> Self {
        Self::new()
    }
}

impl Progress {
    /// Creates a reporter that shows spinners if stderr is a terminal, and plain lines otherwise.
    pub fn new() -> Self {
        let terminal = std::io::stderr().is_terminal().then(MultiProgress::new);
        Self::with_output(terminal, false)
    }

    /// Creates a silent reporter, for tests and for callers that show their own progress.
    pub fn hidden() -> Self {
        Self::with_output(None, true)
    }

    fn with_output(terminal: Option<MultiProgress>, quiet: bool) -> Self {
        let inner = Inner {
            started: Instant::now(),
            compile_duration: start::compile_time(),
            quiet,
            terminal,
            done: Mutex::default(),
        };
        Self { inner: Arc::new(inner) }
    }

    /// Starts a step. If it is dropped before [`Step::done`] is called, it is shown as failed.
    pub fn step(&self, name: &str) -> Step {
        let bar = self.inner.terminal.as_ref().map(|spinners| {
            let bar = spinners.add(ProgressBar::new_spinner());
            if let Ok(style) = ProgressStyle::with_template("{spinner} {prefix} {msg:.dim} {elapsed:.dim}") {
                bar.set_style(style);
            }
            bar.set_prefix(name.to_owned());
            bar.enable_steady_tick(TICK);
            bar
        });
        let now = Instant::now();
        Step {
            progress: self.clone(),
            name: name.to_owned(),
            started: now,
            bar,
            last_note: Mutex::new(LastNote { at: now, text: String::new() }),
            has_succeeded: false,
        }
    }

    /// Prints one line, above the spinners.
    pub fn line(&self, text: impl Display) {
        match &self.inner.terminal {
            _ if self.inner.quiet => {}
            Some(spinners) => spinners.suspend(|| eprintln!("{text}")),
            None => eprintln!("[{:6.1}s] {text}", self.elapsed().as_secs_f64()),
        }
    }

    /// Returns how long `cargo sandbox` spent compiling before this process started.
    pub fn compile_time(&self) -> Duration {
        self.inner.compile_duration
    }

    /// Returns the time since the command was launched, including compile time.
    pub fn elapsed(&self) -> Duration {
        self.inner.compile_duration + self.inner.started.elapsed()
    }

    /// Returns the successful steps and their durations, in order of completion.
    pub fn finished_steps(&self) -> Vec<(String, Duration)> {
        self.inner.done.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

/// An operation that a user may have to wait for.
pub struct Step {
    progress: Progress,
    name: String,
    started: Instant,
    bar: Option<ProgressBar>,
    last_note: Mutex<LastNote>,
    has_succeeded: bool,
}

struct LastNote {
    at: Instant,
    text: String,
}

impl Step {
    /// Shows what the step is doing or waiting for. It may be called at any rate: without a
    /// terminal, at most one line is printed every ten seconds.
    pub fn note(&self, text: impl Display) {
        let text = text.to_string();
        if let Some(bar) = &self.bar {
            bar.set_message(text);
            return;
        }
        let mut last_note = self.last_note.lock().unwrap_or_else(PoisonError::into_inner);
        if last_note.at.elapsed() >= MIN_NOTE_INTERVAL {
            let seconds = self.started.elapsed().as_secs();
            self.progress.line(format_args!("{}: {text} ({seconds} s so far)", self.name));
            last_note.at = Instant::now();
        }
        last_note.text = text;
    }

    /// Ends the step successfully, with an optional detail.
    pub fn done(mut self, detail: impl Display) {
        self.has_succeeded = true;
        let took = self.started.elapsed();
        self.progress
            .inner
            .done
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .push((self.name.clone(), took));
        self.close("✓", &detail.to_string(), took);
    }

    fn close(&self, symbol: &str, detail: &str, took: Duration) {
        if let (Some(bar), Some(spinners)) = (&self.bar, &self.progress.inner.terminal) {
            bar.finish_and_clear();
            spinners.remove(bar);
        }
        let colon = if detail.is_empty() { "" } else { ": " };
        self.progress.line(format_args!(
            "{symbol} {}{colon}{detail}  {:.1} s",
            self.name,
            took.as_secs_f64()
        ));
    }
}

impl Drop for Step {
    fn drop(&mut self) {
        if !self.has_succeeded {
            let last = self.last_note.lock().unwrap_or_else(PoisonError::into_inner).text.clone();
            self.close("✗", &last, self.started.elapsed());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_successful_steps_in_completion_order() {
        let progress = Progress::hidden();
        let first = progress.step("first");
        let second = progress.step("second");
        second.done("");
        drop(progress.step("broken"));
        first.done("with detail");
        let names: Vec<_> = progress.finished_steps().into_iter().map(|(name, _)| name).collect();
        assert_eq!(names, ["second", "first"]);
    }
}
