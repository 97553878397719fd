//! Writes a run's log: the state of the world, the operator's decisions and reasons, and their results.

use std::fmt::Write as _;

use valkey_cluster_operator::model::{Outcome, Phase, StepResult};

use crate::sim::operator::Pass;
use crate::sim::world::World;

impl World {
    /// Logs a user action or an event in the environment.
    pub fn note(&mut self, message: &str) {
        if self.trace.on {
            let line = format!("{:>6} s  ** {message}\n", self.seconds());
            self.trace.text.push_str(&line);
        }
    }

    fn seconds(&self) -> String {
        format!("{}.{}", self.now / 10, self.now % 10)
    }

    /// Logs a pass of the operator with this index, unless it ran no steps and repeats the previous pass.
    pub(crate) fn note_pass(&mut self, index: usize, pass: &Pass) {
        if !self.trace.on {
            return;
        }
        self.summarise_pass(pass);
        let text = self.pass_text(index, pass);
        if text == self.trace.last_pass && pass.results.is_empty() {
            return;
        }
        let state = self.state_text();
        let mut out = String::new();
        let _ = if state == self.trace.last_state {
            writeln!(out, "{:>6} s", self.seconds())
        } else {
            writeln!(out, "{:>6} s  {state}", self.seconds())
        };
        out.push_str(&text);
        self.trace.text.push_str(&out);
        (self.trace.last_state, self.trace.last_pass) = (state, text);
    }

    fn pass_text(&self, index: usize, pass: &Pass) -> String {
        let mut out = String::new();
        let operator_tag = if self.operators.len() > 1 { format!("[{}] ", index + 1) } else { String::new() };
        let stale_prefix = if pass.fresh { "" } else { "(old facts) " };
        for StepResult { proposal: p, outcome } in &pass.results {
            let _ = write!(out, "          {operator_tag}{stale_prefix}{} | {}: {}", p.step, p.why, p.note);
            let _ = match outcome {
                Outcome::Done => writeln!(out),
                Outcome::Stale(why) => writeln!(out, " -> stale: {why}"),
                Outcome::CopiesDiffer(differences) => writeln!(out, " -> differ: {differences:?}"),
                Outcome::Failed(why) => writeln!(out, " -> failed: {why}"),
            };
        }
        if pass.crashed {
            let _ = writeln!(out, "          {operator_tag}the operator dies");
        }
        for b in &pass.plan.blocked {
            let _ = writeln!(out, "          {operator_tag}blocked {:?} | {}", b.code, b.advice);
        }
        for w in &pass.plan.waiting {
            let _ = writeln!(out, "          {operator_tag}waiting {:?} | {}", w.stage, w.message);
        }
        if pass.plan.quiet() && pass.plan.blocked.is_empty() {
            let _ = writeln!(out, "          {operator_tag}quiet");
        }
        out
    }

    /// Describes each member in a few words: index@worker, and its state.
    pub(crate) fn state_text(&self) -> String {
        let mut shards: std::collections::BTreeMap<u16, Vec<String>> = std::collections::BTreeMap::new();
        for object in self.kube.pods.values() {
            let pod = &object.pod;
            let worker = pod.worker.as_ref().map_or("?", |w| w.as_str());
            let mut text = format!("{}@{worker} ", pod.index);
            match pod.phase {
                Phase::Pending => text.push_str("pending"),
                Phase::Finished { .. } => text.push_str("ended"),
                Phase::Running => text.push_str(&self.node_text(&pod.name)),
            }
            if object.is_leaving() {
                text.push_str(" leaving");
            }
            shards.entry(pod.shard.0).or_default().push(text);
        }
        if shards.is_empty() {
            return "no Pods".to_owned();
        }
        let parts: Vec<String> = shards.into_iter().map(|(s, m)| format!("{s}: {}", m.join(", "))).collect();
        parts.join(" | ")
    }

    /// Describes the role and ID of a Pod's node. Here, "fenced" means that its replication user is disabled,
    /// and "retired" that it is excluded from elections ahead of its removal.
    fn node_text(&self, name: &valkey_cluster_operator::model::PodName) -> String {
        let Some(node) = self.process(name) else { return "gone".to_owned() };
        let mut text = match &node.replica_of {
            None if node.slots.is_empty() => "empty".to_owned(),
            None => format!("PRIMARY {}", node.slots),
            Some(_) if node.repl.up => "replica".to_owned(),
            Some(_) if node.repl.sync_until.is_some() => "syncing".to_owned(),
            Some(_) if node.repl.waits_since.is_some() => "waiting".to_owned(),
            Some(_) => "unlinked".to_owned(),
        };
        if !node.replication_enabled {
            text.push_str(" fenced");
        }
        if node.is_retiring() {
            text.push_str(" retired");
        }
        let _ = write!(text, " {}", node.id);
        text
    }
}
