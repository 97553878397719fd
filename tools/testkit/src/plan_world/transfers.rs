//! Parses the test case lines for backups and restores, and applies the related steps to a snapshot.

use valkey_cluster_core::model::balance::Layout;
use valkey_cluster_core::model::transfer::journal::JournalReport;
use valkey_cluster_core::model::transfer::{
    BackedUp, BackupChoice, BackupEntry, BackupSettings, Consistency, EncodedLayout, ExpectedKeys, Follow,
    ImportReport, JournalContact, JournalTurn, KeyFilter, LastRun, Loaded, PodSettings, RdbFiles,
    RestoreGuards, RestoreReason, RestoreRecord, RestoreSettings, Retention, RewindPhase, RewindRecord,
    RewindRequest, Server, Storage, TransferKind, TransferPhase, TransferPod, TransferProgress,
    TransferResult, TransferState, Verified, Work, owners_fingerprint,
};
use valkey_cluster_core::model::{
    ApiStep, FailureBackoff, NodeReport, NodeStep, Observed, PodUid, Role, Shard, Snapshot, Step, Target,
    WorkerName, acl,
};
use valkey_cluster_core::plan::plan;

use super::base::rebuild_peer_lists;
use super::words::{ParseResult, parse, split_pair};

pub(super) fn apply_line(s: &mut Snapshot, words: &[&str]) -> ParseResult {
    match words {
        ["backup", "off"] => s.desired.backup = None,
        ["backup", "new-keys"] => s.secrets.backup_keys_version = Some("2".to_owned()),
        ["backup", rest @ ..] => apply_backup(s, rest)?,
        ["restore", "rewind"] => start_rewind(s),
        ["restore", "off"] => s.desired.restore = None,
        ["restore", "backup"] => {
            let (storage, choice) = (storage("backups"), BackupChoice::Latest);
            restore(s, Work::Restore { storage, choice, may_be_missing: false }, Follow::Off);
        }
        ["restore", "implied"] => {
            let (storage, choice) = (storage("backups"), BackupChoice::Predecessor);
            restore(s, Work::Restore { storage, choice, may_be_missing: true }, Follow::Off);
        }
        ["restore", "protected"] => {
            let (address, secret) = ("old:6379".to_owned(), Some("login".to_owned()));
            restore(s, Work::Import(Server { address, secret, ..Server::default() }), Follow::Off);
        }
        ["restore", "guarded"] => {
            s.desired.restore.as_mut().ok_or("there is no restore")?.guards.refuses_protected = true;
        }
        ["restore", mode @ ("import" | "follow" | "force")] => {
            let server = Server { address: "old:6379".to_owned(), ..Server::default() };
            let follow = match *mode {
                "follow" => Follow::On,
                "force" => Follow::ForcedOff,
                _ => Follow::Off,
            };
            restore(s, Work::Import(server), follow);
        }
        ["restore", "files"] => {
            let (patterns, filter) = (vec!["dump.rdb".to_owned()], KeyFilter::default());
            restore(
                s,
                Work::LoadFiles(RdbFiles { storage: storage("export"), patterns, filter }),
                Follow::Off,
            );
        }
        ["closed", shard_list] => {
            let (reason, shards) = if *shard_list == "new" {
                (RestoreReason::Create, s.desired.shards().collect())
            } else {
                let shards = shard_list.split(',').map(|shard| parse(shard).map(Shard));
                (RestoreReason::ShardLost, shards.collect::<Result<_, _>>()?)
            };
            s.recorded.restore = Some(RestoreRecord {
                reason,
                shards,
                run: None,
                error: None,
                layout: Layout::new(),
                findings: None,
            });
        }
        ["closed", "layout", entries @ ..] => restore_record(s)?.layout = parse_layout(entries)?,
        ["closed", "failed", ms] => {
            let run = LastRun { ended: s.now.plus_ms(-parse::<i64>(ms)?), failures: 1, ..LastRun::default() };
            let record = restore_record(s)?;
            (record.run, record.error) = (Some(run), Some("it says why".to_owned()));
        }
        ["done", "users"] => execute_planned(s, |step| matches!(step, Step::Node(NodeStep::SetUser { .. })))?,
        ["done", "transfers"] => {
            execute_planned(s, |step| matches!(step, Step::Api(ApiStep::StartTransfer(_))))?;
        }
        ["transfer", "backup", word] => apply_transfer(s, TransferKind::Backup, word)?,
        ["transfer", "restore", word] => apply_transfer(s, TransferKind::Restore, word)?,
        ["transfer", "journal-a", word] => apply_transfer(s, TransferKind::Journal(JournalTurn::A), word)?,
        ["journal", words @ ..] => apply_journal(s, words)?,
        _ => return Err("unknown line".to_owned()),
    }
    Ok(())
}

