//! Samples what a node is doing: its commands, clients and slots over a few seconds, its slow log and its failed
//! logins. Everything goes through `exec`, so the caller needs that permission to see any key or argument.

use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Context as _, Result};
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use valkey_cluster_core::model::Shard;
use valkey_cluster_core::model::known_faults::statistics_crash_fixed_in;
use valkey_cluster_core::model::valkey_config::SLOT_STATISTICS;
use valkey_cluster_core::protocol::Info;
use valkey_cluster_core::protocol::client_list::MAX_LISTED_CLIENTS;
use valkey_cluster_core::resources::labels;

use crate::in_pod::Nodes;
use crate::slot_sample::{SlotLoad, load_between, slot_queries};

/// The time between the two readings.
pub const SAMPLE_INTERVAL: Duration = Duration::from_secs(3);
/// Timeout for the first command. Valkey only answers `BUSY` after 5 s.
const FIRST_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for the readings, each of whose commands may wait behind a slow one.
const SAMPLE_TIMEOUT: Duration = Duration::from_mins(1);

const INFO: &str = "info default commandstats";
const CLIENTS: &str = "client list";
const SLOW_LOG: &str = "slowlog get 32";
const ACL_LOG: &str = "acl log 32";

/// A sample of one member.
#[derive(Clone, Debug)]
pub struct Activity {
    /// The Pod name.
    pub pod: String,
    /// The Pod's shard.
    pub shard: Shard,
    /// The Pod IP.
    pub ip: Option<IpAddr>,
    /// `INFO` at the start and at the end.
    pub info: [Info; 2],
    /// `CLIENT LIST` at the start and at the end; empty above [`MAX_LISTED_CLIENTS`].
    pub clients: [String; 2],
    /// The reply to `SLOWLOG GET`, in JSON.
    pub slow_log: String,
    /// The reply to `ACL LOG`, in JSON.
    pub acl_log: String,
    /// The load of a primary's slots.
    pub slots: Vec<SlotLoad>,
    /// Why parts are missing.
    pub gaps: Vec<String>,
}

impl Activity {
    /// Whether the node is a primary.
    pub fn is_primary(&self) -> bool {
        self.info[1].get("role") == Some("master")
    }

    /// Returns the time between the readings, by the node's clock.
    pub fn elapsed(&self) -> Duration {
        let [before, after] = self.info.each_ref().map(|info| info.count("server_time_usec"));
        Duration::from_micros(after.saturating_sub(before).max(1))
    }

    /// Converts an amount between the readings to a rate per second.
    pub fn per_second(&self, amount: u64) -> u64 {
        u64::try_from(u128::from(amount) * 1_000_000 / self.elapsed().as_micros()).unwrap_or(u64::MAX)
    }
}

/// Samples a member. A primary's slot statistics are on during the sample, unless `keeps_setting` is true.
///
/// # Errors
/// If the node cannot be queried.
pub async fn sample_member(nodes: &Nodes, member: &Pod, keeps_setting: bool) -> Result<Activity> {
    let pod = member.name_any();
    let nodes = nodes.with_command_timeout(FIRST_TIMEOUT);
    let first = nodes.info(&pod).await?;
    let (mut readings, mut switch, mut gaps) = (Vec::new(), [None, None], Vec::new());
    if first.count("connected_clients") <= MAX_LISTED_CLIENTS {
        readings.push(CLIENTS.to_owned());
    } else {
        gaps.push(format!(
            "clients are not listed on a node with over {MAX_LISTED_CLIENTS}, which would slow it down"
        ));
    }
    if first.get("role") == Some("master") {
        readings.extend(slot_queries());
        let is_enabled = nodes.query(&pod, &["config", "get", SLOT_STATISTICS]).await?.contains("yes");
        match statistics_crash_fixed_in(first.version()?) {
            _ if is_enabled => {}
            _ if keeps_setting => {
                gaps.push(format!("slots are not measured: spec.config sets {SLOT_STATISTICS}"));
            }
            Some(fixed) => gaps.push(format!("slots are not measured: that can crash Valkey before {fixed}")),
            None => switch = ["yes", "no"].map(|value| Some(format!("config set {SLOT_STATISTICS} {value}"))),
        }
    }
    // Each reply may wait behind a slow command. With the same order in both rounds, all readings span the same time.
    readings.push(INFO.to_owned());
    let [on, off] = switch;
    let before: Vec<String> = on.into_iter().chain(readings.clone()).collect();
    let after: Vec<String> =
        readings.into_iter().chain(off).chain([SLOW_LOG, ACL_LOG].map(str::to_owned)).collect();
    let nodes = nodes.with_command_timeout(SAMPLE_TIMEOUT);
    let replies = nodes.query_twice(&pod, [&before, &after], SAMPLE_INTERVAL).await?;
    let reply = |round: usize, command: &str| {
        let mut pairs =
            [&before, &after].into_iter().zip(&replies).nth(round).map(|(sent, got)| sent.iter().zip(got))?;
        pairs.find(|(sent, _)| *sent == command).map(|(_, reply)| reply.as_str())
    };
    let text = |round, command| reply(round, command).unwrap_or_default().to_owned();
    let errors = replies.iter().flatten().filter_map(|reply| reply.strip_prefix("error:"));
    gaps.extend(errors.map(|error| format!("a node replied {error}")));
    let mut activity = Activity {
        shard: labels::shard_and_index(&pod).context("not a member's Pod")?.0,
        ip: member.status.as_ref().and_then(|status| status.pod_ip.as_ref()?.parse().ok()),
        info: [Info::parse(&text(0, INFO))?, Info::parse(&text(1, INFO))?],
        clients: [text(0, CLIENTS), text(1, CLIENTS)],
        slow_log: text(1, SLOW_LOG),
        acl_log: text(1, ACL_LOG),
        slots: Vec::new(),
        gaps,
        pod,
    };
    let load_of = |query: String| {
        load_between(activity.shard, reply(0, &query).zip(reply(1, &query))?, activity.elapsed())
    };
    activity.slots = slot_queries().filter_map(load_of).flatten().collect();
    Ok(activity)
}
