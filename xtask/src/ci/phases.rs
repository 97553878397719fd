//! The phases of a run: how long each took, and whether that is within its budget.

use std::hint::black_box;
use std::time::{Duration, Instant};

use anyhow::Result;
use e2e::scenarios::Count;
use sandbox::progress::Progress;

/// The budgets of the phases, which follow each other and share about 45 minutes. They are seconds
/// on two cores of which each takes [`REFERENCE`] for the measured work. A phase that takes half as
/// much again gets a warning.
const BUDGETS: [(&str, u64); 8] = [
    ("programs compiled", 350),
    ("formatting", 10),
    ("the CRD on every Kubernetes", 10),
    ("tests compiled", 150),
    ("tests", 450),
    ("sandbox", 70),
    ("scenarios and the checks beside them", 1700),
    ("the end of the sandbox", 20),
];
/// The budgets of parts of these phases, and of what only a new machine needs.
const FURTHER_BUDGETS: [(&str, u64); 9] = [
    ("tools that the cache lacks", 1200),
    ("all scenarios", 1660),
    ("removal of what scenarios made", 180),
    ("scenario delete", 180),
    ("scenario worker_failure", 300),
    ("scenario process_crash", 150),
    ("scenario valkey_upgrade", 150),
    ("scenario encryption", 150),
    ("scenario memory_pressure", 240),
];
/// What every other scenario may take, in seconds.
const OTHERS: u64 = 120;
/// What took less is not in the table of times.
const WORTH_A_LINE: Duration = Duration::from_secs(3);
/// How long the measured work takes on the machine that the budgets are made for.
const REFERENCE: Duration = Duration::from_millis(100);
/// Measurements; the least counts, as neighbours on the machine only add.
const TRIES: usize = 5;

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

    /// The same for a run of everything, with a warning for each phase far above its budget.
    pub(crate) fn print_times_and_warnings(self) -> Count {
        let slower = slowdown_factor(least_work_time());
        for (name, took) in &self.times {
            if let Some(why) = budget_warning(name, *took, slower) {
                self.progress.line(format_args!("warning: {why}"));
            }
        }
        self.print_times()
    }
}

/// The warning about a phase that took too long.
fn budget_warning(name: &str, took: Duration, slower: f64) -> Option<String> {
    let known = BUDGETS.iter().chain(&FURTHER_BUDGETS).find(|(phase, _)| *phase == name);
    let budget = Duration::from_secs(known.map_or(OTHERS, |(_, seconds)| *seconds)).mul_f64(slower);
    (took > budget.mul_f64(1.5)).then(|| {
        format!(
            "{name} took {:.0} s, more than one and a half times its budget of {:.0} s: make it quicker, or \
             change BUDGETS in {}",
            took.as_secs_f64(),
            budget.as_secs_f64(),
            file!()
        )
    })
}

/// How many times as long everything takes as on the machine that the budgets are made for; a
/// quicker one is not asked for more.
fn slowdown_factor(work: Duration) -> f64 {
    (work.as_secs_f64() / REFERENCE.as_secs_f64()).max(1.0)
}

/// The least time of some arithmetic that depends on the CPU alone.
fn least_work_time() -> Duration {
    let once = || {
        let began = Instant::now();
        let mut value = 1_u64;
        for _ in 0..10_000_000 {
            value = black_box(value.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1) ^ (value >> 33));
        }
        began.elapsed()
    };
    (0..TRIES).map(|_| once()).min().unwrap_or(REFERENCE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_phase_gets_a_warning_half_above_its_budget() {
        let seconds = Duration::from_secs;
        assert_eq!(budget_warning("scenario create", seconds(179), 1.0), None);
        let why = budget_warning("scenario create", seconds(181), 1.0).unwrap();
        assert!(
            why.starts_with("scenario create took 181 s, more than one and a half times its budget of 120 s")
        );
        assert_eq!(
            budget_warning("scenario create", seconds(181), 2.0),
            None,
            "on a machine that is half as fast"
        );
    }

    #[test]
    fn a_slow_phase_does_not_fail_the_run() {
        let mut phases = Phases::new(&Progress::hidden());
        phases.add("formatting", Duration::from_hours(10), Count::passed());
        assert_eq!(phases.print_times_and_warnings(), Count::passed());
    }

    #[test]
    fn a_quicker_machine_is_not_asked_for_more() {
        assert!((slowdown_factor(REFERENCE / 2) - 1.0).abs() < 1e-9);
        assert!((slowdown_factor(REFERENCE * 3) - 3.0).abs() < 1e-9);
        assert!(least_work_time() > Duration::ZERO);
    }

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
