//! Runs the commands in the manual, page by page in index order.
//!
//! A code block's info string determines how it is treated:
//! - `sh` is run. A `text` block right after it is its output.
//! - `sh example` is skipped, because it needs something that the sandbox lacks, such as a registry or
//!   a broken worker.
//! - A language followed by a path marks an excerpt of that file. A `...` comment stands for omitted
//!   lines.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt;
use sandbox::Sandbox;

use crate::harness::context::TestContext;
use crate::harness::load::outage_report::LIMIT;
use crate::harness::operator::operator_install;
use crate::harness::valkey_cluster::Cluster;
use crate::scenarios::plugin::program::Plugin;
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "the commands of the README, the manual and the runbooks work as they are written",
    run: |context| run(context).boxed_local(),
};

/// The cluster that the README creates, and the other pages use.
const CLUSTER_NAME: &str = "sample";
/// The page that removes this cluster and the operator. It runs after all others.
const UNINSTALL_PAGE: &str = "docs/operate/uninstall.md";
/// Prefixes of output lines that show a failed command in a script that exits with 0. `valkey-cli` exits with 0
/// even after an error reply, and where a command is meant to fail, the script prints its exit code and continues.
const FAILURE_PREFIXES: [&str; 6] = ["ERR", "MOVED", "CLUSTERDOWN", "NOAUTH", "NOPERM", "exit code"];

async fn run(context: &TestContext) -> Result<()> {
    let sandbox = context.require_sandbox("applies the manifests of the operator")?;
    let namespace = context.namespace().await?;
    // The manual's client Pod assumes a namespace without Pod Security enforcement.
    context.kubectl(&["label", "namespace", &namespace, "pod-security.kubernetes.io/enforce-"]).await?;
    let runner = ManualRunner {
        context,
        sandbox,
        plugin: Plugin::new(context, sandbox, &namespace).await?,
        cluster: Cluster::existing(context.kubernetes(), &context.client, &namespace, CLUSTER_NAME),
        worker: context.kubectl(&["get", "nodes", "-o", "jsonpath={.items[0].metadata.name}"]).await?,
    };
    let result = runner.follow_manual().await;
    context.kubectl(&["uncordon", &runner.worker]).await?;
    operator_install::install_operator(sandbox, &context.client).await?;
    result
}

/// Runs the manual's commands as a reader would.
struct ManualRunner<'a> {
    context: &'a TestContext,
    sandbox: &'a Sandbox,
    plugin: Plugin,
    cluster: Cluster,
    /// The worker that the manual drains.
    worker: String,
}

impl ManualRunner<'_> {
    async fn follow_manual(&self) -> Result<()> {
        let uninstall = crate::root().join(UNINSTALL_PAGE);
        let mut count = 0;
        for page in pages_in_order()?.iter().filter(|page| **page != uninstall) {
            count += self.follow_page(page).await?;
            self.cluster.ready(Instant::now(), LIMIT).await.with_context(|| page.display().to_string())?;
        }
        self.cluster.wait_healthy(3, 1, LIMIT).await?;
        count += self.follow_page(&uninstall).await?;
        self.context.say(format_args!("{count} blocks of commands"));
        Ok(())
    }

    /// Runs a page's command blocks and returns how many there were.
    async fn follow_page(&self, page: &Path) -> Result<usize> {
        let text = fs::read_to_string(page)?;
        let scripts = scripts_with_output(&text);
        for (script, documented) in &scripts {
            self.run_script(script, documented).await.with_context(|| page.display().to_string())?;
        }
        Ok(scripts.len())
    }

    /// Runs a block and checks that it prints the same failures as `documented`, the output shown in the manual.
    async fn run_script(&self, script: &str, documented: &str) -> Result<()> {
        if script.contains("delete -f manifests/uninstall.yaml") {
            // Stop the operator first. Otherwise its terminating Pods would send requests after losing their
            // permissions, and the `permissions` scenario would find the denials in the audit log.
            operator_install::scale_operator(&self.context.client, 0).await?;
        }
        let printed = self.plugin.shell(&self.fill_in_names(script).await?)?;
        ensure!(failures_in(&printed) == failures_in(documented), "{script}\nprints:\n{printed}");
        if script.contains("-k manifests") {
            // The script installed the operator with its default image, which the sandbox lacks, so
            // reinstall it.
            operator_install::install_operator(self.sandbox, &self.context.client).await?;
        }
        Ok(())
    }

    /// Replaces the uppercase placeholders with real names.
    async fn fill_in_names(&self, script: &str) -> Result<String> {
        let pod = self.cluster.addresses().await?.into_keys().next().unwrap_or_default();
        let script = script.replace("NAMESPACE", &self.cluster.namespace).replace("NAME", CLUSTER_NAME);
        // This cluster's `default` user needs no password.
        let script = script.replace(" --user USER", "").replace("--shard SHARD", "--shard 0");
        Ok(script.replace("POD", &pod).replace("WORKER", &self.worker))
    }
}