/// Sets the journal Pod's report. By default, the Pod follows every primary with slots and has no problems.
/// `everywhere` makes it follow all nodes. `failures=<n>` records failed journal Pods instead of a report.
fn apply_journal(s: &mut Snapshot, words: &[&str]) -> ParseResult {
    let nodes = s.valkey.nodes.values().filter_map(Observed::reported);
    let followed =
        nodes.clone().filter(|node| !node.slots().is_empty()).map(|node| node.id.clone()).collect();
    let mut report = JournalReport { has_begun: true, is_whole: true, followed, ..JournalReport::default() };
    let mut silent_ms = 0;
    for word in words {
        match split_pair(word) {
            ("works", "") => {}
            ("everywhere", "") => report.followed = nodes.clone().map(|node| node.id.clone()).collect(),
            ("gap", "") => (report.is_whole, report.wants_backup) = (false, Some("it has a gap".to_owned())),
            ("refused", "") => report.problem = Some("the storage refuses it".to_owned()),
            ("silent", ms) => silent_ms = parse(ms)?,
            ("failures", count) => {
                let (ended, generation) = (s.now, s.desired.generation);
                s.recorded.journal.run =
                    Some(LastRun { ended, failures: parse(count)?, generation, ..LastRun::default() });
                return Ok(());
            }
            _ => return Err(format!("unknown word {word:?}")),
        }
    }
    s.kubernetes.transfers.contact = Some(JournalContact { report: Some(report), silent_ms });
    Ok(())
}

/// Records a rewind (an in-place point-in-time recovery) to one second ago, in the `Checking` phase.
fn start_rewind(s: &mut Snapshot) {
    let request = RewindRequest { uid: s.desired.key.uid.clone(), number: 1, to: s.now.plus_ms(-1000) };
    s.requests.rewind = Some(request.to_string());
    s.recorded.rewind = Some(RewindRecord {
        request,
        phase: RewindPhase::Checking,
        since: s.now,
        undo_to: None,
        refill_to: None,
    });
}

fn restore_record(s: &mut Snapshot) -> Result<&mut RestoreRecord, String> {
    s.recorded.restore.as_mut().ok_or_else(|| "no shard is closed".to_owned())
}

/// Parses entries such as `2:0-9,20`.
pub(super) fn parse_layout(entries: &[&str]) -> Result<Layout, String> {
    let entry = |text: &&str| {
        let (shard, slots) = text.split_once(':').ok_or("<shard>:<slots>")?;
        Ok((Shard(parse(shard)?), slots.replace(',', " ").parse()?))
    };
    entries.iter().map(entry).collect()
}

fn storage(claim: &str) -> Storage {
    Storage::on_volume(claim, "default/c")
}

fn apply_backup(s: &mut Snapshot, words: &[&str]) -> ParseResult {
    let settings = s.desired.backup.get_or_insert_with(|| BackupSettings {
        storage: storage("backups"),
        schedule: None,
        keep: Retention::new(7, 0),
        verifies: false,
        consistency: Consistency::Shard,
        refills: false,
        journal_interval_ms: None,
        pod: PodSettings::default(),
    });
    for word in words {
        match split_pair(word) {
            ("verifies", "") => settings.verifies = true,
            ("refill", "") => settings.refills = true,
            ("continuous", "") => (settings.refills, settings.journal_interval_ms) = (true, Some(1000)),
            ("schedule", text) => settings.schedule = Some(text.to_owned()),
            ("claim", name) => settings.storage = storage(name),
            ("verify", name) => s.requests.verification = Some(name.to_owned()),
            ("pin", name) => drop(settings.keep.pinned.insert(name.to_owned())),
            ("release", name) => drop(settings.keep.released.insert(name.to_owned())),
            ("request", value) => s.requests.backup = Some(value.to_owned()),
            _ => return Err(format!("unknown word {word:?}")),
        }
    }
    Ok(())
}

