//! Builds earlier operator versions from the Git history.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};

use crate::harness::context::Suite;
use crate::harness::operator::operator_install::scale_operator;
use crate::harness::results::Skipped;
use kube::Client;
use sandbox::background::LowPriorityCgroup;
use sandbox::build_cache::{Cache, copy_compiled_libraries};
use sandbox::command::{run_for_stdout, run_with_progress, succeeds_within};
use sandbox::operator::MANIFEST;
use sandbox::progress::Progress;
use sandbox::{Sandbox, images};

/// The environment variable that names a prebuilt operator binary to use instead of building one.
const PREBUILT_ENV_VAR: &str = "EARLIER";
/// The commit of the first release. Every later release must be able to take over its clusters.
pub(crate) const FIRST_RELEASE: &str = "d0e061549cd03cbbc1d03a6fc6d4316819dcb604";
/// The commit of release 0.2.0.
const RELEASE_0_2: &str = "debb8a607759f64d334f91749338818eaa16c2a2";
/// The commit of release 0.3.0.
const RELEASE_0_3: &str = "dd6b1f9476a7e026f5ec5446c6c82b641b7e9012";
/// The commit of the previous release, 0.4.0.
const LAST_RELEASE: &str = "978c5221b255a7971dba7ebb2b7faca39e3d1343";
/// The package and binary name.
const NAME: &str = "valkey-cluster-operator";
/// Timeout for a clean build on two slow cores.
const BUILD_TIMEOUT: Duration = Duration::from_mins(30);
/// Timeout for a local git command.
const GIT_TIMEOUT: Duration = Duration::from_secs(10);

/// A commit and the profile to build it with.
pub(crate) struct EarlierBuild {
    pub(crate) commit: &'static str,
    /// Whether to use the release profile, like the published image.
    is_release: bool,
}

/// The baseline version for the benchmark that migrates empty slots.
pub(crate) const SLOTS_BASELINE: EarlierBuild =
    EarlierBuild { commit: "cc1a9384a4d0211686cef7838354d2f590c1e001", is_release: true };

/// The version that the benchmarks of crashes, `WAITAOF` and write throttling compare against.
pub(crate) const GUARANTEES_BASELINE: EarlierBuild = EarlierBuild { commit: LAST_RELEASE, is_release: false };

/// The version that the `changes` benchmark compares against.
pub(crate) const CHANGES_BASELINE: EarlierBuild = EarlierBuild { commit: RELEASE_0_2, is_release: false };

/// A version of the operator that can be installed on the sandbox.
pub(crate) struct Release {
    /// The operator image, which the workers have.
    pub(crate) image: String,
    /// The version's `install.yaml`, with that image.
    pub(crate) manifest: String,
}

impl Release {
    /// Returns the version in this checkout.
    ///
    /// # Errors
    /// If the manifest cannot be read.
    pub(crate) fn current() -> Result<Self> {
        let manifest = std::fs::read_to_string(crate::root().join(MANIFEST))?;
        Ok(Self { image: images::OPERATOR.to_owned(), manifest })
    }
}

/// Returns the last release, after loading its image into the workers.
///
/// # Errors
/// If it cannot be built or loaded, or [`Skipped`] if its commit is missing.
pub(crate) fn last_release(sandbox: &Sandbox, progress: &Progress) -> Result<Release> {
    if !has_commit(LAST_RELEASE) {
        bail!(Skipped(format!("commit {LAST_RELEASE} is not in the Git history")));
    }
    let program = earlier_program(&EarlierBuild { commit: LAST_RELEASE, is_release: false }, None, progress)?;
    let image = format!("localhost/{NAME}:{LAST_RELEASE:.8}");
    sandbox.load_operator(&program, &image)?;
    let manifest = run_for_stdout(&mut git(&["show", &format!("{LAST_RELEASE}:{MANIFEST}")]), GIT_TIMEOUT)?;
    Ok(Release { manifest: manifest.replace(images::OPERATOR, &image), image })
}

/// Applies a release's manifest over the installed one, and waits until only its operator Pods are left.
///
/// # Errors
/// If the API server rejects the manifest, or the Pods do not become Ready.
pub(crate) async fn install_release(sandbox: &Sandbox, client: &Client, release: &Release) -> Result<()> {
    tokio::task::block_in_place(|| sandbox::operator::roll_out(sandbox, &release.manifest))?;
    scale_operator(client, 2).await
}

/// Returns the earlier versions from which a suite tests upgrades.
pub(crate) fn upgrade_sources(suite: Suite) -> impl Iterator<Item = EarlierBuild> {
    let mut commits = vec![LAST_RELEASE];
    if suite == Suite::Full && program_from_environment().is_none() {
        commits.extend([RELEASE_0_3, RELEASE_0_2, FIRST_RELEASE, SLOTS_BASELINE.commit]);
    }
    commits.into_iter().map(|commit| EarlierBuild { commit, is_release: false })
}

/// Prebuilds the earlier versions that a suite needs, so that the compiler does not compete with
/// scenarios for CPU. If `background` is given, the compiler runs in that low-priority cgroup.
///
/// # Errors
/// If a build fails. Missing Git history is left for the scenario to report.
pub fn build_earlier_operators(
    suite: Suite,
    background: Option<&LowPriorityCgroup>,
    progress: &Progress,
) -> Result<()> {
    upgrade_sources(suite).try_for_each(|earlier| match earlier_program(&earlier, background, progress) {
        Err(error) if !error.is::<Skipped>() => Err(error),
        _ => Ok(()),
    })
}

