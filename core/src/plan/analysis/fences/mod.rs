//! The [fences](crate::model::fence) of each failover mode.
//!
//! | Mode | The fence | Without an operator |
//! |---|---|---|
//! | [`fast`] | trips when the operator stops renewing it | a clean exit removes it |
//! | [`safe`] | is always in force, and recorded in `status.inSync` | it stays |

pub mod fast;
pub(crate) mod safe;

use crate::model::NodeReport;
use crate::model::fence::SUSPENDED_TIMEOUT_MS;
use crate::model::valkey_config::NODE_TIMEOUT;
use crate::view::Member;
use crate::view::member::is_connected_to;

/// Whether the member is this primary or acknowledges its writes, even if the member lags or is about to leave.
pub(crate) fn is_synced_copy_of(member: &Member<'_>, primary: &NodeReport) -> bool {
    member.node().is_some_and(|node| node.id == primary.id) || is_connected_to(member, primary)
}

/// Whether `cluster-node-timeout` is suspended on the node, so that it serves without a majority.
pub(crate) fn has_suspended_timeout(node: &NodeReport) -> bool {
    node.config.get(NODE_TIMEOUT).is_some_and(|ms| ms.parse() == Ok(SUSPENDED_TIMEOUT_MS))
}
