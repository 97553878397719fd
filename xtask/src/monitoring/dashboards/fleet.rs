//! The fleet dashboard: an overview of all clusters and the operator.
//!
//! In queries, `@` expands to the label matchers for the selected clusters.
//!
//! Series labelled with a reason only appear once that reason occurs. Queries therefore end in `or 0 * ...`,
//! which yields 0 while the operator is reporting, and no data when it is not.

use super::grafana::{Dashboard, POD_COLOURS, Panel, Row, View};

const CLUSTER_LEGEND: &str = "{{valkey_namespace}}/{{valkey_cluster}}";

pub(super) const DASHBOARD: Dashboard = Dashboard {
    uid: "valkey-fleet",
    title: "Valkey / Fleet",
    description: "All clusters managed by the Valkey Cluster operator, and the operator itself",
    multi_select: true,
    rows: &[
        Row { title: "Clusters", panels: CLUSTERS },
        Row { title: "Load", panels: LOAD },
        Row { title: "Changes", panels: CHANGES },
        Row { title: "Operator (all clusters)", panels: OPERATOR },
    ],
};

const CLUSTERS: &[Panel] = &[
    Panel {
        title: "Clusters by state",
        description: "Complete: every shard has a primary and all its replicas in sync",
        view: View::Numbers(&[("shard down", "red"), ("missing replicas", "orange")]),
        columns: 12,
        unit: "short",
        queries: &[
            (
                "count(max by (valkey_namespace, valkey_cluster) (valkey_operator_shards{@, \
                 state=\"ready\"}) > 0 unless max by (valkey_namespace, valkey_cluster) \
                 (valkey_operator_shards{@, state!=\"ready\"}) > 0) or 0 * count(valkey_operator_shards{@})",
                "complete",
            ),
            (
                "count(max by (valkey_namespace, valkey_cluster) (valkey_operator_shards{@, \
                 state=\"short\"}) > 0 unless max by (valkey_namespace, valkey_cluster) \
                 (valkey_operator_shards{@, state=\"lost\"}) > 0) or 0 * count(valkey_operator_shards{@})",
                "missing replicas",
            ),
            (
                "count(max by (valkey_namespace, valkey_cluster) (valkey_operator_shards{@, \
                 state=\"lost\"}) > 0) or 0 * count(valkey_operator_shards{@})",
                "shard down",
            ),
            (
                "count(max by (valkey_namespace, valkey_cluster) (valkey_operator_shards{@}) == 0) or 0 * \
                 count(valkey_operator_shards{@})",
                "not formed",
            ),
        ],
    },
    Panel {
        title: "Pods by state",
        description: "Valkey Pods in all selected clusters",
        view: View::Numbers(POD_COLOURS),
        columns: 12,
        unit: "short",
        queries: &[("sum by (state) (valkey_operator_members{@})", "{{state}}")],
    },
    Panel {
        title: "Shards without a primary",
        description: "Their keys cannot be read or written",
        view: View::Lines,
        columns: 8,
        unit: "short",
        queries: &[(
            "max by (valkey_namespace, valkey_cluster) (valkey_operator_shards{@, state=\"lost\"})",
            CLUSTER_LEGEND,
        )],
    },
    Panel {
        title: "Shards missing replicas",
        description: "Still serving, but with fewer in-sync replicas than the spec requires",
        view: View::Lines,
        columns: 8,
        unit: "short",
        queries: &[(
            "max by (valkey_namespace, valkey_cluster) (valkey_operator_shards{@, state=\"short\"})",
            CLUSTER_LEGEND,
        )],
    },
    Panel {
        title: "Pods not ready",
        description: "Pending, joining, unresponsive, exited or leaving",
        view: View::Lines,
        columns: 8,
        unit: "short",
        queries: &[(
            "sum by (valkey_namespace, valkey_cluster) (valkey_operator_members{@, state!=\"ready\"})",
            CLUSTER_LEGEND,
        )],
    },
];

const LOAD: &[Panel] = &[
    Panel {
        title: "Commands",
        description: "Commands per second, on all nodes of a cluster",
        view: View::Lines,
        columns: 8,
        unit: "ops",
        queries: &[(
            "sum by (valkey_namespace, valkey_cluster) \
             (rate(redis_commands_processed_total{@}[$__rate_interval]))",
            CLUSTER_LEGEND,
        )],
    },
    Panel {
        title: "Memory",
        description: "Memory used by primaries, excluding replicas",
        view: View::Lines,
        columns: 8,
        unit: "bytes",
        queries: &[(
            "sum by (valkey_namespace, valkey_cluster) (redis_memory_used_bytes{@, role=\"master\"})",
            CLUSTER_LEGEND,
        )],
    },
    Panel {
        title: "Fullest shard",
        description: "Memory used by each cluster's fullest primary, as a percentage of maxmemory, or of the \
                worker node's memory if maxmemory is not set",
        view: View::Lines,
        columns: 8,
        unit: "percentunit",
        queries: &[(
            "max by (valkey_namespace, valkey_cluster) (redis_memory_used_bytes{@, role=\"master\"} / \
             (redis_memory_max_bytes > 0 or redis_total_system_memory_bytes))",
            CLUSTER_LEGEND,
        )],
    },
];

