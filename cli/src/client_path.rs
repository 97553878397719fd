//! Tests client connectivity by running `valkey-cli` in a member's Pod. It logs in, reads the topology,
//! follows a redirect and connects to every announced hostname. It never writes.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use futures::future::join_all;
use k8s_openapi::api::core::v1::{Pod, Service};
use kube::ResourceExt as _;
use serde_json::Value;
use valkey_cluster_core::api::ValkeyClusterStatus;
use valkey_cluster_core::model::addresses::external::ServiceTarget;
use valkey_cluster_core::model::{ClientAuth, Desired, NodeId, Slots};
use valkey_cluster_core::resources::addresses::services::{recorded_route, service_name};
use valkey_cluster_core::resources::labels;
use valkey_cluster_core::resources::valkey_conf::{CLIENT_PORT, SOCKET};

use crate::in_pod::{CliOutput, NoReply, Nodes};
use crate::logins::{AppUser, Login};

/// Maximum number of users to log in as, of primaries to connect to, and of concurrent node ID checks.
const MAX_PROBES: usize = 8;
/// Connection timeout in seconds.
const CONNECT_TIMEOUT_S: &str = "3";
/// Timeout per command. The glibc resolver tries an unresponsive DNS server twice, for 5 s each.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(15);
/// The glibc and musl error messages for a name that does not resolve (`gai_strerror`).
const DNS_ERRORS: [&str; 5] = [
    "Name or service not known",
    "name resolution",
    "No address associated",
    "does not resolve",
    "Try again",
];

/// The results of the client connection tests.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientPath {
    /// The Pod that ran the tests.
    pub pod: String,
    /// The result for each user.
    pub logins: Vec<(String, LoginResult)>,
    /// The result for each `HOST:PORT`.
    pub connections: BTreeMap<String, Reachability>,
    /// The endpoint that the client was redirected to.
    pub redirected_to: Option<String>,
}

/// The result of a login.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LoginResult {
    /// The login succeeded. Maps each primary's `HOST:PORT` to one of its slots.
    Accepted(BTreeMap<String, u16>),
    /// The login succeeded, but the user may not run `CLUSTER SLOTS`, which it needs because it has access to keys.
    WithoutTopology,
    /// The node rejected the password.
    Refused,
    /// The login could not be tested, for the given reason.
    Skipped(String),
}

/// The result of a connection attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reachability {
    /// A node replied.
    Replied,
    /// A node replied, but it does not own the slot that the endpoint was announced for.
    OtherNode,
    /// A server with this node ID replied instead of the node that the Service's IP is assigned to.
    WrongId(String),
    /// The hostname does not resolve.
    Unresolved,
    /// The connection failed with this error.
    Failed(String),
    /// The connection could not be tested, for the given reason.
    Skipped(String),
}

