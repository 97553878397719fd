//! Disconnects, locks out and readmits application clients that must move to another node.

use std::time::Duration;

use super::ValkeyExecutor;
use super::outcome::{NodeResult, refusal_error};
use crate::model::Target;
use crate::model::acl::is_on;
use crate::model::addresses::refusal::{marker_name, refused_users};
use crate::model::step::Clients;
use crate::valkey::protocol::client_list::client_field;
use crate::valkey::{Connection, ValkeyError, commands, pause};

/// How long a primary pauses writes while its connections are closed, in milliseconds. The pause
/// expires automatically and does not shorten a longer pause (see `pauseActions` in Valkey 8.0 to 9.1).
const WRITE_PAUSE_MS: u64 = 100;

/// Blocking commands that remove a job from its queue without recording it elsewhere.
const BLOCKING_POP_COMMANDS: [&str; 3] = ["blpop", "brpop", "blmpop"];

/// How long a queue consumer's other connections stay open after it has popped its last job.
const CONSUMER_GRACE: Duration = Duration::from_millis(400);

impl ValkeyExecutor {
    /// Closes the connections of the selected application clients.
    pub(super) async fn close_clients(&self, target: &Target, selection: Clients) -> NodeResult {
        let (node, facts) = self.facts(target).await?;
        if !facts.own.slots.is_empty() {
            // Pause writes first, so that the node can reply to those that it has already executed. A client
            // that lost such a reply would retry the write.
            pause::pause_writes(node.as_ref(), WRITE_PAUSE_MS)
                .await
                .map_err(|e| refusal_error(target, &e))?;
        }
        disconnect(node.as_ref(), selection).await.map_err(|e| refusal_error(target, &e))
    }

    /// Disables the application users and closes their connections.
    pub(in crate::execute) async fn refuse_clients(&self, target: &Target) -> NodeResult {
        let node = self.connect_verified(target).await?;
        disable_users(node.as_ref()).await.map_err(|e| refusal_error(target, &e))?;
        stop_consumers(node.as_ref()).await.map_err(|e| refusal_error(target, &e))?;
        self.close_clients(target, Clients::All).await
    }

    /// Enables the users that `refuse_clients` disabled, and makes their clients reconnect.
    pub(super) async fn admit_clients(&self, target: &Target) -> NodeResult {
        let node = self.connect_verified(target).await?;
        enable_users(node.as_ref()).await.map_err(|e| refusal_error(target, &e))?;
        // A client that failed to authenticate might never retry on the same connection.
        self.close_clients(target, Clients::All).await?;
        delete_markers(node.as_ref()).await.map_err(|e| refusal_error(target, &e))
    }
}

/// Disables each enabled application user. For each, it creates a marker: a disabled ACL user whose name
/// records which user to enable again. System users start with `_` and are skipped.
async fn disable_users(node: &dyn Connection) -> Result<(), ValkeyError> {
    for (user, rules) in commands::acl_list(node).await? {
        if is_on(&rules) && !user.starts_with('_') {
            // Create the marker and disable the user in one pipeline. If the operator stalled between the two,
            // a new leader could delete the marker, and the user would stay disabled.
            let marker = marker_name(&user);
            let pipeline = [&marker, &user].map(|name| vec!["ACL", "SETUSER", name, "off"]);
            node.call_many(&pipeline).await.into_iter().try_for_each(|reply| reply?.ok())?;
        }
    }
    Ok(())
}

/// Disconnects list consumers (clients whose last command was a blocking pop), and gives their other
/// connections time to finish. A Celery worker records a popped job on a second connection, and drops the job
/// if that fails.
async fn stop_consumers(node: &dyn Connection) -> Result<(), ValkeyError> {
    let client_list = node.call(&["CLIENT", "LIST", "TYPE", "normal"]).await?;
    let mut ids = Vec::new();
    for line in client_list.lossy_text()?.lines() {
        if client_field(line, "cmd=").is_some_and(|command| BLOCKING_POP_COMMANDS.contains(&command)) {
            ids.extend(client_field(line, "id=").map(str::to_owned));
        }
    }
    if !ids.is_empty() {
        pause::pause_writes(node, WRITE_PAUSE_MS).await?;
        commands::disconnect_ids(node, &ids).await?;
        tokio::time::sleep(CONSUMER_GRACE).await;
    }
    Ok(())
}

