//! Checks that the checked-in files match the output of `cargo xtask generate`.

use std::fs;
use std::path::Path;

use xtask::files::{File, read_files};
use xtask::generate::generated_files;
use xtask::manifests::IMAGE;
use xtask::{chart, monitoring, root};

fn assert_current(files: &[File]) {
    for file in files {
        let checked_in = fs::read_to_string(root().join(&file.path)).unwrap_or_default();
        assert!(
            checked_in == file.text,
            "{} is out of date: run `cargo xtask generate`",
            file.path.display()
        );
    }
}

#[test]
fn generated_files_are_current() {
    assert_current(&generated_files(IMAGE).unwrap());
}

#[test]
#[ignore = "needs Helm"]
fn manifests_match_chart() {
    assert_current(&chart::render::plain_manifests().unwrap());
}

#[test]
fn output_directories_have_no_stray_files() {
    let generated = generated_files(IMAGE).unwrap();
    for folder in [chart::FOLDER, monitoring::FOLDER] {
        for file in read_files(&root().join(folder)).unwrap() {
            let path = Path::new(folder).join(file.path);
            assert!(generated.iter().any(|file| file.path == path), "stray file: {}", path.display());
        }
    }
}
