//! Parses `CLUSTER GETSLOTMIGRATIONS` (Valkey 9.0 and newer), which lists running and finished slot
//! migrations, newest first.

use super::error::ValkeyError;
use super::reply::Reply;
use crate::model::{MigrationState, NodeId, SlotMigration, Slots};

/// How many finished migrations to return, which is enough to count consecutive failures. The node
/// keeps a thousand.
const MAX_FINISHED: usize = 16;

/// Parses the reply. `now_us` must come from the node's own clock (`server_time_usec`) to avoid clock
/// skew.
pub fn parse_slot_migrations(reply: &Reply, now_us: i64) -> Result<Vec<SlotMigration>, ValkeyError> {
    let Reply::List(items) = reply else {
        return Err(ValkeyError::Protocol("CLUSTER GETSLOTMIGRATIONS did not return a list".to_owned()));
    };
    let mut migrations = Vec::new();
    let mut finished_count = 0;
    for item in items {
        let job = parse_slot_migration(item, now_us)?;
        finished_count += usize::from(job.state != MigrationState::Running);
        if job.state == MigrationState::Running || finished_count <= MAX_FINISHED {
            migrations.push(job);
        }
    }
    Ok(migrations)
}

fn parse_slot_migration(item: &Reply, now_us: i64) -> Result<SlotMigration, ValkeyError> {
    let fields = item.fields()?;
    let text = |name: &str| match fields.get(name) {
        Some(value) => value.text().map(str::to_owned),
        None => Ok(String::new()),
    };
    let incoming = text("operation")? == "IMPORT";
    let other = text(if incoming { "source_node" } else { "target_node" })?;
    let updated_at_s = fields.get("last_update_time").map_or(Ok(0), Reply::int)?;
    Ok(SlotMigration {
        incoming,
        slots: text("slot_ranges")?.parse::<Slots>().map_err(ValkeyError::Protocol)?,
        other: Some(other).filter(|id| !id.is_empty()).map(NodeId::new),
        state: match text("state")?.as_str() {
            "success" => MigrationState::Done,
            "failed" | "cancelled" => MigrationState::Failed,
            _ => MigrationState::Running,
        },
        message: text("message")?,
        age_ms: (now_us / 1000).saturating_sub(updated_at_s.saturating_mul(1000)).max(0),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Entries recorded from Valkey 9.1.2 (RESP2): a rejected migration, a successful migration, and a
    /// migration as seen by the target's replica.
    const RECORDED: [&str; 3] = [
        "name|887e1c33cbba082ed9064c3190a3c17059a915ca|operation|EXPORT|slot_ranges|13000-13500|target_node|\
         9eab1714f07cdf110bdebffec90385929d5bae48|source_node|14ff686da6be9b62a8cec72779bde31dc5cc255e|create_time|\
         1795266045|last_update_time|1795266045|last_ack_time|1795266045|state|failed|message|Received error during \
         handshake to target: -NOPERM User _replication has no permissions to run the 'cluster|syncslots' command",
        "name|f81d8dc919687ecf6ed1e41892c369ff1387e69d|operation|IMPORT|slot_ranges|0-99 200-8191|target_node|\
         9eab1714f07cdf110bdebffec90385929d5bae48|source_node|14ff686da6be9b62a8cec72779bde31dc5cc255e|create_time|\
         1795265834|last_update_time|1795265834|last_ack_time|1795265834|state|success|message||cow_size|0|\
         remaining_repl_size|0",
        "name|f81d8dc919687ecf6ed1e41892c369ff1387e69d|operation|IMPORT|slot_ranges|0-99|create_time|1795265834|\
         last_update_time|1795265834|last_ack_time|1795265834|state|occurring-on-primary|message|",
    ];

    fn recorded(line: &str) -> Reply {
        let mut items: Vec<Reply> = line.split('|').map(|w| Reply::Text(w.to_owned())).collect();
        // The first entry's message quotes a command that contains the separator.
        if let [.., before, Reply::Text(last)] = items.as_mut_slice()
            && let Reply::Text(text) = before
            && text.starts_with("Received")
        {
            *text = format!("{text}|{last}");
            items.pop();
        }
        Reply::List(items)
    }

    #[test]
    fn parses_recorded_migrations() {
        let reply = Reply::List(RECORDED.iter().map(|l| recorded(l)).collect());
        let all = parse_slot_migrations(&reply, 1_795_266_046_291_722).unwrap();
        assert_eq!(
            all.iter().map(|j| j.state).collect::<Vec<_>>(),
            [MigrationState::Failed, MigrationState::Done, MigrationState::Running]
        );
        assert!(all[0].message.ends_with("to run the 'cluster|syncslots' command"), "{}", all[0].message);
        assert_eq!((all[0].incoming, all[0].age_ms), (false, 1291));
        assert_eq!(all[0].other, Some(NodeId::new("9eab1714f07cdf110bdebffec90385929d5bae48")));
        assert_eq!(all[1].other, Some(NodeId::new("14ff686da6be9b62a8cec72779bde31dc5cc255e")));
        assert_eq!(all[1].slots.to_string(), "0-99 200-8191");
        assert_eq!(all[2].other, None);
    }

    #[test]
    fn limits_finished_migrations() {
        let reply = Reply::List(vec![recorded(RECORDED[1]); 100]);
        assert_eq!(parse_slot_migrations(&reply, 0).unwrap().len(), MAX_FINISHED);
        assert!(parse_slot_migrations(&Reply::Nil, 0).is_err());
    }
}
