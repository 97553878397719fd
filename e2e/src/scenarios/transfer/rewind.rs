//! Tests rewinds, which restore a running cluster in place to an earlier time. An application keeps
//! writing through a `FLUSHALL`, a rewind to one second before the flush, and another rewind that
//! undoes the first.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt;
use k8s_openapi::jiff::Timestamp;
use ledger::resp::{Reply, key_slot};
use nix::sys::signal::Signal;
use sandbox::Container;
use serde_json::json;
use tokio::time::sleep;
use valkey_cluster_operator::api::ValkeyCluster;
use valkey_cluster_operator::api::annotations::REWIND;
use valkey_cluster_operator::api::rewind_status::RewindState;
use valkey_cluster_operator::model::Moment;
use valkey_cluster_operator::model::transfer::RewindRequest;

use super::steps::{LIMIT, condition, create_filled_cluster, patch, wait_for_journal, wait_for_transfer_pod};
use crate::harness::backup_storage::BackupStorage;
use crate::harness::contents::Contents;
use crate::harness::context::{Suite, TestContext};
use crate::harness::fault_guard::kill_operator;
use crate::harness::load::pipelines::{Command, Pipelines};
use crate::harness::operator::operator_install::leader_pod;
use crate::harness::server::Server;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;
use crate::scenarios::plugin::program::Plugin;
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "a rewind undoes a FLUSHALL under load, and a second rewind undoes the first",
    run: |context| run(context).boxed_local(),
};

/// The precision of a rewind. To map times to replication offsets, the continuous backup samples the
/// primaries every 100 ms, and a sample can take 250 ms.
const PRECISION: Duration = Duration::from_millis(350);

/// The process to kill while the shards are being loaded.
#[derive(Clone, Copy, Debug)]
enum Victim {
    RestorePod,
    Operator,
}

/// An acknowledged write of a new key.
#[derive(Clone, Debug)]
pub(crate) struct Write {
    key: String,
    sent: Moment,
    pub(crate) acknowledged: Moment,
}

pub(crate) fn now() -> Moment {
    Moment(Timestamp::now().as_millisecond())
}

async fn run(context: &TestContext) -> Result<()> {
    let victims: &[Option<Victim>] = match context.suite {
        Suite::Ci => &[None],
        Suite::Full => &[None, Some(Victim::RestorePod), Some(Victim::Operator)],
    };
    for victim in victims {
        let namespace = context.namespace().await?;
        let storage = BackupStorage::volume(context, &namespace, "backups", None).await?;
        let backup = json!({ "storage": storage.spec, "continuous": true, "keep": { "last": 1 } });
        let spec = json!({ "shards": 2, "replicas": 1, "failoverPolicy": { "mode": "Safe" }, "backup": backup,
            "config": { "notify-keyspace-events": "KA" } });
        let cluster = create_filled_cluster(context, &namespace, spec).await?;
        wait_for_journal(&cluster).await?;
        let plugin = Plugin::new(context, context.require_sandbox("runs the plugin")?, &namespace).await?;
        let (members, contents) = (cluster.uids().await?, Contents::of(&cluster).await?);
        let rewind_test =
            RewindTest { context, cluster: &cluster, plugin, victim: *victim, writes: RefCell::default() };
        while_writing(&cluster, &rewind_test.writes, rewind_test.flush_rewind_and_undo(&contents))
            .await
            .with_context(|| format!("with {victim:?} killed"))?;
        if victim.is_none() && context.suite == Suite::Full {
            check_keyspace_events(&cluster).await?;
        }
        ensure!(cluster.uids().await? == members, "a Pod was replaced");
        context.say(format_args!("{victim:?} killed:\n{}", rewind_test.plugin.run(&["status", "demo"])?));
        context.clean().await?;
    }
    Ok(())
}

/// Runs `work` while an application writes on the same connections throughout. The only error that it may
/// get is `NOPERM`, while a rewind locks clients out.
pub(crate) async fn while_writing(
    cluster: &Cluster,
    writes: &RefCell<Vec<Write>>,
    work: impl Future<Output = Result<()>>,
) -> Result<()> {
    let (mut pipelines, is_done) = (Pipelines::new(cluster, LIMIT).await?, Cell::new(false));
    let application = async {
        for number in (0_u64..=u64::MAX).take_while(|_| !is_done.get()) {
            let (key, sent) = (format!("order:{number}"), now());
            let replies =
                pipelines.send(&[Command { slot: key_slot(&key), argv: vec!["SET", &key, "1"] }]).await?;
            match replies.first().context("there is no reply")?.error() {
                None => writes.borrow_mut().push(Write { key, sent, acknowledged: now() }),
                Some(error) => ensure!(error.starts_with("NOPERM"), "the application got {error}"),
            }
            sleep(Duration::from_millis(10)).await;
        }
        Ok(())
    };
    futures::try_join!(application, Box::pin(work).inspect(|_| is_done.set(true))).map(drop)
}