/// Returns the README, then the pages in index order, then any unlisted pages.
fn pages_in_order() -> Result<Vec<PathBuf>> {
    let docs = crate::root().join("docs");
    let index = fs::read_to_string(docs.join("README.md"))?;
    let mut pages = find_pages(&docs)?;
    pages.sort_by_key(|page| (position_in_index(&index, page).unwrap_or(usize::MAX), page.clone()));
    pages.insert(0, crate::root().join("README.md"));
    Ok(pages)
}

/// Returns a page's position in the index. Uses the last link, because the introduction also links to
/// some pages.
fn position_in_index(index: &str, page: &Path) -> Option<usize> {
    let link = page.strip_prefix(crate::root().join("docs")).ok()?;
    index.rfind(&format!("]({})", link.display()))
}

fn find_pages(folder: &Path) -> Result<Vec<PathBuf>> {
    let mut pages = Vec::new();
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            pages.extend(find_pages(&path)?);
        } else if path.extension().is_some_and(|extension| extension == "md") {
            pages.push(path);
        }
    }
    Ok(pages)
}

/// Returns the info string and the text of each fenced block.
pub(crate) fn fenced_blocks(page: &str) -> impl Iterator<Item = (&str, &str)> {
    page.split("\n```").skip(1).step_by(2).filter_map(|block| block.split_once('\n'))
}

/// Returns each block that is run, with the output that the page shows for it.
fn scripts_with_output(page: &str) -> Vec<(&str, &str)> {
    let mut scripts = Vec::new();
    let mut blocks = fenced_blocks(page).peekable();
    while let Some((kind, script)) = blocks.next() {
        if kind == "sh" {
            let output = blocks.next_if(|(kind, _)| *kind == "text");
            scripts.push((script, output.map_or("", |(_, text)| text)));
        }
    }
    scripts
}

fn failures_in(output: &str) -> Vec<&'static str> {
    output
        .lines()
        .filter_map(|line| FAILURE_PREFIXES.into_iter().find(|start| line.starts_with(start)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Trims every line, and adds a leading and a trailing newline.
    fn unindented(text: &str) -> String {
        let lines: Vec<&str> = text.trim().lines().map(str::trim).collect();
        format!("\n{}\n", lines.join("\n"))
    }

    /// Whether the parts of an excerpt are in the file, in this order.
    fn is_excerpt_of(excerpt: &str, file: &str) -> bool {
        let (excerpt, file) = (unindented(excerpt).replace("\n# ...\n", "\n// ...\n"), unindented(file));
        let mut parts = excerpt.split("// ...");
        parts.try_fold(file.as_str(), |rest, part| rest.get(rest.find(part)? + part.len() - 1..)).is_some()
    }

    #[test]
    fn blocks_are_marked_and_excerpts_match() {
        const KINDS: [&str; 4] = ["sh", "sh example", "text", "yaml"];
        for page in pages_in_order().unwrap() {
            let text = fs::read_to_string(&page).unwrap();
            for (kind, block) in fenced_blocks(&text).filter(|(kind, _)| !KINDS.contains(kind)) {
                let Some((_, path)) = kind.split_once(' ') else {
                    panic!("{}: mark as one of {KINDS:?}, or name its file: {block}", page.display());
                };
                let file = fs::read_to_string(crate::root().join(path)).unwrap_or_default();
                assert!(is_excerpt_of(block, &file), "{}: {path} no longer has:\n{block}", page.display());
            }
        }
    }

    #[test]
    fn excerpt_allows_only_marked_gaps() {
        let file = "fn main() {\n    one();\n    two();\n}\n";
        assert!(is_excerpt_of("one();\ntwo();", file));
        assert!(is_excerpt_of("fn main() {\n  // ...\n  two();", file));
        assert!(!is_excerpt_of("fn main() {\ntwo();", file));
        assert!(!is_excerpt_of("two();\n# ...\none();", file));
        assert!(!is_excerpt_of("one(", file));
    }

    #[test]
    fn index_lists_every_page() {
        let docs = crate::root().join("docs");
        let index = fs::read_to_string(docs.join("README.md")).unwrap();
        for part in ["start", "build", "production", "operate", "repair", "reference", "contribute"] {
            for page in find_pages(&docs.join(part)).unwrap() {
                assert!(position_in_index(&index, &page).is_some(), "the index lacks {}", page.display());
            }
        }
    }

    #[test]
    fn pairs_output_with_preceding_block() {
        let page = "\n```sh\na\n```\n\n```sh\nb\n```\n\n```text\nERR b\n```\n\n```sh example\nc\n```\n";
        assert_eq!(scripts_with_output(page), [("a", ""), ("b", "ERR b")]);
        assert_eq!(failures_in("OK\nERR b\nno ERR"), ["ERR"]);
    }
}
