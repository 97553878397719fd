//! Maintains `status.minorityTimeoutMs`. A node that is cut off keeps its node timeout and ping interval, whatever the
//! spec has said since.

use crate::model::minority::current_stop_ms;
use crate::view::ClusterView;

/// Returns the value to record. It only falls once every node has shown its settings.
pub(super) fn minority_timeout_ms(v: &ClusterView<'_>) -> i64 {
    let current_ms = current_stop_ms(v.snapshot);
    let all_respond = v.owned_slots().is_all() && v.listed_ids_without_reply().is_empty();
    if all_respond { current_ms } else { current_ms.max(v.snapshot.recorded.minority_timeout_ms) }
}
