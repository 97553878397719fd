//! Compares test output with golden files.
//!
//! With `UPDATE_EXPECTED=1` (`just bless`), tests rewrite the golden files instead. Review the diff
//! before you commit it, because it shows a change in behaviour.

use std::fs;
use std::path::Path;

/// The number of lines to show for a mismatch.
const DIFF_LINES: usize = 12;

/// Asserts that a golden file matches `text`. `file` is relative to the repository root.
#[track_caller]
pub fn check(file: &str, text: &str) {
    if let Err(difference) = compare(&crate::root().join(file), text) {
        panic!("{file}: {difference}\nset UPDATE_EXPECTED=1 to update the file");
    }
}

/// Compares `text` with a file. A missing file counts as empty.
///
/// # Errors
/// Returns the first difference. If `UPDATE_EXPECTED` is set, rewrites the file instead.
pub(crate) fn compare(file: &Path, text: &str) -> Result<(), String> {
    let expected = fs::read_to_string(file).unwrap_or_default();
    if expected == text {
        return Ok(());
    }
    if std::env::var_os("UPDATE_EXPECTED").is_some() {
        fs::write(file, text).unwrap();
        return Ok(());
    }
    Err(difference(text, &expected))
}

/// Describes the first mismatch, including the title of the test case that contains it.
fn difference(actual: &str, golden: &str) -> String {
    let equal_lines = actual.lines().zip(golden.lines()).take_while(|(a, b)| a == b).count();
    let title =
        actual.lines().take(equal_lines).filter(|line| line.starts_with("case ")).last().unwrap_or_default();
    let excerpt = |text: &str| text.lines().skip(equal_lines).take(DIFF_LINES).collect::<Vec<_>>().join("\n");
    format!("line {}, {title}\nactual:\n{}\nexpected:\n{}", equal_lines + 1, excerpt(actual), excerpt(golden))
}