/// Enables each user that has a marker from `disable_users`.
async fn enable_users(node: &dyn Connection) -> Result<(), ValkeyError> {
    let users = commands::acl_list(node).await?;
    for user in refused_users(&users).filter(|user| users.contains_key(*user)) {
        commands::acl_setuser(node, user, &["on"]).await?;
    }
    Ok(())
}

async fn delete_markers(node: &dyn Connection) -> Result<(), ValkeyError> {
    for user in refused_users(&commands::acl_list(node).await?) {
        commands::acl_deluser(node, &marker_name(user)).await?;
    }
    Ok(())
}

async fn disconnect(node: &dyn Connection, selection: Clients) -> Result<(), ValkeyError> {
    if selection == Clients::All {
        let users = commands::acl_list(node).await?;
        let application_users = users.keys().map(String::as_str).filter(|user| !user.starts_with('_'));
        return commands::disconnect_users(node, application_users).await;
    }
    let mut ids = Vec::new();
    for client in commands::applications(node).await? {
        let stays_connected = client.is_subscriber || (client.is_reader && selection == Clients::Writers);
        if !stays_connected {
            ids.push(client.id.to_string());
        }
    }
    commands::disconnect_ids(node, &ids).await
}

#[cfg(test)]
mod tests {
    use testkit::valkey::{PORT, Server, Subnet, server_binaries};

    use super::*;
    use crate::resources::Credentials;
    use crate::resources::system_users::OPERATOR_USER;
    use crate::valkey::testing::start_server;
    use crate::valkey::{ConnectOptions, Connector, FredConnector};

    async fn log_in(server: &Server, user: &str, password: &str) -> Result<Box<dyn Connection>, ValkeyError> {
        let (username, password) = (Some(user.to_owned()), Some(password.to_owned()));
        FredConnector
            .connect(server.addr(), &ConnectOptions { username, password, ..ConnectOptions::default() })
            .await
    }

    /// Starts a server with one enabled and one disabled user, and connects as the operator.
    async fn start(program: &str, subnet: &mut Subnet) -> (Server, Box<dyn Connection>) {
        let credentials = Credentials::new("operator00000000", "replication00000", "exporter00000000");
        let server = start_server(program, subnet, &credentials, &["--cluster-enabled", "no"]);
        let node = log_in(&server, OPERATOR_USER, &credentials.operator).await.unwrap();
        for (user, state) in [("app", "on"), ("former", "off")] {
            commands::acl_setuser(node.as_ref(), user, &[state, ">secret", "+@all", "~*"]).await.unwrap();
        }
        (server, node)
    }

    #[tokio::test]
    #[ignore = "needs VALKEY_SERVERS: a colon-separated list of valkey-server programs"]
    async fn readmission_restores_acls_on_real_servers() {
        for program in server_binaries() {
            let mut subnet = Subnet::claim(PORT);
            let (server, node) = start(&program, &mut subnet).await;
            let before = commands::acl_list(node.as_ref()).await.unwrap();
            for _ in 0..2 {
                disable_users(node.as_ref()).await.unwrap();
                assert!(log_in(&server, "app", "secret").await.is_err());
            }
            enable_users(node.as_ref()).await.unwrap();
            delete_markers(node.as_ref()).await.unwrap();
            assert_eq!(commands::acl_list(node.as_ref()).await.unwrap(), before);
        }
    }

    #[tokio::test]
    #[ignore = "needs VALKEY_SERVERS: a colon-separated list of valkey-server programs"]
    async fn stopped_consumer_records_job_on_real_servers() {
        for program in server_binaries() {
            let mut subnet = Subnet::claim(PORT);
            let (server, node) = start(&program, &mut subnet).await;
            let consumer = log_in(&server, "app", "secret").await.unwrap();
            let recorder = log_in(&server, "app", "secret").await.unwrap();
            recorder.call(&["LPUSH", "queue", "first", "second"]).await.unwrap();
            consumer.call(&["BRPOP", "queue", "1"]).await.unwrap();
            disable_users(node.as_ref()).await.unwrap();
            stop_consumers(node.as_ref()).await.unwrap();
            assert!(consumer.call(&["BRPOP", "queue", "1"]).await.is_err());
            recorder.call(&["SADD", "unacked", "first"]).await.unwrap();
        }
    }
}
