//! Builds the program of an earlier version of the operator from the history of this repository.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use crate::harness::context::Suite;
use crate::harness::results::Skipped;
use sandbox::background::Background;
use sandbox::build_cache::Cache;
use sandbox::command::{run_shown, succeeds_within};
use sandbox::progress::{Progress, Step};

/// The environment variable that names an existing program to use instead.
const PROGRAM: &str = "EARLIER";
/// The commit of the first release. Every later one takes over its clusters.
pub(crate) const FIRST_RELEASE: &str = "d0e061549cd03cbbc1d03a6fc6d4316819dcb604";
/// The commit of release 0.2.0.
const RELEASE_0_2: &str = "debb8a607759f64d334f91749338818eaa16c2a2";
/// The commit of release 0.3.0.
const RELEASE_0_3: &str = "dd6b1f9476a7e026f5ec5446c6c82b641b7e9012";
/// The commit of the latest release.
const LAST_RELEASE: &str = RELEASE_0_3;
/// The name of the package and of the program.
const NAME: &str = "valkey-cluster-operator";
/// Limit for a build from nothing on two slow cores.
const BUILD: Duration = Duration::from_mins(30);
/// Limit for a git command that reads only local files.
const GIT: Duration = Duration::from_secs(10);

/// A commit of this repository, and how its operator is built.
pub(crate) struct EarlierBuild {
    pub(crate) commit: &'static str,
    /// Whether it is built for speed, as the published image is.
    is_release: bool,
}

/// The operator with which the benchmark compares the migration of empty slots.
pub(crate) const SLOTS_BASELINE: EarlierBuild =
    EarlierBuild { commit: "cc1a9384a4d0211686cef7838354d2f590c1e001", is_release: true };

/// The operator with which the benchmark compares crashes and `WAITAOF`.
pub(crate) const GUARANTEES_BASELINE: EarlierBuild = EarlierBuild { commit: LAST_RELEASE, is_release: false };

/// The operator with which the benchmark compares the duration of changes.
pub(crate) const CHANGES_BASELINE: EarlierBuild = EarlierBuild { commit: RELEASE_0_2, is_release: false };

/// Returns the operators whose clusters this one takes over in a suite.
pub(crate) fn taken_over_in(suite: Suite) -> impl Iterator<Item = EarlierBuild> {
    let mut commits = vec![LAST_RELEASE];
    if suite == Suite::Full && program_from_environment().is_none() {
        commits.extend([RELEASE_0_2, FIRST_RELEASE, SLOTS_BASELINE.commit]);
    }
    commits.into_iter().map(|commit| EarlierBuild { commit, is_release: false })
}

/// Builds the earlier operators of a suite in advance, so that no compiler runs alongside scenarios.
///
/// # Errors
/// If one does not compile. The scenario reports missing history itself.
pub fn build_earlier_operators(
    suite: Suite,
    background: Option<&Background>,
    progress: &Progress,
) -> Result<()> {
    taken_over_in(suite).try_for_each(|earlier| match earlier_program(&earlier, background, progress) {
        Err(error) if !error.is::<Skipped>() => Err(error),
        _ => Ok(()),
    })
}

/// Returns the program that `EARLIER` names, if it is set.
fn program_from_environment() -> Option<PathBuf> {
    std::env::var_os(PROGRAM).filter(|path| !path.is_empty()).map(PathBuf::from)
}

/// Returns the program that `EARLIER` names, or else that of this build, which is built once and
/// cached.
///
/// # Errors
/// [`Skipped`] if the history is missing, as in a shallow clone; or if the program does not
/// compile.
pub(crate) fn earlier_program(
    earlier: &EarlierBuild,
    background: Option<&Background>,
    progress: &Progress,
) -> Result<PathBuf> {
    if let Some(given) = program_from_environment() {
        ensure!(given.is_file(), "{PROGRAM}={} is not an executable file", given.display());
        return Ok(given);
    }
    let commit = earlier.commit;
    let mut known = git(&["cat-file", "-e", commit]);
    if !succeeds_within(&mut known, GIT) {
        let why = format!(
            "the history of this repository does not go back to {commit}: {PROGRAM} may name a program"
        );
        return Err(Skipped(why).into());
    }
    let built =
        Cache::open()?.entry(if earlier.is_release { "baseline" } else { "earlier" }, commit, |dir| {
            build(earlier, dir, background, progress)
        })?;
    Ok(built.join(NAME))
}

/// Builds the program, and keeps nothing else.
fn build(
    &EarlierBuild { commit, is_release }: &EarlierBuild,
    dir: &Path,
    background: Option<&Background>,
    progress: &Progress,
) -> Result<()> {
    let step = progress.step(&format!("build the operator of {commit:.8}"));
    let (source, target) = (dir.join("source"), dir.join("target"));
    std::fs::create_dir_all(&source)?;
    let mut archive = git(&["archive", commit]).stdout(Stdio::piped()).spawn()?;
    let text = archive.stdout.take().context("git has no output")?;
    // With the current time on its sources, cargo takes no copied library of this repository for theirs.
    let unpacked = Command::new("tar").args(["-x", "--touch"]).current_dir(&source).stdin(text).status()?;
    ensure!(archive.wait()?.success() && unpacked.success(), "the sources of {commit} cannot be unpacked");
    // The optimised profile of `cargo ci` would take minutes longer.
    let mut compile = sandbox::cargo_for(false);
    compile.args(["build", "--locked", "--package", NAME, "--bin", NAME]);
    if is_release {
        compile.arg("--release");
    } else if [GUARANTEES_BASELINE.commit, CHANGES_BASELINE.commit].contains(&commit) {
        // A baseline needs the same development profile as this operator.
        use_current_profiles(&source)?;
        copy_compiled_libraries(&target, &step)?;
        // Together with this package, the libraries have the same features as the copies.
        compile.args(["--package", "e2e"]);
    } else {
        // Without optimisation, its libraries compile in half the time.
        compile.args(["--config", "profile.dev.opt-level=0"]);
    }
    compile.args(["--config", "profile.dev.debug=false"]);
    compile.current_dir(&source).env("CARGO_TARGET_DIR", &target).env("CARGO_INCREMENTAL", "0");
    if let Some(background) = background {
        compile = background.command(compile);
    }
    run_shown(&mut compile, BUILD, &step)?;
    let profile = if is_release { "release" } else { "debug" };
    let triple = format!("{}-unknown-linux-gnu", std::env::consts::ARCH);
    std::fs::copy(target.join(triple).join(profile).join(NAME), dir.join(NAME)).context("where is it?")?;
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

/// Copies the libraries of the running binary's build, most of which recent releases share. In one
/// target directory, the two builds would overwrite each other's binaries.
fn copy_compiled_libraries(target: &Path, step: &Step) -> Result<()> {
    const COPY: &str =
        r#"cp -a --parents debug/{.fingerprint,build,deps} "$1"/{.fingerprint,build,deps/lib*} "$0""#;
    let binary = std::env::current_exe()?;
    let profile = binary.parent().context("the binary is in no directory")?;
    let own_target = profile.ancestors().nth(2).context("the binary is in no target directory")?;
    std::fs::create_dir_all(target)?;
    let mut copy = Command::new("bash");
    copy.args(["-c", COPY]).arg(target).arg(profile.strip_prefix(own_target)?).current_dir(own_target);
    run_shown(&mut copy, BUILD, step).map(drop)
}

fn git(arguments: &[&str]) -> Command {
    let mut command = Command::new("git");
    command.args(arguments).current_dir(crate::root());
    command
}
