//! The page of the metrics of the operator and of the Valkey nodes.

use anyhow::Result;
use valkey_cluster_core::model::{Reason, StepKind};
use valkey_cluster_core::protocol::node_metrics::Detail;

use super::families::{Family, exporter_families, node_families, operator_families};
use super::page::{Page, enumeration};

const INTRODUCTION: &str = "\
Every Pod of the operator serves its metrics on port 8080, without a password. They show no keys, no passwords and no
addresses of clients. [Monitoring](../production/monitoring.md) shows how to scrape them.";

const PATHS: [&str; 5] = [
    "`/metrics` has the [metrics of the operator and its clusters](#metrics-of-the-operator).",
    "`/metrics/nodes` has the [metrics of the Valkey nodes](#metrics-of-valkey-nodes) of all clusters. Only the leader
     fills this page, so you can scrape every Pod of the operator and still get each node once.",
    "`/metrics/nodes/NAMESPACE/NAME` has the metrics of the nodes of one cluster. Any Pod of the operator serves it.",
    "`/metrics/targets` lists one target for each cluster, for the HTTP service discovery of Prometheus.",
    "`/metrics/load/NAMESPACE/NAME` has the load and size of each slot of a cluster with `spec.balance`, as JSON for
     `kubectl valkey`. Only the leader serves it, and its fields may change between releases.",
];

const OPERATOR: &str = "\
A metric with the labels `valkey_namespace` and `valkey_cluster` is about one ValkeyCluster, and the leader reports it.
The labels `namespace` and `cluster` have the same values, but
[some installations overwrite them](../production/monitoring.md#thanos-and-openshift).";

const NODES: &str = "\
The operator asks the nodes at the moment of the scrape. A node that does not reply within 1 s has `redis_up` 0. A scrape
takes at most 2 s, and leaves out the nodes that it had no time to ask. With many nodes, scrape each cluster by itself.

The names and types are those of redis_exporter, so its dashboards work without an exporter in the Pods. Besides the
labels below, each metric has `valkey_namespace`, `valkey_cluster`, `valkey_pod`, `shard`, `worker` and `role`. The
labels `namespace`, `cluster` and `pod` repeat the first three. The role is `master` or `slave`, as the node reports it.";

const MORE: &str = "\
The operator adds these metrics if `--node-metrics` is `all`. The container of `spec.exporter` always serves them. A
metric is absent if the node does not report its field, which depends on its version and its modules.";

pub(super) fn metrics_page() -> Result<Page> {
    let mut page = Page::new("metrics.md", "Metrics", "the help texts of the metrics");
    page.text(INTRODUCTION);
    page.list(PATHS.map(str::to_owned));
    add_operator_metrics(&mut page)?;
    add_step_labels(&mut page);
    add_node_metrics(&mut page);
    Ok(page)
}

fn add_operator_metrics(page: &mut Page) -> Result<()> {
    let (process, own): (Vec<_>, Vec<_>) =
        operator_families()?.into_iter().partition(|(name, _)| name.starts_with("process_"));
    page.heading(2, "Metrics of the operator");
    page.text(OPERATOR);
    for (name, family) in own {
        page.name(3, &name);
        page.text(&summary(&family));
        page.text(&family.help);
    }
    page.heading(2, "Metrics of the process");
    page.text("The operator also has the usual metrics of a Prometheus client.");
    page.list(process.into_iter().map(list_item));
    Ok(())
}

fn add_step_labels(page: &mut Page) {
    page.heading(2, "Step kinds");
    page.text("The label `step` of `valkey_operator_steps_total`, and the field `step` in the log, have these values.");
    let mut kinds = StepKind::ALL.to_vec();
    kinds.sort_by_key(|kind| kind.label());
    page.list(kinds.iter().map(|kind| format!("`{}`: {}.", kind.label(), kind.words())));
    page.heading(2, "Step reasons");
    page.text("The label `why` of `valkey_operator_steps_total` says why the operator wanted a step.");
    page.list(Reason::ALL.iter().map(|reason| format!("`{reason}`: {}.", reason.words())));
}

fn add_node_metrics(page: &mut Page) {
    let basic = node_families(Detail::Basic);
    let mut more = node_families(Detail::All);
    more.retain(|name, _| !basic.contains_key(name));
    page.heading(2, "Metrics of Valkey nodes");
    page.text(NODES);
    page.list(basic.into_iter().map(list_item));
    page.heading(2, "More metrics of Valkey nodes");
    page.text(MORE);
    page.list(more.into_iter().map(list_item));
    page.text("Only the container of `spec.exporter` has this one:");
    page.list(exporter_families().into_iter().map(list_item));
}

fn summary(family: &Family) -> String {
    if family.labels.is_empty() {
        return format!("**Type:** {}.", family.kind);
    }
    format!("**Type:** {}. **Labels:** {}.", family.kind, enumeration(&family.labels, "and"))
}

fn list_item((name, family): (String, Family)) -> String {
    let by = if family.labels.is_empty() { "" } else { " by " };
    format!("`{name}` ({}{by}{}): {}", family.kind, enumeration(&family.labels, "and"), family.help)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A family of the nodes is missing from the page if no reply in `families` has its line.
    #[test]
    fn every_released_metric_is_on_the_page() {
        let interface = include_str!("../../../tests/golden/interface.txt");
        let (_, metrics) = interface.split_once("[metrics]\n").unwrap();
        let mut families = operator_families().unwrap();
        families.extend(node_families(Detail::All).into_iter().chain(exporter_families()));
        for name in metrics.lines().take_while(|line| !line.starts_with('[')) {
            assert!(families.contains_key(name), "{name}");
        }
    }
}