/// Runs the connection tests, given the cluster's `pods` and `services`. Returns `None` if it finds no
/// running member to test from.
pub async fn test_client_path(
    nodes: &Nodes,
    (desired, status): (&Desired, &ValkeyClusterStatus),
    (pods, services): (&[Pod], &[Service]),
    users: &[AppUser],
) -> Option<ClientPath> {
    let (pod, own_ip) = client_pod(status, pods)?;
    let client = TestClient { nodes: nodes.with_command_timeout(COMMAND_TIMEOUT), desired, pod, own_ip };
    let mut path = ClientPath { pod: pod.to_owned(), ..ClientPath::default() };

    // Connect to the Pod's own node first. If even that fails, as it does while TLS is being enabled or disabled, skip
    // the other tests rather than blame the network.
    let own_endpoint = format!("{own_ip}:{CLIENT_PORT}");
    if let Reachability::Failed(why) = client.connect(&own_endpoint, None).await {
        let with_or_without = if desired.template.tls.is_some() { "with" } else { "without" };
        let why = format!("{pod} does not respond {with_or_without} TLS at its own address: {why}");
        path.connections.insert(own_endpoint, Reachability::Skipped(why));
        return Some(path);
    }

    let logins = join_all(users.iter().take(MAX_PROBES).map(|user| client.log_in(user))).await;
    let mut targets: BTreeMap<String, Option<u16>> =
        entry_points(desired, status, services).into_iter().map(|endpoint| (endpoint, None)).collect();
    let topology = first_topology(users, &logins).filter(|_| !client.needs_certificate());
    if let Some((user, primaries)) = topology {
        targets.extend(
            primaries.iter().take(MAX_PROBES).map(|(endpoint, slot)| (endpoint.clone(), Some(*slot))),
        );
        if let Some(slot) = last_shard_slot(status) {
            path.redirected_to = client.redirect_for(user, slot).await;
            targets.extend(path.redirected_to.clone().map(|endpoint| (endpoint, Some(slot))));
        }
    } else {
        targets.extend(
            services.iter().filter_map(stable_address).take(MAX_PROBES).map(|endpoint| (endpoint, None)),
        );
    }
    let user = topology.map(|(user, _)| user);
    let results =
        join_all(targets.iter().map(|(endpoint, slot)| client.connect(endpoint, user.zip(*slot)))).await;
    path.connections = targets.into_keys().zip(results).collect();
    if let Some(login) = user.and_then(|user| user.login.as_ref().ok()) {
        let assigned_addresses: Vec<_> =
            services.iter().filter_map(|service| expected_node(service, pods)).collect();
        for batch in assigned_addresses.chunks(MAX_PROBES) {
            let faults = join_all(batch.iter().map(|(ip, node)| client.compare_id(login, ip, node))).await;
            path.connections.extend(faults.into_iter().flatten());
        }
    }
    path.logins = users.iter().map(|user| user.name.clone()).zip(logins).collect();
    Some(path)
}

/// Returns the name and the IP address of the Pod in which the client runs. A replica is preferred,
/// because it redirects even if there is only one shard.
fn client_pod<'a>(status: &'a ValkeyClusterStatus, pods: &'a [Pod]) -> Option<(&'a str, &'a str)> {
    let shard = status.topology.iter().find(|shard| shard.primary.is_some())?;
    let replica = shard.replicas.iter().find(|replica| replica.in_sync).map(|replica| &replica.pod);
    let name = replica.or(shard.primary.as_ref().map(|primary| &primary.pod))?;
    let pod = pods.iter().find(|pod| pod.name_any() == *name)?;
    Some((name, pod.status.as_ref()?.pod_ip.as_ref()?))
}

fn last_shard_slot(status: &ValkeyClusterStatus) -> Option<u16> {
    status.topology.iter().rev().find_map(|shard| shard.slots.parse::<Slots>().ok()?.iter().next())
}

/// Returns the Service's `IP:PORT` if the operator has assigned it to a node, which is then called its holder.
fn stable_address(service: &Service) -> Option<String> {
    recorded_route(service)?.holder?;
    Some(format!("{}:{CLIENT_PORT}", service.spec.as_ref()?.cluster_ip.as_ref()?))
}

/// Returns a Service's cluster IP and the ID of the node that may announce that IP. Returns `None` unless the Service
/// currently selects that node's Pod.
fn expected_node<'a>(service: &'a Service, pods: &[Pod]) -> Option<(&'a str, NodeId)> {
    let holder = recorded_route(service)?.holder?;
    let selected = pods
        .iter()
        .find(|pod| pod.metadata.name.as_ref() == service.annotations().get(labels::SELECTED_POD))?;
    if selected.status.as_ref()?.pod_ip.as_ref()?.parse() != Ok(holder.pod_ip) {
        return None;
    }
    Some((service.spec.as_ref()?.cluster_ip.as_ref()?, holder.node))
}

/// Returns the first user that could run `CLUSTER SLOTS`, and the primaries in its reply.
fn first_topology<'a>(
    users: &'a [AppUser],
    logins: &'a [LoginResult],
) -> Option<(&'a AppUser, &'a BTreeMap<String, u16>)> {
    users.iter().zip(logins).find_map(|(user, login)| match login {
        LoginResult::Accepted(primaries) if !primaries.is_empty() => Some((user, primaries)),
        _ => None,
    })
}

