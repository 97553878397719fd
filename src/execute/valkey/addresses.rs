//! Disconnects the applications that must move to another node.

use super::ValkeyExecutor;
use super::outcome::{Done, refusal_error};
use crate::model::Target;
use crate::model::step::Clients;
use crate::valkey::{Connection, ValkeyError, commands, pause};

/// How long a primary holds writes before it closes connections, in milliseconds. The pause ends by
/// itself, and does not shorten a longer one (`pauseActions` of Valkey 8.0 to 9.1).
const HOLD_MS: u64 = 100;

impl ValkeyExecutor {
    pub(super) async fn close_clients(&self, on: &Target, which: Clients) -> Done {
        let (node, facts) = self.facts(on).await?;
        if !facts.own.slots.is_empty() {
            // The replies to executed writes are sent first, so that no client repeats one.
            pause::pause_writes(node.as_ref(), HOLD_MS).await.map_err(|e| refusal_error(on, &e))?;
        }
        disconnect(node.as_ref(), which).await.map_err(|e| refusal_error(on, &e))
    }
}

async fn disconnect(node: &dyn Connection, which: Clients) -> Result<(), ValkeyError> {
    if which == Clients::All {
        let users = commands::acl_list(node).await?;
        let of_applications = users.keys().map(String::as_str).filter(|user| !user.starts_with('_'));
        return commands::disconnect_users(node, of_applications).await;
    }
    let mut ids = Vec::new();
    for client in commands::applications(node).await? {
        let is_spared = client.is_subscriber || (client.is_reader && which == Clients::Writers);
        if !is_spared {
            ids.push(client.id.to_string());
        }
    }
    commands::disconnect_ids(node, &ids).await
}
