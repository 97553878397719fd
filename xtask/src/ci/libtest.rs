//! Parses the output of `cargo test`.

use e2e::scenarios::TestTally;

/// Number of lines per failure to repeat in the final summary.
const SUMMARY_LINES: usize = 8;

/// Totals libtest's `test result:` lines and collects each failed test's panic message.
pub(crate) fn count_results(text: &str) -> TestTally {
    let mut sum = TestTally { failures: panic_reports(text), ..TestTally::default() };
    for line in text.lines().filter(|line| line.starts_with("test result:")) {
        let number = |outcome: &str| {
            let part = line.split([';', '.']).find(|part| part.trim_end().ends_with(outcome));
            part.and_then(|p| p.split_whitespace().next()?.parse().ok()).unwrap_or(0)
        };
        let (passed, failed, skipped) = (number("passed"), number("failed"), number("ignored"));
        sum.add(TestTally { passed, failed, skipped, ..TestTally::default() });
    }
    sum
}

/// Returns one report per failed or crashed test binary, omitting the tests that passed.
pub(crate) fn failed_binary_reports(text: &str) -> Vec<String> {
    let mut programs: Vec<Vec<&str>> = Vec::new();
    for line in text.lines() {
        let is_start = line.starts_with("running ") && (line.ends_with(" test") || line.ends_with(" tests"));
        if is_start {
            programs.push(Vec::new());
        }
        let is_noise = line.is_empty() || line.ends_with(" ... ok") || line.contains(" ... ignored");
        if let Some(lines) = programs.last_mut().filter(|_| !is_noise) {
            lines.push(line);
        }
    }
    programs.retain(|lines| !lines.iter().any(|line| line.starts_with("test result: ok.")));
    programs.iter().map(|lines| lines.join("\n")).collect()
}

/// Returns each failed test's name and the start of its panic message.
fn panic_reports(text: &str) -> Vec<String> {
    let mut reports: Vec<(String, Vec<&str>)> = Vec::new();
    let mut in_test_output = false;
    for line in text.lines() {
        if let Some(name) = line.strip_prefix("---- ").and_then(|l| l.strip_suffix(" stdout ----")) {
            reports.push((format!("test {name}"), Vec::new()));
            in_test_output = true;
        } else if line == "failures:" {
            in_test_output = false;
        } else if let Some((_, lines)) = reports.last_mut().filter(|_| in_test_output) {
            // Skip any tables and logs printed before the panic.
            if line.contains(" panicked at ") || !lines.is_empty() {
                lines.push(line);
            }
        }
    }
    let excerpt = |lines: Vec<&str>| lines.into_iter().take(SUMMARY_LINES).collect::<Vec<_>>().join("\n  ");
    reports.into_iter().map(|(name, lines)| format!("{name}: {}", excerpt(lines).trim_end())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sums_results_across_binaries() {
        let text = "running 2 tests\n\
                    test result: ok. 2 passed; 0 failed; 1 ignored; 0 measured; 0 filtered out; finished in 0.01s\n\
                    test result: FAILED. 40 passed; 3 failed; 0 ignored; 0 measured; 7 filtered out; finished in 1.20s\n";
        let count = count_results(text);
        assert_eq!((count.passed, count.failed, count.skipped), (42, 3, 1));
        assert_eq!(count.to_string(), "42 passed, 3 failed, 1 skipped");
    }

    #[test]
    fn failure_report_omits_passed_tests() {
        let failure =
            "test a ... FAILED\n---- a stdout ----\nit is 2\ntest result: FAILED. 1 passed; 1 failed";
        let passed =
            format!("running 99 tests\n{}test result: ok. 99 passed\n", "test c ... ok\n".repeat(99));
        let text = format!("{passed}\nrunning 2 tests\ntest b ... ok\n{failure}\n\n{passed}");
        assert_eq!(failed_binary_reports(&text), [format!("running 2 tests\n{failure}")]);
    }

    #[test]
    fn reports_crashed_binary() {
        let text = "running 1 test\ntest a ... \nrunning 0 tests\ntest result: ok. 0 passed\n";
        assert_eq!(failed_binary_reports(text), ["running 1 test\ntest a ... "]);
    }

    #[test]
    fn summary_includes_panic_messages() {
        let text = "failures:\n\n\
                    ---- a::b stdout ----\n\
                    | a table |\n\
                    thread 'a::b' panicked at src/a.rs:1:\n\
                    it is 2\n\n\n\
                    failures:\n    a::b\n\n\
                    test result: FAILED. 0 passed; 1 failed; 0 ignored; 0 measured; 0 filtered out; finished in 0.01s\n";
        let failure = "test a::b: thread 'a::b' panicked at src/a.rs:1:\n  it is 2";
        assert_eq!(count_results(text), TestTally::failed(failure.to_owned()));
    }
}
