//! Follows the path of a client with `valkey-cli` in the Pod of a member: it logs in, reads the
//! topology, follows a redirect, and connects to every name that a client is given. It writes nothing.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use futures::future::join_all;
use serde_json::Value;
use valkey_cluster_core::api::ValkeyClusterStatus;
use valkey_cluster_core::model::external::ServiceTarget;
use valkey_cluster_core::model::{ClientAuth, Desired, Slots};
use valkey_cluster_core::resources::labels;
use valkey_cluster_core::resources::node_services::service_name;
use valkey_cluster_core::resources::valkey_conf::{CLIENT_PORT, SOCKET};

use crate::in_pod::{NoReply, Nodes, Printed};
use crate::logins::{AppUser, Login};

/// The most users that log in, and the most primaries that are connected to.
const MOST: usize = 8;
/// Seconds within which a connection is established, or never.
const CONNECT_S: &str = "3";
/// Limit for one command. The resolver of glibc asks a silent server twice for 5 s.
const LIMIT: Duration = Duration::from_secs(15);
/// What glibc and musl say about a name without an address (`gai_strerror`).
const UNRESOLVED: [&str; 5] = [
    "Name or service not known",
    "name resolution",
    "No address associated",
    "does not resolve",
    "Try again",
];

/// What a client has met.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientPath {
    /// The Pod in which it ran.
    pub pod: String,
    /// The result for each user.
    pub logins: Vec<(String, LoginTrial)>,
    /// The result for each `HOST:PORT`.
    pub connections: BTreeMap<String, Reach>,
    /// Where a redirect has sent it.
    pub redirected_to: Option<String>,
}

/// The result of a login.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LoginTrial {
    /// It has succeeded. Each primary is listed with `HOST:PORT` and one of its slots.
    Accepted(BTreeMap<String, u16>),
    /// It has succeeded, but a user with keys may not run `CLUSTER SLOTS`.
    WithoutTopology,
    /// The node has refused the password.
    Refused,
    /// Nothing is known, for this reason.
    NotTried(String),
}

/// The result of a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reach {
    /// A node has replied.
    Replied,
    /// The node that has replied does not own the slot for which it was named.
    OtherNode,
    /// The host name has no address.
    Unresolved,
    /// No node has replied, in these words.
    Failed(String),
    /// Nothing is known, for this reason.
    NotTried(String),
}

/// Returns what a client meets; `None` if the status names no primary.
pub async fn follow_client_path(
    nodes: &Nodes,
    desired: &Desired,
    status: &ValkeyClusterStatus,
    users: &[AppUser],
) -> Option<ClientPath> {
    // A replica redirects also if there is only one shard.
    let shard = status.topology.iter().find(|shard| shard.primary.is_some())?;
    let replica = shard.replicas.iter().find(|replica| replica.in_sync).map(|replica| &replica.pod);
    let pod = replica.or(shard.primary.as_ref().map(|primary| &primary.pod))?;
    let client = Client { nodes: nodes.with_limit(LIMIT), desired, pod };

    let logins = join_all(users.iter().take(MOST).map(|user| client.log_in(user))).await;
    let mut targets: BTreeMap<String, Option<u16>> =
        entry_points(desired, status).into_iter().map(|endpoint| (endpoint, None)).collect();
    let mut user = users.first();
    if let Some((accepted, primaries)) = first_topology(users, &logins) {
        user = Some(accepted);
        targets.extend(primaries.iter().take(MOST).map(|(endpoint, slot)| (endpoint.clone(), Some(*slot))));
    }
    let last_slot =
        status.topology.iter().rev().find_map(|shard| shard.slots.parse::<Slots>().ok()?.iter().next());
    let mut redirected_to = None;
    if let Some((user, slot)) = user.zip(last_slot) {
        redirected_to = client.redirect_for(user, slot).await;
        targets.extend(redirected_to.clone().map(|endpoint| (endpoint, Some(slot))));
    }
    let reached =
        join_all(targets.iter().map(|(endpoint, slot)| client.connect(endpoint, user.zip(*slot)))).await;
    Some(ClientPath {
        pod: pod.clone(),
        logins: users.iter().map(|user| user.name.clone()).zip(logins).collect(),
        connections: targets.into_keys().zip(reached).collect(),
        redirected_to,
    })
}

fn first_topology<'a>(
    users: &'a [AppUser],
    logins: &'a [LoginTrial],
) -> Option<(&'a AppUser, &'a BTreeMap<String, u16>)> {
    users.iter().zip(logins).find_map(|(user, login)| match login {
        LoginTrial::Accepted(primaries) if !primaries.is_empty() => Some((user, primaries)),
        _ => None,
    })
}

/// Returns where clients begin. The domain of the host names is one too, so that it is tried even
/// without a login.
fn entry_points(desired: &Desired, status: &ValkeyClusterStatus) -> Vec<String> {
    let (name, namespace) = (&desired.key.name, &desired.key.namespace);
    let mut hosts = vec![format!("{}.{namespace}.svc", labels::common_name(name))];
    if desired.access.has_primary_service {
        hosts.push(format!("{}.{namespace}.svc", service_name(name, ServiceTarget::Primary)));
    }
    hosts.extend(labels::host_domain(desired));
    hosts.into_iter().map(|host| format!("{host}:{CLIENT_PORT}")).chain(status.endpoints.clone()).collect()
}

