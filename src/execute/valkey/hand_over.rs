//! Executes planned failovers. The primary blocks all writes during a failover, so the failover only
//! starts if nothing can delay it.

use std::time::Duration;

use super::failover_effects::FailoverEffects;
use super::outcome::{NodeResult, StepError, refusal_error, stale_error, unreachable_error};
use super::{ValkeyExecutor, guard};
use crate::model::Target;
use crate::model::memory_budget::DEFAULT_BACKLOG;
use crate::model::writes::MIN_REPLICAS;
use crate::valkey::commands::Failover;
use crate::valkey::protocol::Replication;

/// Timeout for a replica to catch up with its primary. On a healthy network, this takes less than 1 ms.
const CATCH_UP_TIMEOUT: Duration = Duration::from_millis(200);

/// Maximum time for which the old primary pauses writes, in milliseconds.
const WRITE_PAUSE_MS: u64 = 700;

/// Interval for polling the replication offset.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Checks that the replica `on` could take over from the primary `from` now.
pub async fn check_hand_over<E: FailoverEffects>(effects: &mut E, on: &Target, from: &Target) -> NodeResult {
    let (replica, facts) = effects.query(on).await?;
    let (_, primary_facts) = effects.query(from).await?;
    guard::check_hand_over(&facts, &primary_facts).map_err(|why| stale_error(on, &why))?;
    match read_replication(effects, &replica, on).await? {
        Replication::Replica { link, .. } if link.in_sync() && !link.is_stalled() => Ok(()),
        _ => Err(stale_error(on, "it is not in sync with its primary")),
    }
}

/// Starts a planned failover from the primary `from` to the replica `on`, if fresh state from both nodes
/// confirms that the replica can take over. The members in `detach` then stop replicating.
pub async fn hand_over<E: FailoverEffects>(
    effects: &mut E,
    on: &Target,
    from: &Target,
    detach: &[Target],
) -> NodeResult {
    let (replica, facts) = effects.query(on).await?;
    let (primary, primary_facts) = effects.query(from).await?;
    guard::check_hand_over(&facts, &primary_facts).map_err(|why| stale_error(on, &why))?;
    let before = effects.replication(&primary).await.map_err(|e| unreachable_error(from, &e))?;
    // If `min-replicas-to-write` is set, the promoted replica rejects writes until the shard's other
    // members replicate from it. Clients are then kept paused on the old primary during that time.
    let min_replicas =
        effects.setting(&replica, MIN_REPLICAS).await.map_err(|e| unreachable_error(on, &e))?;
    let needs_replicas = min_replicas.is_some_and(|count| count != "0");
    // A fork guard also pauses and unpauses writes. Suspend it until this function returns, so that it cannot lift
    // the write pause set below.
    let suspended_fork_guard = effects.suspend_fork_guard(&from.uid).await;
    let has_small_backlog = (1..DEFAULT_BACKLOG).contains(&before.backlog_bytes);
    let pauses_writes =
        suspended_fork_guard.is_some() || has_small_backlog || needs_replicas || !detach.is_empty();
    if pauses_writes {
        effects.pause_writes(&primary, WRITE_PAUSE_MS).await.map_err(|e| refusal_error(from, &e))?;
    }
    let mut result = wait_for_writes(effects, &replica, on, &primary, from).await;
    if result.is_ok() {
        result =
            effects.cluster_failover(&replica, Failover::Planned).await.map_err(|e| refusal_error(on, &e));
    }
    if pauses_writes {
        let replica_count = before.state.online_replicas().len();
        let has_taken_over = result.is_ok() && wait_for_replicas(effects, &replica, replica_count).await;
        if has_taken_over {
            effects.detach(detach, on).await;
        }
        // If the replica has not taken over, the old primary's fork may still be running. Its fork guard,
        // if it has one, then decides when to lift the pause.
        if has_taken_over || suspended_fork_guard.is_none() {
            effects.lift_pause(&primary).await.map_err(|e| refusal_error(from, &e))?;
        }
    }
    result
}

/// Waits up to [`WRITE_PAUSE_MS`] for the new primary to have `replica_count` replicas. Returns whether
/// it was promoted.
///
/// The shard's other members connect to the new primary within 100 ms. In that time, a fast client could
/// overflow a small replication backlog, which would force them all into a full sync. Clients therefore stay
/// paused on the old primary until the members have connected.
async fn wait_for_replicas<E: FailoverEffects>(
    effects: &mut E,
    new_primary: &E::Node,
    replica_count: usize,
) -> bool {
    let deadline = effects.now() + Duration::from_millis(WRITE_PAUSE_MS);
    loop {
        let state = effects.replication(new_primary).await.map(|info| info.state);
        let has_timed_out = effects.now() >= deadline;
        if let Ok(primary @ Replication::Primary { .. }) = state {
            if primary.online_replicas().len() >= replica_count || has_timed_out {
                return true;
            }
        } else if has_timed_out {
            return false;
        }
        effects.sleep(POLL_INTERVAL / 2).await;
    }
}

/// Waits for the replica to receive the primary's writes so far. After a network failure, a link can be
/// up but stalled for seconds until TCP retransmits. The primary would then pause writes for the whole
/// `cluster-manual-failover-timeout`, and the failover would fail.
pub async fn wait_for_writes<E: FailoverEffects>(
    effects: &mut E,
    replica: &E::Node,
    on: &Target,
    primary: &E::Node,
    from: &Target,
) -> NodeResult {
    let primary_state = read_replication(effects, primary, from).await?;
    let deadline = effects.now() + CATCH_UP_TIMEOUT;
    loop {
        let lag = guard::replication_lag(&primary_state, &read_replication(effects, replica, on).await?);
        match lag.map_err(|why| stale_error(on, &why))? {
            0 => return Ok(()),
            bytes if effects.now() >= deadline => {
                let timeout_ms = CATCH_UP_TIMEOUT.as_millis();
                return Err(stale_error(
                    on,
                    &format!("it is still {bytes} bytes behind its primary after {timeout_ms} ms"),
                ));
            }
            _ => effects.sleep(POLL_INTERVAL).await,
        }
    }
}

