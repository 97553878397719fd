//! Reads directories of test case files, and compares each file with its regenerated contents.

use std::fs;
use std::path::{Path, PathBuf};

use crate::golden;

/// Returns the `.txt` files in a directory, sorted. `folder` is relative to the repository root.
fn files(folder: &str) -> Vec<PathBuf> {
    let folder = crate::root().join(folder);
    let mut files: Vec<PathBuf> = fs::read_dir(&folder).unwrap().map(|f| f.unwrap().path()).collect();
    files.retain(|f| f.extension().is_some_and(|e| e == "txt"));
    files.sort();
    assert!(!files.is_empty(), "no files in {}", folder.display());
    files
}

fn name(file: &Path) -> String {
    file.file_stem().unwrap().to_string_lossy().into_owned()
}

/// Returns the stem and contents of each `.txt` file in a directory. `folder` is relative to the
/// repository root.
pub fn read_text_files(folder: &str) -> Vec<(String, String)> {
    files(folder).iter().map(|file| (name(file), fs::read_to_string(file).unwrap())).collect()
}

/// Regenerates every `.txt` file in a directory and asserts that it is unchanged. `folder` is relative
/// to the repository root. `generate` maps a file's stem and current contents to its new contents. If
/// that fails, the file is never rewritten.
pub fn compare_with_generated(folder: &str, generate: impl Fn(&str, &str) -> Result<String, String>) {
    let wrong = |file: &PathBuf| {
        let name = name(file);
        let text = generate(&name, &fs::read_to_string(file).unwrap());
        text.and_then(|text| golden::compare(file, &text)).err().map(|why| format!("{name}: {why}"))
    };
    let wrong: Vec<String> = files(folder).iter().filter_map(wrong).collect();
    assert!(wrong.is_empty(), "{}\nset UPDATE_EXPECTED=1 to update the files", wrong.join("\n"));
}
