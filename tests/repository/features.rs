//! Checks that the cargo aliases reuse the workspace build. Cargo compiles a crate again for each set of features,
//! along with everything that depends on it.

use std::collections::BTreeSet;
use std::process::Command;

/// Returns the dependencies of the selected packages, each as a line with its name, version and enabled features.
fn crates_with_features(selection: &[&str]) -> BTreeSet<String> {
    let output = Command::new(env!("CARGO"))
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .args(["tree", "--frozen", "--edges=normal,build", "--prefix=none", "--format={p} {f}"])
        .args(selection)
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    let tree = String::from_utf8(output.stdout).unwrap();
    // Cargo appends `(*)` to a crate that it has already listed.
    tree.lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
}

#[test]
fn aliases_use_workspace_features() {
    let workspace = crates_with_features(&["--workspace"]);
    for package in ["xtask", "e2e"] {
        let alone = crates_with_features(&["--package", package]);
        let recompiled: Vec<_> = alone.difference(&workspace).collect();
        assert!(
            recompiled.is_empty(),
            "`cargo run --package {package}` compiles these again: {recompiled:?}"
        );
    }
}
