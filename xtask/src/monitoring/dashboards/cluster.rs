//! The per-cluster dashboard: shards, nodes and operator activity.
//!
//! In queries, `@` expands to the label matchers for the selected cluster.

use super::grafana::{Dashboard, POD_COLOURS, Panel, Row, View};

const POD_LEGEND: &str = "{{valkey_pod}}";

pub(super) const DASHBOARD: Dashboard = Dashboard {
    uid: "valkey-cluster",
    title: "Valkey / Cluster",
    description: "The shards and nodes of a Valkey cluster",
    multi_select: false,
    rows: &[
        Row { title: "State", panels: STATE },
        Row { title: "Load", panels: LOAD },
        Row { title: "Keys and errors", panels: KEYS },
        Row { title: "Balance", panels: BALANCE },
        Row { title: "Replication", panels: REPLICATION },
        Row { title: "Changes", panels: CHANGES },
    ],
};

const STATE: &[Panel] = &[
    Panel {
        title: "Shards by state",
        description: "short: fewer in-sync replicas than the spec requires; lost: no responsive primary",
        view: View::Numbers(&[("lost", "red"), ("short", "orange")]),
        columns: 8,
        unit: "short",
        queries: &[("max by (state) (valkey_operator_shards{@})", "{{state}}")],
    },
    Panel {
        title: "Pods by state",
        description: "Valkey Pods in the cluster",
        view: View::Numbers(POD_COLOURS),
        columns: 10,
        unit: "short",
        queries: &[("max by (state) (valkey_operator_members{@})", "{{state}}")],
    },
    Panel {
        title: "Certificate",
        description: "Time until the certificate or its CA expires; empty without TLS",
        view: View::Numbers(&[]),
        columns: 6,
        unit: "s",
        queries: &[("min(valkey_operator_certificate_expires_timestamp_seconds{@}) - time()", "left")],
    },
    Panel {
        title: "Nodes",
        description: "Whether the node responds to the operator",
        view: View::States([("down", "red"), ("up", "green")]),
        columns: 12,
        unit: "short",
        queries: &[("max by (valkey_pod) (redis_up{@})", POD_LEGEND)],
    },
    Panel {
        title: "Roles",
        description: "Each shard has one primary. A node that does not respond has no role",
        view: View::States([("replica", "blue"), ("primary", "orange")]),
        columns: 12,
        unit: "short",
        queries: &[(
            "max by (shard, valkey_pod) (redis_up{@, role=\"master\"}) or 0 * max by (shard, valkey_pod) \
             (redis_up{@, role=\"slave\"})",
            "{{shard}}: {{valkey_pod}}",
        )],
    },
];

const LOAD: &[Panel] = &[
    Panel {
        title: "Commands",
        description: "Commands per second",
        view: View::Lines,
        columns: 8,
        unit: "ops",
        queries: &[(
            "sum by (valkey_pod) (rate(redis_commands_processed_total{@}[$__rate_interval]))",
            POD_LEGEND,
        )],
    },
    Panel {
        title: "Latency",
        description: "The longest wait for a reply to the operator's health checks, which queue behind slow commands",
        view: View::Lines,
        columns: 8,
        unit: "s",
        queries: &[("max by (valkey_pod) (valkey_slowest_reply_seconds{@})", POD_LEGEND)],
    },
    Panel {
        title: "Command duration",
        description: "Average execution time of a command",
        view: View::Lines,
        columns: 8,
        unit: "µs",
        queries: &[(
            "sum by (valkey_pod) (rate(redis_eventloop_duration_cmd_sum_usec_total{@}[$__rate_interval])) \
             / sum by (valkey_pod) (rate(redis_commands_processed_total{@}[$__rate_interval]))",
            POD_LEGEND,
        )],
    },
    Panel {
        title: "Hit rate",
        description: "Percentage of reads that found their key",
        view: View::Lines,
        columns: 12,
        unit: "percentunit",
        queries: &[(
            "sum by (shard) (rate(redis_keyspace_hits_total{@}[$__rate_interval])) / sum by (shard) \
             (rate(redis_keyspace_hits_total{@}[$__rate_interval]) + \
             rate(redis_keyspace_misses_total{@}[$__rate_interval]))",
            "shard {{shard}}",
        )],
    },
    Panel {
        title: "Clients",
        description: "Client connections",
        view: View::Lines,
        columns: 12,
        unit: "short",
        queries: &[("max by (valkey_pod) (redis_connected_clients{@})", POD_LEGEND)],
    },
    Panel {
        title: "Memory",
        description: "Used memory",
        view: View::Lines,
        columns: 8,
        unit: "bytes",
        queries: &[("max by (valkey_pod) (redis_memory_used_bytes{@})", POD_LEGEND)],
    },
    Panel {
        title: "Memory utilisation",
        description: "Used memory as a percentage of maxmemory, or of the worker node's memory if maxmemory is not \
                set",
        view: View::Lines,
        columns: 8,
        unit: "percentunit",
        queries: &[(
            "max by (valkey_pod) (redis_memory_used_bytes{@} / (redis_memory_max_bytes > 0 or \
             redis_total_system_memory_bytes))",
            POD_LEGEND,
        )],
    },
    Panel {
        title: "Main thread CPU usage",
        description: "At 100%, the node is saturated",
        view: View::Lines,
        columns: 8,
        unit: "percentunit",
        queries: &[(
            "sum by (valkey_pod) (rate(redis_cpu_user_main_thread_seconds_total{@}[$__rate_interval]) + \
             rate(redis_cpu_sys_main_thread_seconds_total{@}[$__rate_interval]))",
            POD_LEGEND,
        )],
    },
    Panel {
        title: "Network input",
        description: "Bytes received per second, including replication traffic",
        view: View::Lines,
        columns: 12,
        unit: "Bps",
        queries: &[(
            "sum by (valkey_pod) (rate(redis_net_input_bytes_total{@}[$__rate_interval]))",
            POD_LEGEND,
        )],
    },
    Panel {
        title: "Network output",
        description: "Bytes sent per second, including replication traffic",
        view: View::Lines,
        columns: 12,
        unit: "Bps",
        queries: &[(
            "sum by (valkey_pod) (rate(redis_net_output_bytes_total{@}[$__rate_interval]))",
            POD_LEGEND,
        )],
    },
];

