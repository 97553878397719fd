//! Creates the sample cluster, writes and reads a key, and shows how long each phase took.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};

use crate::progress::Progress;
use crate::{Sandbox, UpOptions, operator, root};

const SAMPLE_FILE: &str = "manifests/samples/valkeycluster-sample.yaml";
const SAMPLE: &str = "valkeycluster-sample";
const KEY: &str = "greeting";
const VALUE: &str = "written-through-one-node-and-read-through-another";

/// Starts a sandbox if necessary, runs the demo on it, and leaves everything running.
///
/// # Errors
/// If Kubernetes, the operator or the cluster does not start.
pub fn run_on_sandbox(name: &str, progress: &Progress) -> Result<()> {
    let began = Instant::now();
    let sandbox = Sandbox::up(name, UpOptions { for_demo: true, ..UpOptions::default() }, progress)?;
    let startup_phase = ("operator compiled, sandbox up", began.elapsed());
    let (began, step) = (Instant::now(), progress.step("operator"));
    operator::deploy(&sandbox)?;
    step.done("Ready");
    let kubectl_display = &sandbox.kubectl_display();
    let demo =
        Demo { kubectl: &|arguments| sandbox.kubectl(arguments), kubectl_display, namespace: "default" };
    demo.run(&[startup_phase, ("operator installed and Ready", began.elapsed())], progress)?;
    println!("                KUBECONFIG={} kubectl get pods -A", sandbox.kubeconfig().display());
    println!("Remove it all:  {}", kubectl_display.replace("kubectl", "down"));
    Ok(())
}

/// The demo on any Kubernetes cluster that has the operator installed.
pub struct Demo<'a> {
    /// Runs kubectl and returns its output.
    pub kubectl: &'a dyn Fn(&[&str]) -> Result<String>,
    /// The equivalent kubectl command line, for hints shown to the user.
    pub kubectl_display: &'a str,
    /// An existing namespace for the sample cluster.
    pub namespace: &'a str,
}

impl Demo<'_> {
    /// Runs the demo. `setup` holds the durations of the earlier setup phases.
    ///
    /// # Errors
    /// If the cluster does not become Ready, or does not return the key.
    pub fn run(&self, setup: &[(&str, Duration)], progress: &Progress) -> Result<()> {
        let Self { kubectl_display: kubectl, namespace, .. } = self;
        let (began, step) = (Instant::now(), progress.step("the sample cluster"));
        self.kubectl(&["apply", "-f", &root().join(SAMPLE_FILE).to_string_lossy()])?;
        self.kubectl(&["wait", "--for=condition=Ready", "--timeout=4m", "vkc", SAMPLE]).with_context(
            || format!("the cluster is not Ready: see `{kubectl} describe vkc -n {namespace}`"),
        )?;
        let ready_phase = ("apply: Ready", began.elapsed());
        step.done("Ready");

        let selector = format!("valkey.io/cluster={SAMPLE}");
        let pods = self.kubectl(&["get", "pods", "-l", &selector, "-ojsonpath={.items[*].metadata.name}"])?;
        let mut pods = pods.split_whitespace();
        let (first, last) =
            pods.next().zip(pods.next_back()).context("the cluster has fewer than two Pods")?;
        self.show_reply(first, &["SET", KEY, VALUE], "OK")?;
        self.show_reply(last, &["GET", KEY], VALUE)?;
        for arguments in [&["get", "vkc"][..], &["get", "pods", "-l", &selector, "-o", "wide"]] {
            println!("$ kubectl {}\n{}", arguments.join(" "), self.kubectl(arguments)?);
        }

        println!("{:<42}{:>8}", "PHASE", "SECONDS");
        let compile_phase = ("sandbox compiled", progress.compile_time());
        for (phase, took) in
            [&[compile_phase], setup, &[ready_phase, ("the whole command", progress.elapsed())]].concat()
        {
            println!("{phase:<42}{:>8.2}", took.as_secs_f64());
        }
        println!("\nLook further:   {kubectl} get vkc -n {namespace} {SAMPLE} -o yaml");
        println!("                {kubectl} exec -n {namespace} -it {first} -c server -- valkey-cli -c");
        println!(
            "                {kubectl} logs -n {} -l {} --prefix",
            operator::NAMESPACE,
            operator::SELECTOR
        );
        Ok(())
    }

    /// Runs a Valkey command in a Pod, prints the reply, and checks it.
    fn show_reply(&self, pod: &str, command: &[&str], expected: &str) -> Result<()> {
        let reply =
            self.kubectl(&[&["exec", pod, "-c", "server", "--", "valkey-cli", "-c"], command].concat())?;
        println!("$ valkey-cli -c {}    # in {pod}\n{reply}", command.join(" "));
        ensure!(reply.trim() == expected, "expected the reply {expected}");
        Ok(())
    }

    fn kubectl(&self, arguments: &[&str]) -> Result<String> {
        (self.kubectl)(&[&["-n", self.namespace], arguments].concat())
    }
}