struct Client<'a> {
    nodes: Nodes,
    desired: &'a Desired,
    pod: &'a str,
}

impl Client<'_> {
    /// Uses the socket, so that the result is the same whatever the network does.
    async fn log_in(&self, user: &AppUser) -> LoginTrial {
        let login = match &user.login {
            Ok(login) => login,
            Err(why) => return LoginTrial::NotTried(why.clone()),
        };
        match self.nodes.run(self.pod, login, &["-s", SOCKET, "-2", "--json", "cluster", "slots"]).await {
            Ok(printed) => classify_login(&printed, user.key_prefix.is_some()),
            Err(why) => LoginTrial::NotTried(why.to_string()),
        }
    }

    async fn redirect_for(&self, user: &AppUser, slot: u16) -> Option<String> {
        let arguments = ["-s", SOCKET, "exists", &user.unused_key(slot)?];
        let printed = self.nodes.run(self.pod, user.login.as_ref().ok()?, &arguments).await.ok()?;
        let endpoint = printed.replies.strip_prefix("MOVED ")?.split_whitespace().nth(1)?;
        Some(endpoint.to_owned())
    }

    /// Asks for a key of the slot as this user, or else sends `PING`.
    async fn connect(&self, endpoint: &str, asking: Option<(&AppUser, u16)>) -> Reach {
        let Some((host, port)) = endpoint.rsplit_once(':') else {
            return Reach::Failed("it has no port".to_owned());
        };
        let tls = self.desired.template.tls.as_ref();
        let mut arguments = vec!["-t", CONNECT_S, "-h", host, "-p", port];
        if tls.is_some() {
            arguments.extend(["--tls", "--insecure", "--sni", host]);
        }
        let request = asking
            .filter(|_| may_get_password(self.desired, host))
            .and_then(|(user, slot)| user.login.clone().ok().zip(user.unused_key(slot)));
        let login = if let Some((login, key)) = &request {
            arguments.extend(["exists", key]);
            login
        } else {
            arguments.push("ping");
            &Login::default()
        };
        let needs_certificate = tls.is_some_and(|tls| tls.client_auth == ClientAuth::Required);
        match self.nodes.run(self.pod, login, &arguments).await {
            Ok(printed) => classify_connection(&printed, needs_certificate),
            Err(why @ NoReply::TimedOut(_)) => Reach::Failed(why.to_string()),
            Err(why) => Reach::NotTried(why.to_string()),
        }
    }
}

/// A domain from the spec may lead to any server, and `valkey-cli` does not verify the name in a
/// certificate. Only IP addresses and the usual names of the cluster's own Service are trusted.
pub fn may_get_password(desired: &Desired, host: &str) -> bool {
    let (name, namespace) = (labels::nodes_name(&desired.key.name), &desired.key.namespace);
    host.parse::<IpAddr>().is_ok() || host.ends_with(&format!(".{name}.{namespace}.svc.cluster.local"))
}

/// Whether the host, with or without a port, is in the domain of `spec.networking.external`.
pub fn is_outside_name(desired: &Desired, endpoint: &str) -> bool {
    let host = endpoint.split(':').next().unwrap_or_default();
    desired.access.external.as_ref().is_some_and(|external| host.ends_with(&format!(".{}", external.domain)))
}

/// Classifies the output of `CLUSTER SLOTS` as JSON. Only a user with keys needs that command.
pub fn classify_login(printed: &Printed, has_keys: bool) -> LoginTrial {
    if printed.errors.contains("WRONGPASS") {
        return LoginTrial::Refused;
    }
    if printed.replies.contains("NOPERM") {
        return if has_keys { LoginTrial::WithoutTopology } else { LoginTrial::Accepted(BTreeMap::new()) };
    }
    let Ok(Value::Array(ranges)) = serde_json::from_str(&printed.replies) else {
        return LoginTrial::NotTried(format!("the node says: {}", first_line(printed)));
    };
    let primary = |range: &Value| {
        let endpoint = format!("{}:{}", range.pointer("/2/0")?.as_str()?, range.pointer("/2/1")?.as_u64()?);
        Some((endpoint, u16::try_from(range.get(0)?.as_u64()?).ok()?))
    };
    LoginTrial::Accepted(ranges.iter().filter_map(primary).collect())
}

/// Classifies the output of a command over the network. A node that `needs_certificate` ends the TLS
/// handshake with an alert, which proves that it was reached.
pub fn classify_connection(printed: &Printed, needs_certificate: bool) -> Reach {
    let words = first_line(printed);
    if printed.replies.starts_with("MOVED ") {
        return Reach::OtherNode;
    }
    if !printed.replies.trim().is_empty() || words.starts_with("AUTH failed") {
        return Reach::Replied;
    }
    if UNRESOLVED.iter().any(|text| words.contains(text)) {
        return Reach::Unresolved;
    }
    if needs_certificate && !words.starts_with("Could not connect") {
        return Reach::Replied;
    }
    Reach::Failed(words.rsplit(": ").next().unwrap_or_default().to_owned())
}

fn first_line(printed: &Printed) -> &str {
    printed.errors.lines().chain(printed.replies.lines()).find(|line| !line.is_empty()).unwrap_or("no reply")
}
