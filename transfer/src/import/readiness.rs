//! Counts source writes that would fail on a Valkey cluster. Records only command and key names, never
//! values.

use std::sync::Mutex;

use valkey_cluster_core::model::slots::slot_of;
use valkey_cluster_core::model::transfer::Findings;
use valkey_cluster_core::protocol::rdb::quoted_key;

use crate::parallel::locked;

/// Counts one stream's cross-slot and unsupported writes.
pub(super) struct ReadinessCounter<'a> {
    /// The import's findings, whose `readiness` field holds the counts.
    findings: &'a Mutex<Findings>,
    transaction: Option<Transaction>,
}

/// The writes since a `MULTI`.
#[derive(Default)]
struct Transaction {
    /// The slot of the transaction's first write, and a description of that write.
    first: Option<(u16, String)>,
    /// A description of the first write to another slot.
    other: Option<String>,
    /// Whether the transaction contains more than deletions. One with only deletions is not counted,
    /// because servers also wrap the expiry of unrelated keys in a transaction.
    has_update: bool,
}

impl<'a> ReadinessCounter<'a> {
    pub(super) fn new(findings: &'a Mutex<Findings>) -> Self {
        Self { findings, transaction: None }
    }

    pub(super) fn begin(&mut self) {
        self.transaction = Some(Transaction::default());
    }

    pub(super) fn commit(&mut self) {
        if let Some(Transaction { first: Some((_, first)), other: Some(other), has_update: true }) =
            self.transaction.take()
        {
            let report = &mut locked(self.findings).readiness;
            report.cross_slot_transactions += 1;
            report.add_example(format!("a transaction or script with {first} and {other} (CROSSSLOT)"));
        }
    }

    /// Records a command and its keys. `unsupported` names the command or option that Valkey does not
    /// support, if any.
    pub(super) fn record_command(&mut self, name: &[u8], keys: &[&[u8]], unsupported: Option<&str>) {
        let [key, others @ ..] = keys else { return };
        let (slot, describe) = (slot_of(key), || format!("{} {}", name.escape_ascii(), quoted_key(key)));
        if let Some(unsupported) = unsupported {
            let report = &mut locked(self.findings).readiness;
            report.unsupported_commands += 1;
            report.add_example(format!("{unsupported} on {} (not in Valkey)", quoted_key(key)));
        }
        if let Some(other) = others.iter().find(|other| slot_of(other) != slot) {
            let report = &mut locked(self.findings).readiness;
            report.cross_slot_commands += 1;
            report.add_example(format!("{} {} (CROSSSLOT)", describe(), quoted_key(other)));
        }
        let Some(transaction) = &mut self.transaction else { return };
        transaction.has_update |= !matches!(name, b"DEL" | b"UNLINK");
        match &transaction.first {
            None => transaction.first = Some((slot, describe())),
            Some((first, _)) if *first != slot && transaction.other.is_none() => {
                transaction.other = Some(describe());
            }
            Some(_) => {}
        }
    }
}
