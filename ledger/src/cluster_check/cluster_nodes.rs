//! Parses `CLUSTER NODES` replies, which give one node's view of the cluster.

use crate::resp::Endpoint;

/// The `CLUSTER NODES` reply from one node, called the viewer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct View {
    /// One line per node that the viewer knows, itself included.
    pub lines: Vec<ViewLine>,
}

/// One node's entry in a view.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ViewLine {
    /// The node's id.
    pub id: String,
    /// The node's announced address, or `None` if the viewer does not know it.
    pub endpoint: Option<Endpoint>,
    /// Whether this entry describes the viewer itself.
    pub myself: bool,
    /// Whether the node is a primary, with or without slots.
    pub primary: bool,
    /// For a replica, its primary's ID.
    pub replica_of: Option<String>,
    /// The flags that indicate a problem: `fail?`, `fail`, `handshake` or `noaddr`.
    pub problem_flags: Vec<String>,
    /// The node's config epoch. For a replica, this is its primary's epoch.
    pub epoch: u64,
    /// Whether the viewer's cluster bus link to the node is up.
    pub bus_link_up: bool,
    /// The node's slots, as inclusive ranges.
    pub slots: Vec<(u16, u16)>,
    /// Migrating or importing slots, verbatim, such as `[7->-id]`. Only the viewer's own entry has
    /// them.
    pub migrating_slots: Vec<String>,
}

impl View {
    /// Parses a `CLUSTER NODES` reply.
    ///
    /// # Errors
    /// If a line cannot be parsed. The error quotes the first such line.
    pub fn read(text: &str) -> Result<Self, String> {
        let lines = text.lines().filter(|line| !line.trim().is_empty());
        let lines =
            lines.map(|line| ViewLine::read(line).ok_or_else(|| format!("CLUSTER NODES line {line:?}")));
        Ok(Self { lines: lines.collect::<Result<_, _>>()? })
    }

    /// Returns the viewer's own line.
    pub fn myself(&self) -> Option<&ViewLine> {
        self.lines.iter().find(|line| line.myself)
    }

    /// Returns the entry for the given node ID.
    pub fn of(&self, id: &str) -> Option<&ViewLine> {
        self.lines.iter().find(|line| line.id == id)
    }
}

impl ViewLine {
    /// Parses `id ip:port@bus[,hostname[,key=value…]] flags primary ping pong epoch link slot…`.
    fn read(line: &str) -> Option<Self> {
        let mut fields = line.split_whitespace();
        let (id, endpoint, flags, primary) = (fields.next()?, fields.next()?, fields.next()?, fields.next()?);
        let (_, _, epoch, link_state) = (fields.next()?, fields.next()?, fields.next()?, fields.next()?);
        let flags: Vec<_> = flags.split(',').collect();
        let known_problem_flags = ["fail?", "fail", "handshake", "noaddr"];
        let (mut slots, mut migrating_slots) = (Vec::new(), Vec::new());
        for field in fields {
            if field.starts_with('[') {
                migrating_slots.push(field.to_owned());
            } else {
                let (first, last) = field.split_once('-').unwrap_or((field, field));
                slots.push((first.parse().ok()?, last.parse().ok()?));
            }
        }
        slots.sort_unstable();
        let endpoint = endpoint.split(['@', ',']).next()?;
        Some(Self {
            id: id.to_owned(),
            endpoint: Endpoint::read(endpoint, "")
                .filter(|endpoint| !endpoint.host.is_empty() && endpoint.port != 0),
            myself: flags.contains(&"myself"),
            primary: flags.contains(&"master"),
            replica_of: (primary != "-").then(|| primary.to_owned()),
            problem_flags: flags
                .iter()
                .filter(|flag| known_problem_flags.contains(flag))
                .map(ToString::to_string)
                .collect(),
            epoch: epoch.parse().ok()?,
            bus_link_up: link_state == "connected",
            slots,
            migrating_slots,
        })
    }

    /// Returns the number of slots that the node owns.
    pub fn slot_count(&self) -> usize {
        self.slots.iter().map(|(first, last)| usize::from(last.saturating_sub(*first)) + 1).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// From a Valkey 9.1.2 cluster with 3 primaries and 3 replicas. The third primary was killed, and
    /// one slot is migrating.
    const NODES_REPLY: &str = "\
9e0f86d4 127.0.1.1:7000@17000,,shard-id=aa myself,master - 0 0 1 connected 0-5459 5460 [5460->-77a1]
77a1 127.0.1.2:7000@17000,host-2 master - 0 1700000000 2 connected 5461-10922
c3 127.0.1.3:7000@17000 master,fail? - 1700000001 1700000000 3 disconnected 10923-16383
d4 127.0.1.4:7000@17000 slave,nofailover 9e0f86d4 0 1700000000 1 connected
e5 :0@0 slave,noaddr,fail 77a1 0 0 2 disconnected
";

    #[test]
    fn parses_flags_slots_and_migrations() {
        let view = View::read(NODES_REPLY).unwrap();
        let me = view.myself().unwrap();
        assert_eq!((me.slot_count(), me.migrating_slots.len(), me.primary), (5461, 1, true));
        assert_eq!(view.of("77a1").unwrap().endpoint.as_ref().unwrap().to_string(), "127.0.1.2:7000");
        let c3 = view.of("c3").unwrap();
        assert_eq!(
            (c3.problem_flags.as_slice(), c3.bus_link_up, c3.epoch),
            (["fail?".to_owned()].as_slice(), false, 3)
        );
        let d4 = view.of("d4").unwrap();
        assert_eq!((d4.replica_of.as_deref(), d4.problem_flags.len()), (Some("9e0f86d4"), 0));
        assert_eq!(
            (view.of("e5").unwrap().endpoint.clone(), view.of("e5").unwrap().problem_flags.len()),
            (None, 2)
        );
    }

    #[test]
    fn rejects_malformed_replies() {
        assert!(View::read("ERR This instance has cluster support disabled").is_err());
        assert!(View::read("id 1.1.1.1:1@2 master - 0 0 1 connected 5-x").is_err());
        assert_eq!(View::read("\n").unwrap(), View::default());
    }
}
