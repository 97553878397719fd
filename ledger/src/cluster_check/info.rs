//! Splits `INFO` and `CLUSTER INFO` replies into fields, and parses a node's replication and loading state.

use std::collections::BTreeMap;

/// A replica's entry in its primary's `INFO replication`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedReplica {
    /// The replica's IP, as seen by the primary.
    pub ip: String,
    /// The replica's client port.
    pub port: u16,
    /// The replication state, which is `online` once the initial sync is complete.
    pub state: String,
    /// The last replication offset that the replica acknowledged.
    pub offset: u64,
}

/// What one node reports about its own replication.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "four independent facts, each one line of INFO")]
pub struct Replication {
    /// Whether the node is a primary.
    pub primary: bool,
    /// The host of the node's primary, or `None` on a primary.
    pub primary_host: Option<String>,
    /// Whether the link to its primary is up; false on a primary.
    pub link_up: bool,
    /// Whether the node is receiving a full sync.
    pub syncing: bool,
    /// Whether the node is loading a data set from disk or the network.
    pub loading: bool,
    /// The connected replicas.
    pub replicas: Vec<ListedReplica>,
    /// The replication offset: how much of the stream a primary has written, or a replica has
    /// processed.
    pub offset: u64,
}

/// Splits an `INFO` or `CLUSTER INFO` reply into its `name:value` fields.
pub fn info_fields(text: &str) -> BTreeMap<&str, &str> {
    text.lines().filter_map(|line| line.trim_end().split_once(':')).collect()
}

impl Replication {
    /// Parses an `INFO replication persistence` reply.
    pub fn read(text: &str) -> Self {
        let fields = info_fields(text);
        let is_set = |name: &str| fields.get(name).is_some_and(|value| *value != "0");
        let primary = fields.get("role") == Some(&"master");
        let offset = if primary { "master_repl_offset" } else { "slave_repl_offset" };
        Self {
            primary,
            primary_host: fields.get("master_host").map(|host| (*host).to_owned()),
            link_up: fields.get("master_link_status") == Some(&"up"),
            syncing: is_set("master_sync_in_progress"),
            loading: is_set("loading") || is_set("async_loading"),
            replicas: fields.iter().filter_map(|(name, value)| parse_listed_replica(name, value)).collect(),
            offset: fields.get(offset).and_then(|value| value.parse().ok()).unwrap_or_default(),
        }
    }

    /// Returns why this replica considers itself out of sync, or `None` if it is in sync.
    pub fn out_of_sync_reason(&self) -> Option<&'static str> {
        match self {
            Self { primary: true, .. } => Some("reports that it is a primary"),
            Self { loading: true, .. } => Some("is loading its data set"),
            Self { syncing: true, .. } => Some("is in a full sync"),
            Self { link_up: false, .. } => Some("has no link to its primary"),
            _ => None,
        }
    }
}

/// Parses `slave0:ip=127.0.1.4,port=7000,state=online,offset=42,lag=0`.
fn parse_listed_replica(name: &str, value: &str) -> Option<ListedReplica> {
    name.strip_prefix("slave")?.parse::<u32>().ok()?;
    let fields: BTreeMap<_, _> = value.split(',').filter_map(|field| field.split_once('=')).collect();
    Some(ListedReplica {
        ip: (*fields.get("ip")?).to_owned(),
        port: fields.get("port")?.parse().ok()?,
        state: (*fields.get("state")?).to_owned(),
        offset: fields.get("offset")?.parse().ok()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_replica_list() {
        let text = "# Replication\r\nrole:master\r\nconnected_slaves:2\r\n\
                    slave0:ip=127.0.1.4,port=7000,state=online,offset=42,lag=0,type=replica\r\n\
                    slave1:ip=127.0.1.5,port=7000,state=wait_bgsave,offset=0,lag=0\r\n\
                    slave_repl_offset:7\r\nmaster_repl_offset:42\r\n# Persistence\r\nloading:0\r\nasync_loading:0\r\n";
        let replication = Replication::read(text);
        assert!(replication.primary && !replication.loading);
        assert_eq!((replication.offset, &replication.primary_host), (42, &None));
        let states: Vec<_> = replication.replicas.iter().map(|listed| listed.state.as_str()).collect();
        assert_eq!(states, ["online", "wait_bgsave"]);
    }

    #[test]
    fn reports_out_of_sync_reason() {
        let reason_with = |change: &str| {
            let text = "role:slave\nmaster_link_status:up\nmaster_sync_in_progress:0\nloading:0\nslave_repl_offset:9\n";
            let (name, _) = change.split_once(':').unwrap();
            let edited: Vec<_> =
                text.lines().filter(|line| !line.starts_with(name)).chain([change]).collect();
            Replication::read(&edited.join("\n")).out_of_sync_reason()
        };
        assert_eq!(reason_with("x:0"), None);
        assert_eq!(reason_with("master_link_status:down"), Some("has no link to its primary"));
        assert_eq!(reason_with("master_sync_in_progress:1"), Some("is in a full sync"));
        assert_eq!(reason_with("loading:1"), Some("is loading its data set"));
        assert_eq!(reason_with("role:master"), Some("reports that it is a primary"));
    }
}