async fn read_replication<E: FailoverEffects>(
    effects: &mut E,
    node: &E::Node,
    target: &Target,
) -> Result<Replication, StepError> {
    let info = effects.replication(node).await.map_err(|e| unreachable_error(target, &e))?;
    Ok(info.state)
}

impl ValkeyExecutor {
    /// Runs [`hand_over`] on the real nodes.
    pub(super) async fn hand_over(&self, on: &Target, from: &Target, detach: &[Target]) -> NodeResult {
        hand_over(&mut &*self, on, from, detach).await
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

    use super::*;
    use crate::execute::valkey::ExecutorOptions;
    use crate::model::{NodeId, NodeStep, Outcome, PodName, PodUid, Shard};
    use crate::valkey::testing::{MockServer, access, bulk};
    use crate::valkey::{ConnectionPool, FredConnector, Ports};

    fn id(name: char) -> NodeId {
        NodeId::new(name.to_string().repeat(40))
    }

    /// Starts a fake server with one peer. `replication` supplies each `INFO replication` reply, and
    /// `CLUSTER FAILOVER` sets `got_failover`.
    async fn server(
        addr: SocketAddr,
        nodes: [&str; 2],
        replication: impl Fn() -> String + Send + Sync + 'static,
        got_failover: Arc<AtomicBool>,
    ) -> MockServer {
        let nodes = nodes.join("\n");
        let script = move |argv: &[String]| match argv.join(" ").as_str() {
            "CLUSTER NODES" => Some(bulk(&nodes)),
            "INFO server keyspace" => Some(bulk("server_time_usec:9000000\r\n")),
            "INFO replication" => Some(bulk(&replication())),
            "CONFIG GET min-replicas-to-write" => Some(format!("*2\r\n{}{}", bulk(MIN_REPLICAS), bulk("0"))),
            "CLUSTER FAILOVER" => {
                got_failover.store(true, Relaxed);
                Some("+OK\r\n".to_owned())
            }
            _ => None,
        };
        MockServer::start_at(addr, script).await
    }

    /// Runs a planned failover to a replica that catches up once its offset has been polled `polls_to_catch_up`
    /// times. Returns the outcome and whether `CLUSTER FAILOVER` was sent.
    async fn run_failover(polls_to_catch_up: usize) -> (Outcome, bool) {
        let (a, b) = (id('a'), id('b'));
        let primary = format!("{a} 127.0.0.1:1@2 master - 0 0 1 connected 0-16383");
        let replica = format!("{b} 127.0.0.1:1@2 slave {a} 0 0 1 connected");
        let mark_myself = |line: &str| line.replacen("1@2 ", "1@2 myself,", 1);
        let (got_failover, primary_got_failover) =
            (Arc::new(AtomicBool::new(false)), Arc::new(AtomicBool::new(false)));
        let primary_info = || "role:master\r\nmaster_repl_offset:120\r\n".to_owned();
        let primary_server = server(
            "127.0.0.1:0".parse().unwrap(),
            [&mark_myself(&primary), &replica],
            primary_info,
            Arc::clone(&primary_got_failover),
        )
        .await;
        let poll_count = AtomicUsize::new(0);
        let replica_info = move || {
            let offset = if poll_count.fetch_add(1, Relaxed) + 1 < polls_to_catch_up { 90 } else { 120 };
            format!(
                "role:slave\r\nmaster_host:127.0.0.1\r\nmaster_link_status:up\r\n\
                 master_last_io_seconds_ago:0\r\nslave_repl_offset:{offset}\r\n"
            )
        };
        let replica_addr = SocketAddr::new([127, 0, 0, 2].into(), primary_server.addr.port());
        let replica_server =
            server(replica_addr, [&mark_myself(&replica), &primary], replica_info, Arc::clone(&got_failover))
                .await;
        let target = |node: &NodeId, addr: SocketAddr| Target {
            pod: PodName::new("p"),
            uid: PodUid::new("u"),
            shard: Shard(0),
            node: node.clone(),
            ip: addr.ip(),
        };
        let ports = Ports { client: primary_server.addr.port(), bus: 1 };
        let executor = ValkeyExecutor::new(ExecutorOptions {
            connector: Arc::new(FredConnector),
            access: access(),
            ports,
            applied: Arc::default(),
            replication_password: None,
            migration_pool: ConnectionPool::default(),
            interrupt: Arc::new(|| false),
            large_key_limit: Duration::MAX,
        });
        let step = NodeStep::HandOver {
            on: target(&b, replica_server.addr),
            from: target(&a, primary_server.addr),
            detach: Vec::new(),
        };
        let outcome = executor.run(&step).await;
        assert!(!primary_got_failover.load(Relaxed));
        (outcome, got_failover.load(Relaxed))
    }

    #[tokio::test]
    async fn fails_over_after_replica_catches_up() {
        assert_eq!(run_failover(1).await, (Outcome::Done, true));
        assert_eq!(run_failover(3).await, (Outcome::Done, true));
        let (outcome, got_failover) = run_failover(usize::MAX).await;
        let Outcome::Stale(why) = outcome else { panic!("{outcome:?}") };
        assert_eq!(
            (why.as_str(), got_failover),
            ("p: it is still 30 bytes behind its primary after 200 ms", false)
        );
    }
}
