//! Lists which scripts run against real processes, on which Valkey versions, and why the others are
//! excluded.

/// The scripts that run by default: one per kind of event, on several Valkey versions where their
/// behaviour differs.
pub(crate) const DEFAULT_SCRIPTS: &[(&str, Option<&str>)] = &[
    // Start the longest script first, so that the others run concurrently with it.
    ("upgrade_8_0_to_9_1", None),
    ("scale_out_3_to_4", Some("8.1.1")),
    ("create_3x1", Some("8.0.1")),
    ("primary_killed_with_replica", Some("8.1.1")),
    ("replicas_raised_and_lowered", Some("8.0.1")),
    ("scale_out_3_to_4", None),
    ("operator_dies_while_forming", None),
    ("cordon", None),
    ("worker_cut_off", None),
    ("hidden_while_newcomers_join", None),
    ("api_away_while_upgrading", None),
    ("worker_shuts_down", None),
    ("shard_killed", None),
    ("rotation", None),
    ("labels_altered", None),
];

/// Extra runs on older versions for `SCRIPTS=all`, in addition to each script's own version.
pub(crate) const OLDER_VERSIONS: &[(&str, &str)] = &[
    ("create_3x1", "8.0.1"),
    ("create_3x1", "8.1.1"),
    ("primary_killed_with_replica", "8.0.1"),
    ("primary_killed_with_replica", "8.1.1"),
    ("scale_out_3_to_4", "8.0.1"),
    ("scale_out_3_to_4", "8.1.1"),
    ("scale_in_4_to_3", "8.0.1"),
    ("replicas_raised_and_lowered", "8.0.1"),
    ("replicas_raised_and_lowered", "8.1.1"),
    ("primary_deleted", "8.0.1"),
];

/// Scripts that cannot run here, each with its reason. Most need root or depend on simulated data
/// sizes.
pub(crate) const EXCLUDED: &[(&str, &str)] = &[
    (
        "cut_in_two_while_forming",
        "only the simulation keeps both sides running and can tell which kills a shard survives",
    ),
    (
        "force_deleted_while_forming",
        "it needs a Pod cache that lags by 0.9 s, and a real watch cannot be delayed that precisely",
    ),
    ("retired_without_a_primary", "it needs a lagging Pod cache, and events tenths of a second apart"),
    ("sampled_declared_dead", NEEDS_MANY_WORKERS),
    ("sampled_shard_given_up", NEEDS_MANY_WORKERS),
    ("scale_in_would_not_fit", "its 1,500-byte maxmemory only works in the simulation"),
    ("target_dies_half_way", "only the simulation can tell which kills a shard survives"),
    ("hand_over_requested", "the sandbox requests planned failovers in `plugin_commands`"),
    ("addresses_switched", "it needs kube-proxy; the sandbox runs it as `switched_addresses`"),
    ("services_deleted", "it needs kube-proxy; the sandbox runs it in `stable_addresses`"),
    ("balance_classic_8_1", NEEDS_SIMULATED_LOAD),
    ("balance_hot_key", NEEDS_SIMULATED_LOAD),
    ("balance_memory", NEEDS_SIMULATED_LOAD),
    ("balance_operator_dies", NEEDS_SIMULATED_LOAD),
    ("balance_primary_killed", NEEDS_SIMULATED_LOAD),
    ("balance_round", NEEDS_SIMULATED_LOAD),
    ("balance_switched_off", NEEDS_SIMULATED_LOAD),
    ("balance_target_fills_up", NEEDS_SIMULATED_LOAD),
    ("balance_then_scale", NEEDS_SIMULATED_LOAD),
    ("balance_while_scaling_in", NEEDS_SIMULATED_LOAD),
    ("balance_while_scaling_out", NEEDS_SIMULATED_LOAD),
    ("by_hand_delslots", BY_HAND),
    ("by_hand_reset", BY_HAND),
    ("by_hand_reshard", BY_HAND),
    ("fragmentation_cpu_limit", NEEDS_MEMORY_LIMIT),
    ("fragmentation_defragmented", NEEDS_MEMORY_LIMIT),
    ("fragmentation_replaced", NEEDS_MEMORY_LIMIT),
    ("full_cache_scale_in", NEEDS_MEMORY_LIMIT),
    ("full_evictions", NEEDS_MEMORY_LIMIT),
    ("full_first_replica", NEEDS_MEMORY_LIMIT),
    ("full_large_pages", NEEDS_MEMORY_LIMIT),
    ("full_restart", NEEDS_MEMORY_LIMIT),
    ("full_stale_copy_promoted", NEEDS_MEMORY_LIMIT),
    ("full_stalled_readers", NEEDS_MEMORY_LIMIT),
    ("loans_deferred", NEEDS_MEMORY_LIMIT),
    ("loans_for_every_fork", NEEDS_MEMORY_LIMIT),
    ("loans_not_returned", NEEDS_MEMORY_LIMIT),
    ("loans_operator_restarted", NEEDS_MEMORY_LIMIT),
    ("long_script", NEEDS_MEMORY_LIMIT),
    ("memory_limit_too_low", NEEDS_MEMORY_LIMIT),
    ("one_way_cut", "only the simulation supports one-way partitions"),
    ("remedy_no_room", "only the simulated user applies the suggested remedies"),
    ("refill_after_scaling", NEEDS_BACKUP),
    ("remedy_restore_memory", NEEDS_BACKUP),
    ("runaway_script", "the end-to-end tests run such a script"),
    ("remedy_restore_shards", NEEDS_BACKUP),
    ("restore_balanced", NEEDS_BACKUP),
    ("in_sync_crash", NEEDS_BACKUP),
    ("journal_by_key", NEEDS_BACKUP),
    ("journal_migration_source_lost", NEEDS_BACKUP),
    ("journal_migration_target_lost", NEEDS_BACKUP),
    ("journal_power_cut", NEEDS_BACKUP),
    ("restart_in_place", NEEDS_BACKUP),
    ("rewind", NEEDS_BACKUP),
    ("workers_vanish", NEEDS_BACKUP),
    ("generated_password", "the sandbox covers this in `secure_start`"),
    ("copies_differ_after_failover", DAMAGED_COPY),
    ("copies_primary_dies_in_repair", DAMAGED_COPY),
    ("copies_repaired", DAMAGED_COPY),
    ("stale_election_refilled", NEEDS_BACKUP),
    ("stale_election_served_long", NEEDS_BACKUP),
    ("stale_replica_refilled", NEEDS_BACKUP),
];

const NEEDS_SIMULATED_LOAD: &str =
    "it needs simulated per-slot load, and events timed to the start of rebalancing";
const NEEDS_MANY_WORKERS: &str = "it needs 16 workers, so that some peer lists are inferred";
const NEEDS_BACKUP: &str = "it needs a transfer Pod, backup storage and a memory limit";
const DAMAGED_COPY: &str = "`copy_comparison` damages real replicas";
const BY_HAND: &str = "the sandbox covers manual commands in `by_hand`";
const NEEDS_MEMORY_LIMIT: &str = "it needs a memory limit and load; the sandbox runs it as `memory_pressure`";
