//! Records the duration and the test results of each phase of a run.

use std::time::{Duration, Instant};

use anyhow::Result;
use e2e::scenarios::TestTally;
use sandbox::progress::Progress;

/// Phases shorter than this are omitted from the timing table.
const MIN_REPORTED_DURATION: Duration = Duration::from_secs(3);

/// The durations and test results of the phases run so far.
pub(crate) struct Phases {
    progress: Progress,
    count: TestTally,
    times: Vec<(String, Duration)>,
}

impl Phases {
    /// Creates an empty record.
    pub(crate) fn new(progress: &Progress) -> Self {
        Self { progress: progress.clone(), count: TestTally::default(), times: Vec::new() }
    }

    /// Runs and records a phase. An error counts as one failure.
    pub(crate) fn run(&mut self, name: &str, phase: impl FnOnce() -> Result<TestTally>) {
        let began = Instant::now();
        let count = phase().unwrap_or_else(|error| TestTally::failed(format!("{name}: {error:#}")));
        self.add(name, began.elapsed(), count);
    }

    /// Records a completed phase. Durations with the same name are summed.
    pub(crate) fn add(&mut self, name: &str, took: Duration, count: TestTally) {
        self.count(count);
        match self.times.iter_mut().find(|(recorded, _)| recorded == name) {
            Some((_, time)) => *time += took,
            None => self.times.push((name.to_owned(), took)),
        }
    }

    /// Records test results without a duration.
    pub(crate) fn count(&mut self, count: TestTally) {
        self.count.add(count);
    }

    /// Prints the timing table with the slowest phase last, next to the totals, where people look
    /// first.
    pub(crate) fn print_times(mut self) -> TestTally {
        self.times.sort_by_key(|(_, took)| *took);
        for (name, took) in self.times.iter().filter(|(_, took)| *took >= MIN_REPORTED_DURATION) {
            self.progress.line(format_args!("{:6.0} s  {name}", took.as_secs_f64()));
        }
        self.progress
            .line(format_args!("{:6.0} s  the whole command", self.progress.elapsed().as_secs_f64()));
        self.count
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sums_durations_by_name() {
        let mut phases = Phases::new(&Progress::hidden());
        phases.add("a", Duration::from_secs(1), TestTally::passed());
        phases.add("a", Duration::from_secs(2), TestTally::passed());
        phases.run("b", || anyhow::bail!("broken"));
        assert_eq!(phases.times[0], ("a".to_owned(), Duration::from_secs(3)));
        let count = phases.print_times();
        assert_eq!((count.passed, count.failures), (2, vec!["b: broken".to_owned()]));
    }
}