const KEYS: &[Panel] = &[
    Panel {
        title: "Keys",
        description: "Keys on each primary, across all databases",
        view: View::Lines,
        columns: 8,
        unit: "short",
        queries: &[(
            "max by (shard) (sum by (shard, valkey_pod) (redis_db_keys{@, role=\"master\"}) or 0 * max by \
             (shard, valkey_pod) (redis_up{@, role=\"master\"}))",
            "shard {{shard}}",
        )],
    },
    Panel {
        title: "Evicted and expired keys",
        description: "Keys removed per second on the primaries, due to memory pressure or TTL expiry",
        view: View::Lines,
        columns: 8,
        unit: "ops",
        queries: &[
            ("sum(rate(redis_evicted_keys_total{@, role=\"master\"}[$__rate_interval]))", "evicted"),
            ("sum(rate(redis_expired_keys_total{@, role=\"master\"}[$__rate_interval]))", "expired"),
        ],
    },
    Panel {
        title: "Errors",
        description: "Error replies per second, by prefix. MOVED and ASK are client redirects",
        view: View::Lines,
        columns: 8,
        unit: "ops",
        queries: &[("sum by (err) (rate(redis_errors_total{@}[$__rate_interval]))", "{{err}}")],
    },
];

const BALANCE: &[Panel] = &[
    Panel {
        title: "Shard load",
        description: "Load relative to the average shard; empty without spec.balance",
        view: View::Lines,
        columns: 12,
        unit: "percentunit",
        queries: &[("max by (shard) (valkey_operator_shard_load_ratio{@})", "shard {{shard}}")],
    },
    Panel {
        title: "Hottest slot load",
        description: "Load relative to the average shard. Rebalancing cannot bring the busiest shard below this",
        view: View::Lines,
        columns: 8,
        unit: "percentunit",
        queries: &[("max(valkey_operator_hottest_slot_ratio{@})", "hottest slot")],
    },
    Panel {
        title: "Hottest slot",
        description: "The slot with the highest load; empty without spec.balance",
        view: View::Numbers(&[]),
        columns: 4,
        unit: "none",
        queries: &[("max(valkey_operator_hottest_slot{@})", "slot")],
    },
];

const REPLICATION: &[Panel] = &[
    Panel {
        title: "Replication lag",
        description: "Bytes that a replica has not received yet",
        view: View::Lines,
        columns: 12,
        unit: "bytes",
        queries: &[(
            "clamp_min(max by (shard) (redis_master_repl_offset{@, role=\"master\"}) - on (shard) \
             group_right () max by (shard, valkey_pod) (redis_slave_repl_offset{@, role=\"slave\"}), 0)",
            POD_LEGEND,
        )],
    },
    Panel {
        title: "Replication links",
        description: "Whether a replica is connected to its primary",
        view: View::States([("down", "red"), ("up", "green")]),
        columns: 12,
        unit: "short",
        queries: &[("max by (valkey_pod) (redis_master_link_up{@, role=\"slave\"})", POD_LEGEND)],
    },
];

const CHANGES: &[Panel] = &[
    Panel {
        title: "Slots moved",
        description: "Slots migrated per second",
        view: View::Lines,
        columns: 8,
        unit: "short",
        queries: &[("sum(rate(valkey_operator_migrated_slots_total{@}[$__rate_interval]))", "slots")],
    },
    // Avoid `increase`, which extrapolates and can show one event as two.
    Panel {
        title: "Failovers and purges",
        description: "Replicas that replaced a dead primary, shards that lost all copies, and intentional \
                deletions of all keys",
        view: View::Lines,
        columns: 8,
        unit: "short",
        queries: &[
            (
                "sum(clamp_min(valkey_operator_forced_failovers_total{@} - \
                 valkey_operator_forced_failovers_total{@} offset $__rate_interval, 0))",
                "forced failovers",
            ),
            (
                "sum(clamp_min(valkey_operator_shards_lost_total{@} - valkey_operator_shards_lost_total{@} \
                 offset $__rate_interval, 0))",
                "shards that lost their data",
            ),
            (
                "sum(clamp_min(valkey_operator_purges_total{@} - valkey_operator_purges_total{@} offset \
                 $__rate_interval, 0))",
                "purges",
            ),
        ],
    },
    Panel {
        title: "Blocked steps",
        description: "Steps that are currently blocked, by reason",
        view: View::Lines,
        columns: 8,
        unit: "short",
        queries: &[(
            "sum by (code) (valkey_operator_blocked{@}) or label_replace(0 * \
             count(valkey_operator_shards{@}), \"code\", \"none\", \"\", \"\")",
            "{{code}}",
        )],
    },
];
