//! The ways of clients to a node: checks where a Service leads, and closes connections.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use super::ValkeyExecutor;
use super::outcome::{Done, refusal_error, stale_error};
use crate::model::Target;
use crate::resources::system_users::{BACKUP_USER, RESTORE_USER, SYSTEM_USERS};
use crate::valkey::connection::{CommandTimeouts, ConnectOptions};
use crate::valkey::{commands, pause};

/// Time limit of a connection through a Service. One that kube-proxy does not know yet times out,
/// and the next pass tries again.
const THROUGH_SERVICE: Duration = Duration::from_millis(200);

/// How long a primary holds writes before it closes connections, in milliseconds. The pause ends by
/// itself, and does not shorten a longer one (`pauseActions` of Valkey 8.0 to 9.1).
const HOLD_MS: u64 = 100;

impl ValkeyExecutor {
    /// Checks that a new connection to the Service with this address arrives at this node.
    pub(super) async fn check_route(&self, service: IpAddr, to: &Target) -> Done {
        let (access, ports) = self.access.towards(SocketAddr::new(to.ip, self.ports.client));
        let access = ConnectOptions {
            limits: CommandTimeouts { connect: THROUGH_SERVICE, ..access.limits },
            ..access
        };
        for port in ports.iter().map(SocketAddr::port) {
            if let Ok(node) = self.connector.connect(SocketAddr::new(service, port), &access).await
                && commands::my_id(node.as_ref()).await.is_ok_and(|id| id == to.node)
            {
                return Ok(());
            }
        }
        Err(stale_error(to, &format!("the Service at {service} does not route to it yet")))
    }

    /// Closes the connections of all users but the operator's own, once these Services lead to
    /// these nodes.
    pub(super) async fn close_clients(&self, on: &Target, after: &[(IpAddr, Target)]) -> Done {
        for (service, to) in after {
            self.check_route(*service, to).await?;
        }
        let (node, facts) = self.facts(on).await?;
        if !facts.own.slots.is_empty() {
            // The replies to executed writes are sent first, so that no client repeats one.
            pause::pause_writes(node.as_ref(), HOLD_MS).await.map_err(|e| refusal_error(on, &e))?;
        }
        let users = commands::acl_list(node.as_ref()).await.map_err(|e| refusal_error(on, &e))?;
        let is_own =
            |user: &str| SYSTEM_USERS.iter().chain(&[BACKUP_USER, RESTORE_USER]).any(|own| *own == user);
        let users = users.keys().map(String::as_str).filter(|user| !is_own(user));
        commands::disconnect_users(node.as_ref(), users).await.map_err(|e| refusal_error(on, &e))
    }
}
