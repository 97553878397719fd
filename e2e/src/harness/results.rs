//! Counts passed, failed and skipped tests for a suite's summary.

use std::fmt;

/// The results of a suite.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct TestTally {
    /// The number of passed tests.
    pub passed: usize,
    /// The number of failed tests.
    pub failed: usize,
    /// The number of skipped tests.
    pub skipped: usize,
    /// The reasons for skipping, where known.
    pub why: Vec<String>,
    /// A short description of each failure.
    pub failures: Vec<String>,
}

impl TestTally {
    /// Returns the result for a single passed test.
    pub fn passed() -> Self {
        Self { passed: 1, ..Self::default() }
    }

    /// Returns the result for a single failed test, with its failure message.
    pub fn failed(what: String) -> Self {
        Self { failed: 1, failures: vec![what], ..Self::default() }
    }

    /// Returns the result for a single skipped test.
    pub fn skipped(why: String) -> Self {
        Self { skipped: 1, why: vec![why], ..Self::default() }
    }

    /// Merges in other results.
    pub fn add(&mut self, other: Self) {
        self.passed += other.passed;
        self.failed += other.failed;
        self.skipped += other.skipped;
        self.why.extend(other.why);
        self.failures.extend(other.failures);
    }

    /// Whether nothing failed.
    pub fn has_no_failures(&self) -> bool {
        self.failed == 0
    }
}

impl fmt::Display for TestTally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // List all failures before any details, so that truncated output still names them all.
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

/// The reason why a scenario cannot run in this environment. It does not count as a failure.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Skipped(pub String);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summary_includes_skip_reason() {
        let skipped = TestTally::skipped("heal: needs the sandbox".to_owned());
        assert_eq!(skipped.to_string(), "0 passed, 0 failed, 1 skipped (heal: needs the sandbox)");
    }

    #[test]
    fn lists_failures_before_details() {
        let mut count = TestTally::failed("drain: a gap\n  of 3 s".to_owned());
        count.add(TestTally::failed("lints".to_owned()));
        assert_eq!(
            count.to_string(),
            "FAILED drain: a gap\nFAILED lints\n\ndrain: a gap\n  of 3 s\n0 passed, 2 failed, 0 skipped"
        );
    }
}