fn restore(s: &mut Snapshot, work: Work, follow: Follow) {
    s.desired.restore =
        Some(RestoreSettings { work, follow, pod: PodSettings::default(), guards: RestoreGuards::default() });
}

fn pod_of(s: &mut Snapshot, kind: TransferKind) -> &mut Option<TransferPod> {
    match kind {
        TransferKind::Backup => &mut s.kubernetes.transfers.backup,
        TransferKind::Restore => &mut s.kubernetes.transfers.restore,
        TransferKind::Journal(turn) => &mut s.kubernetes.transfers.journals[turn as usize],
    }
}

fn apply_transfer(s: &mut Snapshot, kind: TransferKind, word: &str) -> ParseResult {
    let mut pod = pod_of(s, kind).take().ok_or("no such Pod")?;
    let import = pod.task.as_ref().and_then(|task| task.following.clone()).map(|mut findings| {
        findings.readiness.cross_slot_commands += 1;
        *findings.replicas.entry("old:6379".to_owned()).or_default() += 1;
        ImportReport { findings, ..ImportReport::default() }
    });
    let progress = |phase| TransferProgress {
        phase,
        done: 5,
        total: 30,
        lag_bytes: Some(7),
        import,
        ..TransferProgress::default()
    };
    match split_pair(word) {
        ("absent", "") => return Ok(()),
        ("terminating", "") => pod.terminating = true,
        ("worker", name) => pod.worker = Some(WorkerName::new(name)),
        ("stuck", "") => pod.state = TransferState::Pending(Some("no such volume".to_owned())),
        ("copying", "") => pod.state = TransferState::Running(progress(TransferPhase::Copying)),
        ("released", "") => {
            let released_loans = pod.task.iter().flat_map(|task| task.loans.keys().cloned()).collect();
            pod.state = TransferState::Running(TransferProgress {
                released_loans,
                ..progress(TransferPhase::Verifying)
            });
        }
        ("following", "") => pod.state = TransferState::Running(progress(TransferPhase::Following)),
        ("silent", "") => {
            let mut progress = TransferProgress { lag_bytes: None, ..progress(TransferPhase::Following) };
            let report = progress.import.as_mut().ok_or("the Pod is not following a source")?;
            report.source_problem = Some("the source does not reply".to_owned());
            report.refusal = report.source_problem.clone().filter(|_| pod.follow == Follow::Off);
            pod.state = TransferState::Running(progress);
        }
        ("failed", "") => pod.state = TransferState::Ended(TransferResult::Failed("it says why".to_owned())),
        ("succeeded", "") => pod.state = TransferState::Ended(success_result(s, &pod)?),
        // The storage had no backup.
        ("empty", "") => {
            let TransferResult::Loaded(Loaded { owners, .. }) = success_result(s, &pod)? else {
                return Err("not a load".to_owned());
            };
            let warning = Some("there is no backup".to_owned());
            pod.state =
                TransferState::Ended(TransferResult::Loaded(Loaded { owners, warning, ..Loaded::default() }));
        }
        // The load has ended with one key fewer than its source had.
        ("short", "") => {
            let TransferResult::Loaded(mut loaded) = success_result(s, &pod)? else {
                return Err("not a load".to_owned());
            };
            let slots = pod.task.as_ref().map_or_default(|task| task.slots.clone());
            let expected = ExpectedKeys::exactly((slots.clone(), [(0, 31)].into()));
            loaded.compare(
                &slots,
                &[expected],
                &[(0, slots.iter().take(1).map(|slot| (slot, 30)).collect())].into(),
            );
            pod.state = TransferState::Ended(TransferResult::Loaded(loaded));
        }
        ("needs", shard_slots) => {
            let shard_slots = shard_slots.split('/').map(|slots| slots.replace(',', " ").parse());
            let encoded_layout =
                EncodedLayout::of(&shard_slots.collect::<Result<Vec<_>, _>>()?).ok_or("too many ranges")?;
            pod.state = TransferState::Ended(TransferResult::NeedsLayout(encoded_layout));
        }
        _ => return Err(format!("unknown word {word:?}")),
    }
    *pod_of(s, kind) = Some(pod);
    Ok(())
}