/// Waits until rewind `number` is done and the cluster is Ready. Returns the time to rewind to in order
/// to undo it.
pub(crate) async fn wait_for_rewind(cluster: &Cluster, number: i64) -> Result<Moment> {
    let finished_rewind = |cr: &ValkeyCluster| {
        let rewind = cr.status.as_ref()?.rewind.clone()?;
        (rewind.number == number && rewind.has_ended() && condition(cr, "Ready")?.status == "True")
            .then_some(rewind)
    };
    let rewind = eventually("the rewind to end", LIMIT, async || {
        finished_rewind(&cluster.get().await?).context("the rewind is still in progress")
    })
    .await?;
    ensure!(rewind.phase == RewindState::Done, "the rewind was rejected: {}", rewind.message);
    rewind.undo_to.as_deref().and_then(Moment::from_rfc_3339).context("the status has no valid undo time")
}

/// Requests a rewind by setting the annotation directly, without the plugin.
pub(crate) async fn request_rewind(cluster: &Cluster, number: i64, to: Moment) -> Result<()> {
    let request = RewindRequest { uid: cluster.get().await?.metadata.uid.unwrap_or_default(), number, to };
    patch(cluster, json!({ "metadata": { "annotations": { REWIND: request.to_string() } } })).await
}

/// Checks that a third rewind does not publish an earlier write again, and that later writes are published.
async fn check_keyspace_events(cluster: &Cluster) -> Result<()> {
    // This key belongs to shard 0.
    let write = ["SET", "{b}watched", "1"];
    let (mut writer, mut subscriber) =
        (Server::primary(cluster, 0).await?, Server::primary(cluster, 0).await?);
    writer.call(&write).await?;
    writer.call(&["WAITAOF", "0", "1", "0"]).await?;
    subscriber.call(&["SUBSCRIBE", "__keyspace@0__:{b}watched"]).await?;
    // An event would arrive before the reply to `PING`.
    let pong = Reply::Array(vec![Reply::Bulk(b"pong".into()), Reply::Bulk(Vec::new())]);
    request_rewind(cluster, 3, now()).await?;
    wait_for_rewind(cluster, 3).await?;
    ensure!(subscriber.call(&["PING"]).await? == pong, "the rewind published an old write");
    writer.call(&write).await?;
    ensure!(subscriber.call(&["PING"]).await? != pong, "keyspace events are still off after the rewind");
    Ok(())
}

/// One run of the flush, rewind and undo sequence.
struct RewindTest<'a> {
    context: &'a TestContext,
    cluster: &'a Cluster,
    plugin: Plugin,
    victim: Option<Victim>,
    writes: RefCell<Vec<Write>>,
}

