//! Compiles the packages of Kubernetes into the cache of Go in advance, so that the sandbox program
//! finds them there.

use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use crate::line::Line;

/// The commands that need a running sandbox and start it if necessary.
const MAKING: [&str; 4] = ["up", "demo", "test", "ci"];
/// The approximate number of packages, which includes the standard library of Go.
const PACKAGES: usize = 2750;
/// The module that imports all components.
const MODULE: &str = "tools/sandbox/kubernetes";

/// The refresh interval of the progress line.
const LOOK: Duration = Duration::from_millis(200);

/// A compilation in the background.
pub(crate) struct Kubernetes {
    compiled: Arc<AtomicUsize>,
    work: JoinHandle<Option<()>>,
}

/// Starts the compilation if the command needs Kubernetes and it was never built here. Errors are
/// ignored: they occur again, and are reported, when the sandbox program builds Kubernetes.
pub(crate) fn compile_ahead(arguments: &[String]) -> Option<Kubernetes> {
    let wanted = arguments.iter().any(|word| MAKING.contains(&word.as_str()));
    let other =
        arguments.iter().any(|word| word.starts_with("--context") || word.starts_with("--kubernetes"));
    let module = start::root().join(MODULE);
    if !wanted || other || start::cache()?.join("kube").exists() {
        return None;
    }
    let compiled = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&compiled);
    let work = std::thread::spawn(move || compile(&module, &count));
    Some(Kubernetes { compiled, work })
}

impl Kubernetes {
    /// Returns the progress as an addition to another sentence.
    pub(crate) fn sentence(&self) -> String {
        match self.compiled.load(Ordering::Relaxed) {
            0 => String::new(),
            compiled => format!("; Kubernetes: {compiled} of about {PACKAGES} packages"),
        }
    }

    /// Waits for the end of the compilation.
    pub(crate) fn wait(self) {
        let mut line = Line::new();
        while !self.work.is_finished() {
            let compiled = self.compiled.load(Ordering::Relaxed);
            line.show(&format!("compiling Kubernetes: {compiled} of about {PACKAGES} packages"));
            std::thread::sleep(LOOK);
        }
        line.end("Kubernetes is compiled");
    }
}

fn compile(module: &Path, count: &AtomicUsize) -> Option<()> {
    let go = |arguments: &[&str]| {
        // The Rust compiler has priority. It compiles its last crates one by one, which leaves a
        // processor free.
        let mut command = Command::new("nice");
        command.args(["-n", "19", "go"]).args(arguments).current_dir(module).envs(start::GO_ENVIRONMENT);
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null());
        command
    };
    // The sandbox program links the program itself later.
    let imports = go(&["list", "-f", "{{join .Imports \" \"}}", "."]).output().ok()?;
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