/// Returns a successful result for a transfer Pod, based on the current owners of its slots.
fn success_result(s: &Snapshot, pod: &TransferPod) -> Result<TransferResult, String> {
    let task = pod.task.as_ref().ok_or("the Pod has no task")?;
    if let Work::Verify { name, .. } = &task.work {
        return Ok(TransferResult::Verified(Verified {
            name: name.clone(),
            keys: 30,
            ..Verified::default()
        }));
    }
    if task.work.kind() == TransferKind::Backup {
        let entry = BackupEntry {
            name: pod.uid.to_string(),
            finished_at: s.now,
            keys: 30,
            bytes: 900,
            cluster: None,
        };
        return Ok(TransferResult::BackedUp(BackedUp { recent: vec![entry], ..BackedUp::default() }));
    }
    let nodes = s.valkey.nodes.values().filter_map(Observed::reported);
    let owners = nodes.filter(|node| node.slots().overlaps(&task.slots)).map(|node| (&node.id, node.slots()));
    let owners = owners_fingerprint(owners);
    Ok(TransferResult::Loaded(Loaded {
        source: "source".to_owned(),
        keys: 30,
        owners,
        is_complete: true,
        ..Loaded::default()
    }))
}

/// Runs the planner and applies the steps that `is_chosen` selects. Fails if there are none.
fn execute_planned(s: &mut Snapshot, is_chosen: impl Fn(&Step) -> bool) -> ParseResult {
    let mut steps = plan(s, &FailureBackoff::default()).steps;
    steps.retain(|proposal| is_chosen(&proposal.step));
    for proposal in &steps {
        execute(s, &proposal.step);
    }
    if steps.is_empty() { Err("the plan has no such step".to_owned()) } else { Ok(()) }
}

/// Applies a step that affects transfers, users, settings, readiness gates or lost slots. Ignores any
/// other step and returns `false`.
pub fn execute(s: &mut Snapshot, step: &Step) -> bool {
    match step {
        Step::Api(ApiStep::StartTransfer(task)) => {
            *pod_of(s, task.work.kind()) = Some(TransferPod {
                uid: PodUid::new(format!("t{}", s.now.0)),
                task: Some((**task).clone()),
                follow: s.desired.restore.as_ref().map_or(Follow::Off, |restore| restore.follow),
                worker: None,
                ip: Some([10, 9, 9, 9].into()),
                terminating: false,
                state: TransferState::Running(TransferProgress::default()),
            });
        }
        Step::Api(ApiStep::StopTransfer { kind, .. }) => *pod_of(s, *kind) = None,
        Step::Api(ApiStep::CutOver { follow, .. }) => {
            s.kubernetes.transfers.restore.as_mut().unwrap().follow = *follow;
        }
        Step::Api(ApiStep::MarkFormed) => s.recorded.formation_started = true,
        Step::Api(ApiStep::SetGate { pod, ready }) => {
            s.kubernetes.pods.get_mut(&pod.name).unwrap().gate = Some(*ready);
        }
        Step::Node(NodeStep::SetUser { on, user, rules }) => {
            let without_selectors: Vec<String> =
                rules.iter().filter(|rule| *rule != "clearselectors").cloned().collect();
            let acl_line =
                acl::expected_line(&without_selectors).unwrap_or_else(|| without_selectors[1..].join(" "));
            let key = (on.node.clone(), acl::applied_key(user));
            s.valkey.applied.insert(key, (acl::rules_text(rules), Ok(acl_line.clone())));
            node_of(s, on).users.get_or_insert_default().insert(user.clone(), acl_line);
        }
        Step::Node(NodeStep::Configure { on, settings, .. }) => {
            node_of(s, on).config.extend(settings.clone());
        }
        Step::Node(NodeStep::ReassignLostSlots { on, slots }) => {
            let node = node_of(s, on);
            (node.role, node.state_ok, node.epoch) = (Role::Primary { slots: slots.clone() }, true, 99);
            rebuild_peer_lists(s);
        }
        _ => return false,
    }
    true
}

fn node_of<'a>(s: &'a mut Snapshot, on: &Target) -> &'a mut NodeReport {
    let Some(Observed::Reported(node)) = s.valkey.nodes.get_mut(&on.uid) else {
        panic!("{} is unreachable", on.pod)
    };
    node
}
