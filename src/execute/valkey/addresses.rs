//! Disconnects, refuses and readmits the applications that must move to another node.

use super::ValkeyExecutor;
use super::outcome::{Done, refusal_error};
use crate::model::Target;
use crate::model::acl::is_on;
use crate::model::addresses::refusal::{marker_of, refused_users};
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

    /// Disables the users of applications, and closes their connections.
    pub(in crate::execute) async fn refuse_clients(&self, on: &Target) -> Done {
        disable_users(self.identified(on).await?.as_ref()).await.map_err(|e| refusal_error(on, &e))?;
        self.close_clients(on, Clients::All).await
    }

    pub(super) async fn admit_clients(&self, on: &Target) -> Done {
        enable_users(self.identified(on).await?.as_ref()).await.map_err(|e| refusal_error(on, &e))
    }
}

async fn disable_users(node: &dyn Connection) -> Result<(), ValkeyError> {
    for (user, rules) in commands::acl_list(node).await? {
        if is_on(&rules) && !user.starts_with('_') {
            // One burst, so that an operator which freezes here cannot disable a user whose marker is gone.
            let marker = marker_of(&user);
            let burst = [&marker, &user].map(|name| vec!["ACL", "SETUSER", name, "off"]);
            node.call_many(&burst).await.into_iter().try_for_each(|reply| reply?.ok())?;
        }
    }
    Ok(())
}

async fn enable_users(node: &dyn Connection) -> Result<(), ValkeyError> {
    let users = commands::acl_list(node).await?;
    for user in refused_users(&users).filter(|user| users.contains_key(*user)) {
        commands::acl_setuser(node, user, &["on"]).await?;
    }
    // A client whose login has failed may not try again on the same connection.
    disconnect(node, Clients::All).await?;
    for user in refused_users(&users) {
        commands::acl_deluser(node, &marker_of(user)).await?;
    }
    Ok(())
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
