//! Tests networks that are slow, lossy, flapping or half broken. Each case checks keys, offsets or confirmations, and
//! messages only for the names of Pods and workers.
//!
//! * `pair`: a shard with its two members on known workers
//! * `writer`: clients that write from a worker
//! * the other files: the cases

mod api_connections;
mod flapping;
mod packet_loss;
mod pair;
mod separation;
mod slow_link;
mod slow_sync;
mod writer;

use futures::FutureExt;

use crate::harness::context::Suite::{Ci, Full};
use crate::scenarios::full_nodes::cases::{FnCase, fn_case, run_selected};
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "the operator repairs around slow, flapping and separated workers, and reports what a lagging replica loses",
    run: |context| run_selected(context, &ALL_CASES).boxed_local(),
};

const ALL_CASES: [FnCase; 11] = [
    fn_case("slow-replica", Ci, |t| slow_link::replica_is_replaced(t).boxed_local()),
    fn_case("slow-crash", Full, |t| slow_link::crash_reports_loss(t).boxed_local()),
    fn_case("slow-waitaof", Full, |t| slow_link::confirmations_resume(t).boxed_local()),
    fn_case("slow-hand-over", Full, |t| slow_link::deleted_primary_hands_over(t).boxed_local()),
    fn_case("slow-sync", Full, |t| slow_sync::one_sync_is_enough(t).boxed_local()),
    fn_case("flapping", Full, |t| flapping::worker_gets_no_primary_back(t).boxed_local()),
    fn_case("separated-members", Full, |t| separation::replica_moves(t).boxed_local()),
    fn_case("separated-journal", Full, |t| separation::journal_moves(t).boxed_local()),
    fn_case("separated-leader", Full, |t| separation::serving_primary_is_not_lost(t).boxed_local()),
    fn_case("silent-api", Ci, |t| api_connections::crash_is_repaired(t).boxed_local()),
    fn_case("packet-loss", Full, |t| packet_loss::nothing_changes(t).boxed_local()),
];
