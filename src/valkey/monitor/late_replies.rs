//! Shortens a cluster's [ping interval](crate::model::ping_interval) as soon as one of its nodes replies late.
//!
//! If that node's worker is lost, its peers then have overdue pings by the time its monitor gives up. A pass would be
//! too late, because it waits for that node too.

use futures::future::join_all;
use tokio::time::Instant;

use crate::model::ping_interval::KEEP_SHORT_FOR;
use crate::valkey::commands;
use crate::valkey::session::SharedConnection;

/// The state that one cluster's monitors share.
#[derive(Default)]
pub(super) struct LateReplies {
    /// The short interval in milliseconds, and the nodes to send it to. `None` if the interval must stay as it is.
    pub(super) order: Option<(u32, Vec<SharedConnection>)>,
    pub(super) late_at: Option<Instant>,
    shortened_at: Option<Instant>,
}

impl LateReplies {
    /// Records a late reply, and sends the short interval in the background unless it is still in effect.
    pub(super) fn record(&mut self) {
        self.late_at = Some(Instant::now());
        let is_still_short = self.shortened_at.is_some_and(|at| at.elapsed() < KEEP_SHORT_FOR);
        let Some((ms, nodes)) = self.order.clone().filter(|_| !is_still_short) else { return };
        self.shortened_at = self.late_at;
        // If the fault is real, a pass repeats this wherever it has failed.
        tokio::spawn(async move {
            join_all(nodes.iter().map(|node| commands::set_ping_interval(node, ms))).await
        });
    }
}
