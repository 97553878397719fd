//! Reads the output of `cargo test`.

use e2e::scenarios::Count;

/// Lines of each failure that are repeated at the end.
const REPEATED: usize = 8;

/// Returns the sum of libtest's `test result:` lines, with the panic of each failed test.
pub(crate) fn count_results(text: &str) -> Count {
    let mut sum = Count { failures: panic_reports(text), ..Count::default() };
    for line in text.lines().filter(|line| line.starts_with("test result:")) {
        let number = |what: &str| {
            let part = line.split([';', '.']).find(|part| part.trim_end().ends_with(what));
            part.and_then(|p| p.split_whitespace().next()?.parse().ok()).unwrap_or(0)
        };
        let (passed, failed, skipped) = (number("passed"), number("failed"), number("ignored"));
        sum.add(Count { passed, failed, skipped, ..Count::default() });
    }
    sum
}

/// Returns the names of failed tests with the beginning of their panic.
fn panic_reports(text: &str) -> Vec<String> {
    let mut out: Vec<(String, Vec<&str>)> = Vec::new();
    let mut inside = false;
    for line in text.lines() {
        if let Some(name) = line.strip_prefix("---- ").and_then(|l| l.strip_suffix(" stdout ----")) {
            out.push((format!("test {name}"), Vec::new()));
            inside = true;
        } else if line == "failures:" {
            inside = false;
        } else if let Some((_, lines)) = out.last_mut().filter(|_| inside) {
            // Tables and logs are printed before the panic.
            if line.contains(" panicked at ") || !lines.is_empty() {
                lines.push(line);
            }
        }
    }
    let shown = |lines: Vec<&str>| lines.into_iter().take(REPEATED).collect::<Vec<_>>().join("\n  ");
    out.into_iter().map(|(name, lines)| format!("{name}: {}", shown(lines).trim_end())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_of_many_test_programs_add_up() {
        let text = "running 2 tests\n\
                    test result: ok. 2 passed; 0 failed; 1 ignored; 0 measured; 0 filtered out; finished in 0.01s\n\
                    test result: FAILED. 40 passed; 3 failed; 0 ignored; 0 measured; 7 filtered out; finished in 1.20s\n";
        let count = count_results(text);
        assert_eq!((count.passed, count.failed, count.skipped), (42, 3, 1));
        assert_eq!(count.to_string(), "42 passed, 3 failed, 1 skipped");
    }

    #[test]
    fn failures_are_repeated_at_the_end() {
        let text = "failures:\n\n\
                    ---- a::b stdout ----\n\
                    | a table |\n\
                    thread 'a::b' panicked at src/a.rs:1:\n\
                    it is 2\n\n\n\
                    failures:\n    a::b\n\n\
                    test result: FAILED. 0 passed; 1 failed; 0 ignored; 0 measured; 0 filtered out; finished in 0.01s\n";
        let failure = "test a::b: thread 'a::b' panicked at src/a.rs:1:\n  it is 2";
        assert_eq!(count_results(text), Count::failed(failure.to_owned()));
    }
}
