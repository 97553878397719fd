//! Tests that a write is only confirmed if both a failover and a refill would keep it, and that a restore yields a
//! state that really existed. Here, a stale primary is one that lacks confirmed writes.

use std::time::Duration;

use valkey_cluster_core::model::transfer::journal::ConfirmationPolicy;
use valkey_cluster_core::model::transfer::{BackupChoice, Consistency, Retention};

use super::confirmations::{is_confirmed, require_replica, set_policy};
use crate::support::journal::{JournalPod, now, restore_at, with_journal};
use crate::support::{
    BackupFolder, Cluster, assert_refused, back_up_retaining, call, connect, count, restore_backup, valkey,
    wait_until, when_ready,
};

const SECOND: Duration = Duration::from_secs(1);

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn stale_primary_never_hides_confirmed_writes() {
    let [mut source, target] =
        when_ready([(1, 1), (1, 0)].map(|shape| Cluster::start(&valkey("9."), shape, "")));
    let folder = BackupFolder::new();
    let pod = JournalPod::with_base_backup(&source, folder.plain());
    require_replica(&source);
    assert!(is_confirmed(&source.primaries[0], "30000"));
    call(&source.replicas[0], "CONFIG SET primaryuser nobody primaryauth wrong");
    call(&source.replicas[0], "CLIENT KILL TYPE primary");
    assert!(!is_confirmed(&source.primaries[0], "300"), "confirmation should wait for the in-sync replica");
    set_policy(&source.primaries[0], &ConfirmationPolicy::default());
    assert!(is_confirmed(&source.primaries[0], "30000"));

    // Restart the journal, so that the next Pod has to recover its state from storage.
    drop(pod);
    source.primaries[0].kill();
    call(&source.replicas[0], "CLUSTER FAILOVER TAKEOVER");
    std::mem::swap(&mut source.primaries[0], &mut source.replicas[0]);
    let pod = JournalPod::start(&source, folder.plain(), SECOND);
    wait_until("the stale primary is noticed", || !pod.report().stale.is_empty());
    wait_until("the new primary accepts writes", || {
        connect(source.primaries[0].addr()).call(&["SET", "newer", "write"]).is_ok()
    });
    assert!(!is_confirmed(&source.primaries[0], "300"));
    pod.wait_until_stored();
    let after_election = now();
    pod.wait_until_stored();

    let refill = || {
        restore_backup(&with_journal(target.task()), &folder.plain(), (&BackupChoice::LatestOwn, false))
            .unwrap()
    };
    let state = || ["GET {b}count", "GET newer"].map(|command| target.client().run(command).text());
    // Each `is_confirmed` call increments `{b}count`. The old primary reached 3. The stale one started from 1
    // and reached 2, and only it has the key `newer`.
    assert!(refill().is_complete);
    assert_eq!(state(), ["3", ""]);
    restore_at(&target, &folder.plain(), after_election).unwrap();
    assert_eq!(state(), ["2", "write"]);
    source.wait_for_forks();
    back_up_retaining(
        &with_journal(source.task()),
        &folder.plain(),
        (&Retention::new(9, 0), Consistency::Shard),
    )
    .unwrap();
    pod.wait_until_stored();
    refill();
    assert_eq!(state(), ["3", ""], "a stale primary's backup should not hide confirmed writes");

    // Accept the loss of the old primary's confirmed writes. A refill then uses the new primary's data.
    let waived = pod.report().stale.values().next().map(|branch| branch.end.id.clone());
    set_policy(&source.primaries[0], &ConfirmationPolicy { waived, ..ConfirmationPolicy::default() });
    assert!(is_confirmed(&source.primaries[0], "30000"));
    refill();
    assert_eq!(state(), ["3", "write"]);
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn storage_memory_or_key_change_stops_confirmations() {
    let [source] = when_ready([Cluster::start(&valkey("9."), (1, 0), "maxmemory 200mb")]);
    let (folder, primary) = (BackupFolder::new(), &source.primaries[0]);
    let [old_key, new_key] = [b"1", b"2"].map(|digit| digit.repeat(32));
    let pod = JournalPod::with_base_backup(&source, folder.encrypted(&old_key, &[]));
    set_policy(primary, &ConfirmationPolicy { storage: "other".into(), ..ConfirmationPolicy::default() });
    assert!(!is_confirmed(primary, "300"));
    set_policy(primary, &ConfirmationPolicy::default());
    assert!(is_confirmed(primary, "30000"));

    call(primary, "CONFIG SET maxmemory 100mb");
    assert!(!is_confirmed(primary, "300"));
    source.wait_for_forks();
    pod.back_up_on_request();
    assert!(is_confirmed(primary, "30000"));

    drop(pod);
    let pod = JournalPod::start(&source, folder.encrypted(&new_key, &[old_key]), SECOND);
    pod.wait_until_ready();
    assert!(is_confirmed(primary, "30000"), "key rotation should not stop confirmations");

    drop(pod);
    let pod = JournalPod::start(&source, folder.encrypted(&new_key, &[]), SECOND);
    wait_until("the missing key is reported", || {
        pod.report().wants_backup.is_some_and(|why| why.contains("key"))
    });
    assert!(!is_confirmed(primary, "300") && pod.report().windows.is_empty());
    source.wait_for_forks();
    pod.back_up_on_request();
    assert!(is_confirmed(primary, "30000"));
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn refill_fails_when_expected_backup_is_missing() {
    let [target] = when_ready([Cluster::start(&valkey("9."), (1, 0), "")]);
    let refill =
        restore_backup(&target.task(), &BackupFolder::new().plain(), (&BackupChoice::LatestOwn, false));
    assert_refused(refill, "no longer has a backup of this cluster");
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn restore_into_stall_uses_last_complete_round() {
    let [source, target] = when_ready([(2, 0), (1, 0)].map(|shape| Cluster::start(&valkey("9."), shape, "")));
    let folder = BackupFolder::new();
    let pod = JournalPod::with_base_backup(&source, folder.plain());
    pod.wait_until_stored();
    let (stalling, other) = (&source.primaries[0], &source.primaries[1]);
    // The journal polls all primaries with `INFO`, in rounds. Denying it makes the first shard miss those
    // rounds, as a slow command would.
    call(stalling, "ACL SETUSER _journal -info");
    wait_until("a round is missed", || count(stalling, "acl_access_denied_cmd") > 0);
    call(stalling, "INCR b");
    call(other, "INCR a");
    let missed_rounds = count(stalling, "acl_access_denied_cmd");
    wait_until("the second write is observed", || {
        count(stalling, "acl_access_denied_cmd") > missed_rounds + 1
    });
    let during_stall = now();
    wait_until("the clock advances", || now() > during_stall);
    call(stalling, "ACL SETUSER _journal +info");
    pod.wait_until_stored();

    let loaded = restore_at(&target, &folder.plain(), during_stall).unwrap();
    assert_eq!(["GET b", "GET a"].map(|command| target.client().run(command).text()), ["", ""]);
    let reached = loaded.replayed_until.unwrap();
    assert!(
        reached < during_stall
            && loaded.warning.unwrap().starts_with(&format!("restored {}", reached.rfc_3339()))
    );
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn named_backup_replays_journal_or_says_that_it_does_not() {
    let [source, target] = when_ready([(1, 0); 2].map(|shape| Cluster::start(&valkey("9."), shape, "")));
    let folder = BackupFolder::new();
    let pod = JournalPod::with_base_backup(&source, folder.plain());
    assert!(is_confirmed(&source.primaries[0], "30000"));
    pod.wait_until_stored();
    let name = pod.report().newest_backup.unwrap();
    let restore = |choice: BackupChoice| {
        let loaded = restore_backup(&target.task(), &folder.plain(), (&choice, false)).unwrap();
        (target.client().run("GET {b}count").text(), loaded.warning)
    };
    let (count, warning) = restore(BackupChoice::Named(name.clone()));
    assert!(count.is_empty() && warning.unwrap().contains("spec.restore.backup.replayJournal"));
    assert_eq!(restore(BackupChoice::NamedWithJournal(name)), ("1".to_owned(), None));
}
