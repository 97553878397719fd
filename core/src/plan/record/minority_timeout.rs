//! Maintains `status.minorityTimeoutMs`. A node that is cut off keeps its node timeout and ping interval, whatever the
//! spec has said since.

use crate::model::minority::{current_stop_ms, stops_after_ms};
use crate::view::ClusterView;

/// Returns the value to record. It only falls once every node has shown its settings.
pub(super) fn minority_timeout_ms(v: &ClusterView<'_>) -> i64 {
    if v.owned_slots().is_all() && v.listed_ids_without_reply().is_empty() {
        current_stop_ms(v.snapshot)
    } else {
        stops_after_ms(v.snapshot)
    }
}