/// Returns the endpoints that clients connect to first. Includes the parent domain of the node
/// hostnames, so that it is tested even if no login succeeds.
fn entry_points(desired: &Desired, status: &ValkeyClusterStatus, services: &[Service]) -> Vec<String> {
    let (name, namespace) = (&desired.key.name, &desired.key.namespace);
    let mut hosts = vec![format!("{}.{namespace}.svc", labels::common_name(name))];
    let primary_service = service_name(name, ServiceTarget::Primary);
    // If the Service is missing, other findings explain why.
    if services.iter().any(|service| service.name_any() == primary_service) {
        hosts.push(format!("{primary_service}.{namespace}.svc"));
    }
    hosts.extend(labels::host_domain(desired));
    hosts.into_iter().map(|host| format!("{host}:{CLIENT_PORT}")).chain(status.endpoints.clone()).collect()
}

/// A test client: `valkey-cli` running in `pod`, whose IP address is `own_ip`.
struct TestClient<'a> {
    nodes: Nodes,
    desired: &'a Desired,
    pod: &'a str,
    own_ip: &'a str,
}

impl TestClient<'_> {
    fn needs_certificate(&self) -> bool {
        self.desired.template.tls.as_ref().is_some_and(|tls| tls.client_auth == ClientAuth::Required)
    }

    /// Returns the `valkey-cli` arguments for connecting to `host`.
    fn connect_args<'h>(&self, host: &'h str) -> Vec<&'h str> {
        let mut arguments = vec!["-t", CONNECT_TIMEOUT_S, "-h", host];
        if self.desired.template.tls.is_some() {
            arguments.extend(["--tls", "--insecure", "--sni", host]);
        }
        arguments
    }

    /// Runs a command on the node in the same Pod. The Unix socket is a last resort, because there the
    /// node reports Pod IPs and the plaintext port instead of the endpoints that clients see (measured
    /// on Valkey 9.1.2).
    async fn query_local_node(&self, login: &Login, command: &[&str]) -> Result<CliOutput, NoReply> {
        let connection =
            if self.needs_certificate() { vec!["-s", SOCKET] } else { self.connect_args(self.own_ip) };
        self.nodes.run(self.pod, login, &[&connection, command].concat()).await
    }

    async fn log_in(&self, user: &AppUser) -> LoginResult {
        let login = match &user.login {
            Ok(login) => login,
            Err(why) => return LoginResult::Skipped(why.clone()),
        };
        match self.query_local_node(login, &["-2", "--json", "cluster", "slots"]).await {
            Ok(output) => classify_login(&output, user.key_prefix.is_some()),
            Err(why) => LoginResult::Skipped(why.to_string()),
        }
    }

    /// Asks the local node for a key in `slot`, and returns the endpoint in its `MOVED` reply, if any.
    async fn redirect_for(&self, user: &AppUser, slot: u16) -> Option<String> {
        let command = ["exists", &user.unused_key(slot)?];
        let output = self.query_local_node(user.login.as_ref().ok()?, &command).await.ok()?;
        let endpoint = output.replies.strip_prefix("MOVED ")?.split_whitespace().nth(1)?;
        Some(endpoint.to_owned())
    }

    /// Checks that the expected node replies at `ip`. If it does not, returns the endpoint and the failure.
    async fn compare_id(&self, login: &Login, ip: &str, expected: &NodeId) -> Option<(String, Reachability)> {
        let arguments = [self.connect_args(ip), vec!["cluster", "myid"]].concat();
        let reachability = classify_id(&self.nodes.run(self.pod, login, &arguments).await.ok()?, expected);
        (reachability != Reachability::Replied).then(|| (format!("{ip}:{CLIENT_PORT}"), reachability))
    }

    /// Tests `endpoint` by sending `EXISTS` for a key in the given slot as the given user. Sends an unauthenticated
    /// `PING` instead if there is no usable user, or the host cannot be trusted with a password.
    async fn connect(&self, endpoint: &str, user_and_slot: Option<(&AppUser, u16)>) -> Reachability {
        let Some((host, port)) = endpoint.rsplit_once(':') else {
            return Reachability::Failed("it has no port".to_owned());
        };
        let mut arguments = self.connect_args(host);
        arguments.extend(["-p", port]);
        let request = user_and_slot
            .filter(|_| can_send_password(self.desired, host))
            .and_then(|(user, slot)| user.login.clone().ok().zip(user.unused_key(slot)));
        let login = if let Some((login, key)) = &request {
            arguments.extend(["exists", key]);
            login
        } else {
            arguments.push("ping");
            &Login::default()
        };
        match self.nodes.run(self.pod, login, &arguments).await {
            Ok(output) => classify_connection(&output, self.needs_certificate()),
            Err(why @ NoReply::TimedOut(_)) => Reachability::Failed(why.to_string()),
            Err(why) => Reachability::Skipped(why.to_string()),
        }
    }
}

