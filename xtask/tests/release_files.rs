//! Tests `tools/release/files`, with stand-ins for the plugin archives.
#![allow(clippy::unwrap_used, reason = "tests fail by panicking")]

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use sandbox::HelmVersion;
use sandbox::build_cache::Cache;
use sandbox::progress::Progress;

const VERSION: &str = env!("CARGO_PKG_VERSION");
const REPOSITORY: &str = "https://example.org/me/operator";
const DIGEST: &str = "sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";
const PLATFORMS: [&str; 4] = ["darwin-amd64", "darwin-arm64", "linux-amd64", "linux-arm64"];

/// Runs the script on a new directory with an archive for each platform, and returns that directory.
fn build_files(name: &str, platforms: &[&str]) -> (PathBuf, Output) {
    let work = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("release-{name}"));
    if work.exists() {
        fs::remove_dir_all(&work).unwrap();
    }
    let (bin, dist) = (work.join("bin"), work.join("dist"));
    fs::create_dir_all(&bin).unwrap();
    fs::create_dir_all(&dist).unwrap();
    // `cargo crdgen` is an alias for `xtask crdgen`, so this link avoids a nested build.
    symlink(env!("CARGO_BIN_EXE_xtask"), bin.join("cargo")).unwrap();
    let helm = HelmVersion::V4.program(&Cache::open().unwrap(), &Progress::new()).unwrap();
    symlink(helm, bin.join("helm")).unwrap();
    for platform in platforms {
        fs::write(dist.join(format!("kubectl-valkey-{platform}.tar.gz")), platform).unwrap();
    }
    let output = Command::new(xtask::root().join("tools/release/files"))
        .args([&format!("v{VERSION}"), REPOSITORY, &format!("example.org/me/operator:{VERSION}@{DIGEST}")])
        .arg(&dist)
        .env("PATH", format!("{}:{}", bin.display(), std::env::var("PATH").unwrap()))
        .output()
        .unwrap();
    (dist, output)
}

#[test]
#[ignore = "needs Helm"]
fn builds_every_file() {
    let (dist, output) = build_files("complete", &PLATFORMS);
    assert!(output.status.success(), "{output:?}");
    let read = |name: &str| fs::read_to_string(dist.join(name)).unwrap();

    let checksums = read("SHA256SUMS");
    let checksum = |name: &str| checksums.lines().find_map(|line| line.strip_suffix(&format!("  {name}")));
    for name in [
        "deletion-protection.yaml",
        "install.yaml",
        "monitoring.tar.gz",
        "namespaced.yaml",
        "uninstall.yaml",
        "valkey.yaml",
        &format!("valkey-cluster-{VERSION}.tgz"),
        &format!("valkey-cluster-operator-{VERSION}.tgz"),
    ] {
        assert!(checksum(name).is_some(), "{name} is missing from:\n{checksums}");
    }

    for name in ["install.yaml", "namespaced.yaml"] {
        assert!(read(name).contains(DIGEST), "{name} should pin the image");
    }

    let krew = read("valkey.yaml");
    for platform in PLATFORMS {
        let archive = format!("kubectl-valkey-{platform}.tar.gz");
        let sum = checksum(&archive).unwrap();
        let entry = format!("uri: {REPOSITORY}/releases/download/v{VERSION}/{archive}\n    sha256: {sum}\n");
        assert!(krew.contains(&entry), "{entry} is missing from:\n{krew}");
    }
}

#[test]
#[ignore = "needs Helm"]
fn rejects_missing_plugin_archive() {
    let (_, output) = build_files("incomplete", &["darwin-amd64", "darwin-arm64", "linux-amd64"]);
    assert_eq!(output.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&output.stderr).contains("LINUX_ARM64"), "{output:?}");
}