impl RewindTest<'_> {
    async fn flush_rewind_and_undo(&self, contents: &Contents) -> Result<()> {
        let cluster = self.cluster;
        self.write_for(Duration::from_secs(4)).await?;
        let rewind_target = now().plus_ms(-1000);
        for primary in cluster.primaries().await? {
            Server::of_pod(cluster, &primary).await?.call(&["FLUSHALL"]).await?;
        }
        let flushed = now();
        self.write_for(Duration::from_secs(1)).await?;
        let unconfirmed = self.plugin.output(&["rewind", "demo", "--to", &rewind_target.rfc_3339()])?;
        ensure!(unconfirmed.status.code() == Some(2), "rewind should require confirmation: {unconfirmed:?}");

        let first_rewind_at = self.rewind(1, rewind_target).await?;
        contents.ensure_subset_of(&Contents::of(cluster).await?)?;
        let safely_before = rewind_target.plus_ms(-i64::try_from(self.context.bound(PRECISION).as_millis())?);
        self.expect_keys(true, |write| write.acknowledged < safely_before || write.sent > first_rewind_at)
            .await?;
        self.expect_keys(false, |write| write.sent > rewind_target && write.sent <= first_rewind_at).await?;

        let second_rewind_at = self.rewind(2, first_rewind_at).await?;
        self.expect_keys(true, |write| write.sent > flushed && write.sent <= first_rewind_at).await?;
        self.expect_keys(false, |write| {
            write.sent < rewind_target || (write.sent > first_rewind_at && write.sent <= second_rewind_at)
        })
        .await?;

        // Set the first rewind's annotation again, as a Git revert would. It must be ignored.
        request_rewind(cluster, 1, rewind_target).await?;
        cluster
            .wait_for_status("the old request to be ignored", LIMIT, |cr| {
                condition(cr, "RestoreIgnored").is_some()
            })
            .await?;
        wait_for_journal(cluster).await?;
        self.expect_keys(true, |write| write.sent > second_rewind_at).await
    }

    /// Lets the application write for `duration`: waits until a write sent after that period is acknowledged.
    async fn write_for(&self, duration: Duration) -> Result<()> {
        let until = now().plus_ms(duration.as_millis().try_into()?);
        eventually("the application to write", LIMIT, async || {
            ensure!(
                self.writes.borrow().last().is_some_and(|last| last.sent > until),
                "no recent write was acknowledged"
            );
            Ok(())
        })
        .await
    }

    /// Rewinds to `to` with the plugin, and kills the victim if there is one. Returns the time to rewind to
    /// in order to undo this rewind.
    async fn rewind(&self, number: i64, to: Moment) -> Result<Moment> {
        let mut last_primary = Server::primary(self.cluster, 1).await?;
        self.plugin.run(&["rewind", "demo", "--to", &to.rfc_3339(), "--yes", "--no-wait"])?;
        if let Some(victim) = self.victim {
            self.hold_load(&mut last_primary, number).await?;
            self.kill(victim).await?;
            last_primary.call(&["CLIENT", "UNPAUSE"]).await?;
        }
        let undo_to = wait_for_rewind(self.cluster, number).await?;
        self.write_for(Duration::from_millis(200)).await?;
        Ok(undo_to)
    }

    /// Pauses a primary's writes once rewind `number` is loading, and waits until the restore Pod is blocked there.
    /// Otherwise the Pod could finish before Kubernetes has reported that it is running.
    async fn hold_load(&self, primary: &mut Server, number: i64) -> Result<()> {
        let is_loading = |cr: &ValkeyCluster| {
            let rewind = cr.status.as_ref().and_then(|status| status.rewind.as_ref());
            rewind.is_some_and(|rewind| rewind.number == number && rewind.phase == RewindState::Loading)
        };
        self.cluster.wait_for_status("the rewind to load", LIMIT, is_loading).await?;
        primary.call(&["CLIENT", "PAUSE", &LIMIT.as_millis().to_string(), "WRITE"]).await?;
        eventually("the restore Pod to send its flush", LIMIT, async || {
            let clients = primary.call(&["CLIENT", "LIST"]).await?;
            ensure!(clients.text().is_some_and(|list| list.contains("cmd=flushall")), "no flush is waiting");
            Ok(())
        })
        .await
    }

    async fn kill(&self, victim: Victim) -> Result<()> {
        let (context, cluster) = (self.context, self.cluster);
        match victim {
            Victim::RestorePod => {
                let pod = wait_for_transfer_pod(cluster, "restore").await?;
                let container = Container { namespace: &cluster.namespace, pod: &pod, name: "transfer" };
                context.require_sandbox("kills a process")?.signal(&container, Signal::SIGKILL).await
            }
            Victim::Operator => kill_operator(context, &leader_pod(&context.client).await?).await,
        }
    }

    /// Checks the keys of the writes that `is_chosen` selects: all must exist if `exists` is true, and none
    /// otherwise.
    async fn expect_keys(&self, exists: bool, is_chosen: impl Fn(&Write) -> bool) -> Result<()> {
        let chosen: Vec<Write> =
            self.writes.borrow().iter().filter(|write| is_chosen(write)).cloned().collect();
        ensure!(!chosen.is_empty(), "the application wrote nothing in that period");
        let commands: Vec<_> = chosen
            .iter()
            .map(|write| Command { slot: key_slot(&write.key), argv: vec!["EXISTS", &write.key] })
            .collect();
        let replies = Pipelines::new(self.cluster, LIMIT).await?.send(&commands).await?;
        for (write, reply) in chosen.iter().zip(replies) {
            ensure!(reply.number() == Some(exists.into()), "EXISTS returned {reply:?} for {write:?}");
        }
        Ok(())
    }
}