const CHANGES: &[Panel] = &[
    Panel {
        title: "Clusters not Ready",
        description: "1 while the Ready condition is false, for example during a change or repair",
        view: View::Lines,
        columns: 8,
        unit: "short",
        queries: &[(
            "1 - max by (valkey_namespace, valkey_cluster) (valkey_operator_condition{@, \
             condition=\"Ready\"})",
            CLUSTER_LEGEND,
        )],
    },
    Panel {
        title: "Blocked steps",
        description: "Steps that are currently blocked, by reason",
        view: View::Lines,
        columns: 8,
        unit: "short",
        queries: &[(
            "sum by (valkey_namespace, valkey_cluster, code) (valkey_operator_blocked{@}) or \
             label_replace(0 * sum by (valkey_namespace, valkey_cluster) (valkey_operator_shards{@}), \
             \"code\", \"none\", \"\", \"\")",
            "{{valkey_namespace}}/{{valkey_cluster}} {{code}}",
        )],
    },
    // Avoid `increase`, which extrapolates and can show one event as two.
    Panel {
        title: "Forced failovers",
        description: "Replicas that replaced a dead primary",
        view: View::Lines,
        columns: 8,
        unit: "short",
        queries: &[(
            "sum by (valkey_namespace, valkey_cluster) (clamp_min(valkey_operator_forced_failovers_total{@} \
             - valkey_operator_forced_failovers_total{@} offset $__rate_interval, 0))",
            CLUSTER_LEGEND,
        )],
    },
];

const OPERATOR: &[Panel] = &[
    Panel {
        title: "Leader",
        description: "Exactly one Pod should be the leader",
        view: View::States([("standby", "text"), ("leader", "green")]),
        columns: 8,
        unit: "short",
        queries: &[("max by (pod) (valkey_operator_leader)", "{{pod}}")],
    },
    Panel {
        title: "Operations",
        description: "Steps completed per second, by reason: Upgrade, Scale, Evacuate, Repair, …",
        view: View::Lines,
        columns: 8,
        unit: "ops",
        queries: &[(
            "sum by (why) (rate(valkey_operator_steps_total{outcome=\"done\"}[$__rate_interval]))",
            "{{why}}",
        )],
    },
    Panel {
        title: "Reconciliation errors",
        description: "Errors per second, by reason. Reasons starting with api_ are failed API server requests",
        view: View::Lines,
        columns: 8,
        unit: "ops",
        queries: &[(
            "sum by (reason) \
             (rate(valkey_operator_reconcile_errors_total{reason!=\"not_leading\"}[$__rate_interval])) or \
             label_replace(0 * count(valkey_operator_leader), \"reason\", \"none\", \"\", \"\")",
            "{{reason}}",
        )],
    },
    Panel {
        title: "Reconciliation duration",
        description: "99th percentile, by phase",
        view: View::Lines,
        columns: 6,
        unit: "s",
        queries: &[(
            "histogram_quantile(0.99, sum by (le, part) \
             (rate(valkey_operator_reconcile_part_duration_seconds_bucket[$__rate_interval])))",
            "{{part}}",
        )],
    },
    Panel {
        title: "Reconciliations",
        description: "Reconciliations per second",
        view: View::Lines,
        columns: 6,
        unit: "ops",
        queries: &[("sum by (pod) (rate(valkey_operator_reconciles_total[$__rate_interval]))", "{{pod}}")],
    },
    Panel {
        title: "Operator CPU usage",
        description: "CPU cores used by the operator",
        view: View::Lines,
        columns: 6,
        unit: "short",
        queries: &[(
            "sum by (pod) (rate(process_cpu_seconds_total[$__rate_interval]) and on (job, instance) \
             valkey_operator_build_info)",
            "{{pod}}",
        )],
    },
    Panel {
        title: "Operator memory",
        description: "Resident memory",
        view: View::Lines,
        columns: 6,
        unit: "bytes",
        queries: &[(
            "sum by (pod) (process_resident_memory_bytes and on (job, instance) \
             valkey_operator_build_info)",
            "{{pod}}",
        )],
    },
];