/// Whether it is safe to send a password to `host`. A domain from the spec could point to any server,
/// and `valkey-cli` does not verify certificate hostnames. Only IP addresses and the default DNS names
/// under the cluster's own Service are trusted.
pub fn can_send_password(desired: &Desired, host: &str) -> bool {
    let (name, namespace) = (labels::all_nodes_name(&desired.key.name), &desired.key.namespace);
    host.parse::<IpAddr>().is_ok() || host.ends_with(&format!(".{name}.{namespace}.svc.cluster.local"))
}

/// Whether the host, with or without a port, is in the domain of `spec.networking.external`.
pub fn is_external_name(desired: &Desired, endpoint: &str) -> bool {
    let host = endpoint.split(':').next().unwrap_or_default();
    desired.access.external.as_ref().is_some_and(|external| host.ends_with(&format!(".{}", external.domain)))
}

/// Classifies the JSON output of `CLUSTER SLOTS`. A `NOPERM` reply is only a problem if the user has access to keys
/// (`has_keys`).
pub fn classify_login(output: &CliOutput, has_keys: bool) -> LoginResult {
    if output.errors.contains("WRONGPASS") {
        return LoginResult::Refused;
    }
    if output.replies.contains("NOPERM") {
        return if has_keys { LoginResult::WithoutTopology } else { LoginResult::Accepted(BTreeMap::new()) };
    }
    let Ok(Value::Array(ranges)) = serde_json::from_str(&output.replies) else {
        return LoginResult::Skipped(format!("the node replied: {}", first_line(output)));
    };
    let primary = |range: &Value| {
        let endpoint = format!("{}:{}", range.pointer("/2/0")?.as_str()?, range.pointer("/2/1")?.as_u64()?);
        Some((endpoint, u16::try_from(range.get(0)?.as_u64()?).ok()?))
    };
    LoginResult::Accepted(ranges.iter().filter_map(primary).collect())
}

/// Classifies the output of a command sent over the network. A node that requires a client certificate
/// aborts the TLS handshake with an alert, which proves that it is reachable.
pub fn classify_connection(output: &CliOutput, needs_certificate: bool) -> Reachability {
    let message = first_line(output);
    if output.replies.starts_with("MOVED ") {
        return Reachability::OtherNode;
    }
    if !output.replies.trim().is_empty() || message.starts_with("AUTH failed") {
        return Reachability::Replied;
    }
    if DNS_ERRORS.iter().any(|text| message.contains(text)) {
        return Reachability::Unresolved;
    }
    if needs_certificate && !message.starts_with("Could not connect") {
        return Reachability::Replied;
    }
    Reachability::Failed(message.rsplit(": ").next().unwrap_or_default().to_owned())
}

/// Classifies the output of `CLUSTER MYID`, which the user may not be allowed to run.
pub fn classify_id(output: &CliOutput, expected: &NodeId) -> Reachability {
    let reply = output.replies.trim();
    if reply.contains("cluster support disabled") {
        return Reachability::WrongId("none".to_owned());
    }
    if reply.len() == expected.as_str().len() && reply != expected.as_str() && !reply.contains(' ') {
        return Reachability::WrongId(reply.to_owned());
    }
    classify_connection(output, false)
}

fn first_line(output: &CliOutput) -> &str {
    output.errors.lines().chain(output.replies.lines()).find(|line| !line.is_empty()).unwrap_or("no reply")
}