/// Returns the binary path in the `EARLIER` environment variable, if set.
fn program_from_environment() -> Option<PathBuf> {
    std::env::var_os(PREBUILT_ENV_VAR).filter(|path| !path.is_empty()).map(PathBuf::from)
}

/// Returns the binary specified by `EARLIER`, or else builds and caches the given commit.
///
/// # Errors
/// If the build fails, or [`Skipped`] if the commit is missing, as in a shallow clone.
pub(crate) fn earlier_program(
    earlier: &EarlierBuild,
    background: Option<&LowPriorityCgroup>,
    progress: &Progress,
) -> Result<PathBuf> {
    if let Some(prebuilt) = program_from_environment() {
        ensure!(prebuilt.is_file(), "{PREBUILT_ENV_VAR}={} is not an executable file", prebuilt.display());
        return Ok(prebuilt);
    }
    let commit = earlier.commit;
    if !has_commit(commit) {
        let why =
            format!("commit {commit} is not in the Git history: set {PREBUILT_ENV_VAR} to a prebuilt binary");
        return Err(Skipped(why).into());
    }
    let built =
        Cache::open()?.entry(if earlier.is_release { "baseline" } else { "earlier" }, commit, |dir| {
            build(earlier, dir, background, progress)
        })?;
    Ok(built.join(NAME))
}

/// Builds the binary, then deletes the sources and other build artifacts.
fn build(
    &EarlierBuild { commit, is_release }: &EarlierBuild,
    dir: &Path,
    background: Option<&LowPriorityCgroup>,
    progress: &Progress,
) -> Result<()> {
    let step = progress.step(&format!("build the operator at {commit:.8}"));
    let (source, target) = (dir.join("source"), dir.join("target"));
    std::fs::create_dir_all(&source)?;
    let mut archive = git(&["archive", commit]).stdout(Stdio::piped()).spawn()?;
    let tar_stream = archive.stdout.take().context("git has no output")?;
    // Touch the sources, so that cargo rebuilds the workspace crates instead of reusing any artifacts
    // that are copied from this checkout below.
    let unpacked =
        Command::new("tar").args(["-x", "--touch"]).current_dir(&source).stdin(tar_stream).status()?;
    ensure!(archive.wait()?.success() && unpacked.success(), "the sources of {commit} cannot be unpacked");
    // `false` turns off the optimised profile that `cargo ci` uses, which would take minutes longer to build.
    let mut compile = sandbox::cargo_for(false);
    compile.args(["build", "--locked", "--package", NAME, "--bin", NAME]);
    if is_release {
        compile.arg("--release");
    } else if [GUARANTEES_BASELINE.commit, CHANGES_BASELINE.commit].contains(&commit) {
        // For a fair benchmark, build with the same development profile as the current operator.
        use_current_profiles(&source)?;
        // Copy this checkout's compiled dependencies instead of sharing its target directory, where the
        // two builds would overwrite each other's binaries.
        copy_compiled_libraries(&target)?;
        // Including `e2e` enables the same dependency features as in the copied artifacts.
        compile.args(["--package", "e2e"]);
    } else {
        // Dependencies compile twice as fast without optimisation.
        compile.args(["--config", "profile.dev.opt-level=0"]);
    }
    compile.args(["--config", "profile.dev.debug=false"]);
    compile.current_dir(&source).env("CARGO_TARGET_DIR", &target).env("CARGO_INCREMENTAL", "0");
    if let Some(background) = background {
        compile = background.command(compile);
    }
    run_with_progress(&mut compile, BUILD_TIMEOUT, &step)?;
    let profile = if is_release { "release" } else { "debug" };
    let triple = format!("{}-unknown-linux-gnu", std::env::consts::ARCH);
    std::fs::copy(target.join(triple).join(profile).join(NAME), dir.join(NAME))
        .context("copy the built binary")?;
    std::fs::remove_dir_all(&source)?;
    std::fs::remove_dir_all(&target)?;
    step.done("");
    Ok(())
}

/// Replaces the build profiles, which are at the end of `Cargo.toml`, with this checkout's profiles.
fn use_current_profiles(source: &Path) -> Result<()> {
    const FIRST_PROFILE: &str = "[profile.dev]";
    let manifest = source.join("Cargo.toml");
    let earlier = std::fs::read_to_string(&manifest)?;
    let current = std::fs::read_to_string(crate::root().join("Cargo.toml"))?;
    let (packages, _) = earlier.split_once(FIRST_PROFILE).context("the earlier Cargo.toml has no profile")?;
    let (_, profiles) = current.split_once(FIRST_PROFILE).context("Cargo.toml has no profile")?;
    Ok(std::fs::write(manifest, [packages, FIRST_PROFILE, profiles].concat())?)
}

fn has_commit(commit: &str) -> bool {
    succeeds_within(&mut git(&["cat-file", "-e", commit]), GIT_TIMEOUT)
}

fn git(arguments: &[&str]) -> Command {
    let mut command = Command::new("git");
    command.args(arguments).current_dir(crate::root());
    command
}
