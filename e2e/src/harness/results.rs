//! Counts what passed, failed and was skipped, for the last lines of a suite.

use std::fmt;

/// The results of a suite.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Count {
    /// How many passed.
    pub passed: usize,
    /// How many failed.
    pub failed: usize,
    /// How many were not run.
    pub skipped: usize,
    /// Why some were not run, where it is known.
    pub why: Vec<String>,
    /// The failures, each in a few lines.
    pub failures: Vec<String>,
}

impl Count {
    /// Returns the count of one that passed.
    pub fn passed() -> Self {
        Self { passed: 1, ..Self::default() }
    }

    /// Returns the count of one that failed, with the text to report.
    pub fn failed(what: String) -> Self {
        Self { failed: 1, failures: vec![what], ..Self::default() }
    }

    /// Returns the count of one that was not run.
    pub fn skipped(why: String) -> Self {
        Self { skipped: 1, why: vec![why], ..Self::default() }
    }

    /// Adds another count.
    pub fn add(&mut self, other: Self) {
        self.passed += other.passed;
        self.failed += other.failed;
        self.skipped += other.skipped;
        self.why.extend(other.why);
        self.failures.extend(other.failures);
    }

    /// Whether nothing failed.
    pub fn is_good(&self) -> bool {
        self.failed == 0
    }
}

impl fmt::Display for Count {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The details come afterwards, so that an excerpt of the output names all failures.
        for headline in self.failures.iter().filter_map(|failure| failure.lines().next()) {
            writeln!(f, "FAILED {headline}")?;
        }
        for failure in self.failures.iter().filter(|failure| failure.contains('\n')) {
            writeln!(f, "\n{failure}")?;
        }
        write!(f, "{} passed, {} failed, {} skipped", self.passed, self.failed, self.skipped)?;
        if !self.why.is_empty() {
            write!(f, " ({})", self.why.join("; "))?;
        }
        Ok(())
    }
}

/// Why a scenario cannot run on this context. It is no failure.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Skipped(pub String);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_line_says_why_something_was_skipped() {
        let skipped = Count::skipped("heal: needs the sandbox".to_owned());
        assert_eq!(skipped.to_string(), "0 passed, 0 failed, 1 skipped (heal: needs the sandbox)");
    }

    #[test]
    fn all_failures_are_named_before_the_details_of_any() {
        let mut count = Count::failed("drain: a gap\n  of 3 s".to_owned());
        count.add(Count::failed("lints".to_owned()));
        assert_eq!(
            count.to_string(),
            "FAILED drain: a gap\nFAILED lints\n\ndrain: a gap\n  of 3 s\n0 passed, 2 failed, 0 skipped"
        );
    }
}
