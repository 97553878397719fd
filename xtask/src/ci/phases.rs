//! Records the duration and the test results of each phase of a run.

use std::time::{Duration, Instant};

use anyhow::Result;
use e2e::scenarios::Count;
use sandbox::progress::Progress;

/// What took less is not in the table of times.
const WORTH_A_LINE: Duration = Duration::from_secs(3);

/// What was run so far.
pub(crate) struct Phases {
    progress: Progress,
    count: Count,
    times: Vec<(String, Duration)>,
}

impl Phases {
    /// None yet.
    pub(crate) fn new(progress: &Progress) -> Self {
        Self { progress: progress.clone(), count: Count::default(), times: Vec::new() }
    }

    /// Runs one; an error is a failure of it.
    pub(crate) fn run(&mut self, name: &str, phase: impl FnOnce() -> Result<Count>) {
        let began = Instant::now();
        let count = phase().unwrap_or_else(|error| Count::failed(format!("{name}: {error:#}")));
        self.add(name, began.elapsed(), count);
    }

    /// Notes one that was run. The times of one name add up.
    pub(crate) fn add(&mut self, name: &str, took: Duration, count: Count) {
        self.count(count);
        match self.times.iter_mut().find(|(known, _)| known == name) {
            Some((_, time)) => *time += took,
            None => self.times.push((name.to_owned(), took)),
        }
    }

    /// Notes what took no time of its own.
    pub(crate) fn count(&mut self, count: Count) {
        self.count.add(count);
    }

    /// Prints the table, the slowest last: next to the outcome, where people look first.
    pub(crate) fn print_times(mut self) -> Count {
        self.times.sort_by_key(|(_, took)| *took);
        for (name, took) in self.times.iter().filter(|(_, took)| *took >= WORTH_A_LINE) {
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
    fn times_of_one_name_add_up() {
        let mut phases = Phases::new(&Progress::hidden());
        phases.add("a", Duration::from_secs(1), Count::passed());
        phases.add("a", Duration::from_secs(2), Count::passed());
        phases.run("b", || anyhow::bail!("broken"));
        assert_eq!(phases.times[0], ("a".to_owned(), Duration::from_secs(3)));
        let count = phases.print_times();
        assert_eq!((count.passed, count.failures), (2, vec!["b: broken".to_owned()]));
    }
}
