//! Builds the program of an earlier version of the operator from the history of this repository.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use crate::harness::context::TestContext;
use crate::harness::results::Skipped;
use sandbox::build_cache::Cache;
use sandbox::command::{cargo_command, run_shown, succeeds_within};

/// The environment variable that names an existing program to use instead.
const PROGRAM: &str = "EARLIER";
/// The commit of the first release. Every later one takes over its clusters.
pub(crate) const FIRST_RELEASE: &str = "d0e061549cd03cbbc1d03a6fc6d4316819dcb604";
/// The name of the package and of the program.
const NAME: &str = "valkey-cluster-operator";
/// Limit for a build from nothing on two slow cores.
const BUILD: Duration = Duration::from_mins(30);
/// Limit for a git command that reads only local files.
const GIT: Duration = Duration::from_secs(10);

/// A commit of this repository, and how its operator is built.
pub(crate) struct EarlierBuild {
    commit: &'static str,
    /// Whether it is built for speed, as the published image is.
    is_release: bool,
}

/// The operator whose clusters this one has to take over.
pub(crate) const TAKEN_OVER: EarlierBuild = EarlierBuild { commit: FIRST_RELEASE, is_release: false };
/// The operator with which the benchmark compares the migration of empty slots.
pub(crate) const SLOTS_BASELINE: EarlierBuild =
    EarlierBuild { commit: "cc1a9384a4d0211686cef7838354d2f590c1e001", is_release: true };

/// Returns the program that `EARLIER` names, if it is set.
pub(crate) fn program_from_environment() -> Option<PathBuf> {
    std::env::var_os(PROGRAM).filter(|path| !path.is_empty()).map(PathBuf::from)
}

/// Returns the program that `EARLIER` names, or else that of this build, which is built once and
/// cached.
///
/// # Errors
/// [`Skipped`] if the history is missing, as in a shallow clone; or if the program does not
/// compile.
pub(crate) fn earlier_program(context: &TestContext, earlier: &EarlierBuild) -> Result<PathBuf> {
    if let Some(given) = program_from_environment() {
        ensure!(given.is_file(), "{PROGRAM}={} is no program", given.display());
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
            build(context, earlier, dir)
        })?;
    Ok(built.join(NAME))
}

/// Builds the program, and keeps nothing else.
fn build(
    context: &TestContext,
    &EarlierBuild { commit, is_release }: &EarlierBuild,
    dir: &Path,
) -> Result<()> {
    let step = context.progress.step("build an earlier operator");
    let (source, target) = (dir.join("source"), dir.join("target"));
    std::fs::create_dir_all(&source)?;
    let mut archive = git(&["archive", commit]).stdout(Stdio::piped()).spawn()?;
    let text = archive.stdout.take().context("git has no output")?;
    let unpacked = Command::new("tar").arg("-x").current_dir(&source).stdin(text).status()?;
    ensure!(archive.wait()?.success() && unpacked.success(), "the sources of {commit} cannot be unpacked");
    let mut compile = cargo_command(["build", "--locked", "--package", NAME, "--bin", NAME]);
    let (options, profile): (&[&str], _) = if is_release {
        (&["--release"], "release")
    } else {
        // Without optimisation, its libraries compile in half the time.
        (&["--config", "profile.dev.opt-level=0", "--config", "profile.dev.debug=false"], "debug")
    };
    compile.args(options);
    compile.current_dir(&source).env("CARGO_TARGET_DIR", &target);
    run_shown(&mut compile, BUILD, &step)?;
    let triple = format!("{}-unknown-linux-gnu", std::env::consts::ARCH);
    std::fs::copy(target.join(triple).join(profile).join(NAME), dir.join(NAME)).context("where is it?")?;
    std::fs::remove_dir_all(&source)?;
    std::fs::remove_dir_all(&target)?;
    step.done("");
    Ok(())
}

fn git(arguments: &[&str]) -> Command {
    let mut command = Command::new("git");
    command.args(arguments).current_dir(crate::root());
    command
}
