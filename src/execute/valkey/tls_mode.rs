//! Switches nodes between plaintext and TLS. Verifies every node's identity before changing any of
//! them.

use std::sync::Arc;

use futures::FutureExt;

use super::outcome::{Done, refusal_error};
use super::{PARALLEL, QueriedNode, ValkeyExecutor};
use crate::model::{Target, TlsMode};
use crate::util::parallel;
use crate::valkey::commands;
use crate::valkey::connection::Connection;

impl ValkeyExecutor {
    pub(super) async fn switch_tls_mode(&self, on: &[Target], to: TlsMode) -> Done {
        let queried: Vec<QueriedNode> =
            self.facts_of(on).await.into_iter().map(|(_, queried)| queried).collect();
        let mut nodes: Vec<(&Target, Arc<dyn Connection>)> = Vec::with_capacity(on.len());
        for (target, queried) in on.iter().zip(queried) {
            nodes.push((target, queried?.0));
        }
        let switch_node = |(target, node): (&Target, Arc<dyn Connection>)| {
            let target = target.clone();
            async move {
                commands::switch_tls_mode(node.as_ref(), to).await.map_err(|e| refusal_error(&target, &e))
            }
            .boxed()
        };
        let results = parallel::join_limited(nodes.into_iter().map(switch_node).collect(), PARALLEL).await;
        results.into_iter().find_map(Result::err).map_or(Ok(()), Err)
    }
}
