//! Compiles the packages of the sandbox's Go programs into the cache of Go in advance, so that the
//! sandbox program finds them there.

use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use crate::line::{Line, format_duration};

/// The commands that start a sandbox first. `ci` has a phase of its own for these programs.
const MAKING: [&str; 3] = ["up", "demo", "test"];
/// The refresh interval of the progress line.
const LOOK: Duration = Duration::from_millis(200);
/// Packages after which the time for the rest is estimated.
const SAMPLE: u32 = 50;

/// The directory with the `go.mod` of all programs.
const MODULE: &str = "tools/sandbox/kubernetes";

/// A Go program that every sandbox needs.
struct Program {
    /// Its name in the cache of the sandbox.
    name: &'static str,
    package: &'static str,
    /// The approximate number of packages to compile, without those of the program before it.
    size: u32,
}

/// The programs if Kubernetes is compiled.
const WITH_KUBERNETES: [Program; 2] = [
    Program { name: "kube", package: ".", size: 2750 },
    Program { name: "coredns", package: "./coredns", size: 80 },
];
/// The programs if it is downloaded.
const WITHOUT_KUBERNETES: [Program; 2] = [
    Program { name: "etcd", package: start::ETCD_PACKAGE, size: 560 },
    Program { name: "coredns", package: "./coredns", size: 410 },
];

/// A compilation in the background.
pub(crate) struct Compilation {
    compiled: Arc<AtomicU32>,
    size: u32,
    work: JoinHandle<Option<()>>,
}

/// Starts to compile what the command needs and was never built here. Errors are ignored: they
/// occur again, and are reported, when the sandbox program builds the same.
pub(crate) fn compile_ahead(arguments: &[String]) -> Option<Compilation> {
    let wanted = arguments.iter().any(|word| MAKING.contains(&word.as_str()));
    let other =
        arguments.iter().any(|word| word.starts_with("--context") || word.starts_with("--kubernetes"));
    let cache = start::cache()?;
    let mut missing =
        Vec::from(if start::micromamba().is_some() { WITHOUT_KUBERNETES } else { WITH_KUBERNETES });
    missing.retain(|program| !cache.join(program.name).exists());
    if !wanted || other || missing.is_empty() {
        return None;
    }
    let compiled = Arc::new(AtomicU32::new(0));
    let count = Arc::clone(&compiled);
    let size = missing.iter().map(|program| program.size).sum();
    let work = std::thread::spawn(move || missing.iter().try_for_each(|program| compile(program, &count)));
    Some(Compilation { compiled, size, work })
}

impl Compilation {
    fn compiled(&self) -> u32 {
        self.compiled.load(Ordering::Relaxed)
    }

    /// Returns the progress as a part of a sentence.
    pub(crate) fn progress(&self) -> String {
        format!("{} of about {} Go packages", self.compiled(), self.size)
    }

    /// Waits for the end of the compilation.
    pub(crate) fn wait(self) {
        let (mut line, before) = (Line::new(), self.compiled());
        while !self.work.is_finished() {
            let times = elapsed_and_expected(
                line.elapsed(),
                self.compiled() - before,
                self.size.saturating_sub(before),
            );
            line.show(&format!("compiling for Kubernetes: {}, {times}", self.progress()));
            std::thread::sleep(LOOK);
        }
        line.end("the Go packages are compiled");
    }
}

/// Returns the elapsed time, with the expected one as soon as it can be estimated.
fn elapsed_and_expected(elapsed: Duration, done: u32, all: u32) -> String {
    if (SAMPLE..all).contains(&done) {
        format!("{} of about {}", format_duration(elapsed), format_duration(elapsed * all / done))
    } else {
        format_duration(elapsed)
    }
}

fn compile(program: &Program, count: &AtomicU32) -> Option<()> {
    let module = start::root().join(MODULE);
    let go = |arguments: &[&str]| {
        // The Rust compiler has priority. It compiles its last crates one by one, which leaves a
        // CPU free.
        let mut command = Command::new("nice");
        command.args(["-n", "19", "go"]).args(arguments).current_dir(&module).envs(start::GO_ENVIRONMENT);
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null());
        command
    };
    // The sandbox program links the program itself later.
    let imports = go(&["list", "-f", "{{join .Imports \" \"}}", program.package]).output().ok()?;
    let imports = String::from_utf8(imports.stdout).ok()?;
    let mut build = go(&start::GO_BUILD);
    let mut child = build.arg("-v").args(imports.split_whitespace()).stderr(Stdio::piped()).spawn().ok()?;
    for line in BufReader::new(child.stderr.take()?).lines().map_while(Result::ok) {
        if !line.starts_with("go: ") {
            count.fetch_add(1, Ordering::Relaxed);
        }
    }
    child.wait().ok().map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_is_estimated_between_the_first_packages_and_the_expected_number() {
        let texts = [0, 100, 450].map(|done| elapsed_and_expected(Duration::from_secs(30), done, 400));
        assert_eq!(texts, ["30 s", "30 s of about 2:00 min", "30 s"]);
    }
}
