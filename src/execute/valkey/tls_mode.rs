//! Switches nodes between plaintext and TLS. Verifies every node's identity before changing any of
//! them.

use std::sync::Arc;

use futures::FutureExt;

use super::outcome::{NodeResult, refusal_error};
use super::{PARALLEL, QueriedNode, ValkeyExecutor};
use crate::model::{Target, TlsMode};
use crate::util::parallel;
use crate::valkey::commands;
use crate::valkey::connection::Connection;

impl ValkeyExecutor {
    pub(super) async fn switch_tls_mode(&self, targets: &[Target], mode: TlsMode) -> NodeResult {
        let queried: Vec<QueriedNode> =
            self.query_nodes(targets).await.into_iter().map(|(_, queried)| queried).collect();
        let mut nodes: Vec<(&Target, Arc<dyn Connection>)> = Vec::with_capacity(targets.len());
        for (target, queried) in targets.iter().zip(queried) {
            nodes.push((target, queried?.0));
        }
        let switch_node = |(target, node): (&Target, Arc<dyn Connection>)| {
            let target = target.clone();
            async move {
                commands::switch_tls_mode(node.as_ref(), mode).await.map_err(|e| refusal_error(&target, &e))
            }
            .boxed()
        };
        let results = parallel::join_limited(nodes.into_iter().map(switch_node).collect(), PARALLEL).await;
        results.into_iter().find_map(Result::err).map_or(Ok(()), Err)
    }
}
