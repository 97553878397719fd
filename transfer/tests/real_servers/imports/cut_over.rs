//! Tests the cutover checks, and imports whose source stops or fails over.

use std::process::Command;
use std::time::Duration;

use testkit::valkey::{PORT, Server};
use valkey_cluster_core::model::transfer::Follow;
use valkey_cluster_transfer::Value;

use crate::support::import::{Import, follow, follow_with_idle_time, import_once, source_at, start_target};
use crate::support::{
    Cluster, assert_equal, assert_refused, call, connect, contents, count, fill, redis, valkey, wait_until,
    when_ready, with_background,
};

/// How long the source must go without writes before the cutover. It exceeds any gap between writes in
/// these tests, even on a busy machine.
const IDLE_TIME: Duration = Duration::from_secs(3);

fn redis_and_target(replicas: u16) -> [Cluster; 2] {
    when_ready([Cluster::standalone(&redis(7), replicas), start_target("9.", (1, 0))])
}

/// Runs `foreground` while a background client keeps appending to the list `jobs`.
fn with_writer(source: &Cluster, foreground: impl FnOnce()) {
    let write = |keep_running: &dyn Fn() -> bool| {
        let mut client = source.client();
        while keep_running() {
            client.run("RPUSH jobs j");
            std::thread::sleep(Duration::from_millis(20));
        }
    };
    with_background(write, || {
        wait_until("the writer starts", || source.client().run("EXISTS jobs") == Value::Number(1));
        foreground();
    });
}

#[test]
#[ignore = "needs VALKEY_SERVERS and REDIS_7"]
fn cutover_waits_for_writers_but_ignores_expiry() {
    let [source, target] = redis_and_target(0);
    let meanwhile = |import: &Import| {
        with_writer(&source, || {
            import.expect_refusal("still being written to");
            // A key expires every 100 ms, for longer than the test's timeout.
            let script = "for at = 1, 900 do redis.call('SET', 'brief:' .. at, 1, 'PX', at * 100) end";
            source.client().call(&["EVAL", script, "0"]);
        });
    };
    let loaded =
        follow_with_idle_time(&target.task(), &source_at(&source.primaries[0]), IDLE_TIME, meanwhile)
            .unwrap();
    assert_eq!(loaded.warning, None);
    assert_eq!(target.client().run("LLEN jobs"), source.client().run("LLEN jobs"));
    let keys = loaded.keys;
    assert!(keys > 1 && count(&source.primaries[0], "expired_keys") > 0);
    assert!(
        loaded
            .comparison
            .unwrap()
            .starts_with(&format!("{keys} keys at the source, {keys} in the cluster; all"))
    );
}

#[test]
#[ignore = "needs VALKEY_SERVERS and REDIS_7"]
fn forced_cutover_reports_failed_check() {
    let [source, target] = redis_and_target(0);
    let force = |import: &Import| {
        source.client().run("RPUSH jobs j");
        import.set_follow(Follow::ForcedOff);
    };
    let (imported, idle) = (source_at(&source.primaries[0]), Duration::from_hours(1));
    let loaded = follow_with_idle_time(&target.task(), &imported, idle, force).unwrap();
    assert_eq!((loaded.keys, loaded.is_complete), (1, false));
    assert!(loaded.warning.unwrap().contains("the source received a write within the last"));
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn cutover_ignores_hash_field_expiry() {
    let [source, target] = when_ready([Cluster::standalone(&valkey("9."), 0), start_target("9.", (1, 0))]);
    let script = "for at = 1, 900 do redis.call('HSETEX', at, 'PX', at * 100, 'FIELDS', 1, 'f', 1) end";
    source.client().call(&["EVAL", script, "0"]);
    let loaded =
        follow_with_idle_time(&target.task(), &source_at(&source.primaries[0]), IDLE_TIME, |_| {}).unwrap();
    assert!(loaded.keys > 0 && loaded.is_complete);
}

#[test]
#[ignore = "needs VALKEY_SERVERS and REDIS_7"]
fn cutover_does_not_hang_paused_source() {
    let [source, target] = redis_and_target(0);
    let mut client = source.client();
    let pause = |_: &Import| {
        client.run("MULTI; SET rate 1 PX 100; CLIENT PAUSE 3600000 WRITE; EXEC");
        wait_until("the key has expired", || client.run("PTTL rate") == Value::Number(-2));
    };
    follow(&target.task(), &source_at(&source.primaries[0]), pause).unwrap();
    assert_eq!(client.run("PING").text(), "PONG");
}

#[test]
#[ignore = "needs VALKEY_SERVERS and REDIS_7"]
fn source_failover_blocks_cutover() {
    let [source, target] = redis_and_target(1);
    let promote = |import: &Import| {
        call(&source.replicas[0], "REPLICAOF NO ONE");
        call(&source.replicas[0], "SET order:3 paid");
        wait_until("the problem is reported", || import.report().source_problem.is_some());
        import.expect_refusal("has lost a replica, which may have taken over");
        import.set_follow(Follow::On);
        source.client().run("SWAPDB 0 1");
        wait_until("the import restarts", || import.report().last_restart.is_some());
        import.expect_refusal("has lost a replica");
        // Freeze the new primary, so that the old one cannot resync from it. A resync would replace the old
        // primary's data and invalidate the import's replication offset.
        source.replicas[0].signal("STOP");
        call(&source.primaries[0], &format!("REPLICAOF {} {PORT}", source.replicas[0].ip));
        import.expect_refusal("has become a replica");
        import.set_follow(Follow::ForcedOff);
    };
    let loaded = follow(&target.task(), &source_at(&source.primaries[0]), promote).unwrap();
    assert!(loaded.warning.unwrap().contains("has become a replica"));
}

#[test]
#[ignore = "needs VALKEY_SERVERS and REDIS_7"]
fn unresponsive_source_requires_forced_cutover() {
    let [source, target] = redis_and_target(0);
    source.client().run("SET kept 1");
    let freeze = |import: &Import| {
        wait_until("the lag is reported", || import.progress.current().lag_bytes.is_some());
        source.primaries[0].signal("STOP");
        import.expect_refusal("the source is not responding");
        assert_eq!(import.progress.current().lag_bytes, None);
        import.set_follow(Follow::ForcedOff);
    };
    let loaded = follow(&target.task(), &source_at(&source.primaries[0]), freeze).unwrap();
    assert_eq!((loaded.keys, loaded.comparison), (1, None));
    assert!(loaded.warning.unwrap().contains("is not responding"));
}

#[test]
#[ignore = "needs VALKEY_SERVERS and REDIS_7"]
fn lag_is_unknown_while_source_loads() {
    // Loading takes 100 ms per key, and the server answers clients after each 1 KiB value.
    let slow_load_config =
        "key-load-delay 100000\nloading-process-events-interval-bytes 1024\nrdbcompression no";
    let [mut source, target] =
        when_ready([Cluster::start(&redis(7), (1, 0), slow_load_config), start_target("9.", (1, 0))]);
    (0..900).for_each(|i| drop(source.client().run(&format!("SETRANGE {i} 1024 x"))));
    let imported = source_at(&source.primaries[0]);
    let restart = |import: &Import| {
        source.client().run("SAVE");
        source.primaries[0].start_again();
        import.expect_refusal("is loading its data");
        assert_eq!(import.progress.current().lag_bytes, None);
        import.set_follow(Follow::ForcedOff);
    };
    assert_eq!(follow(&target.task(), &imported, restart).unwrap().keys, 900);
}

#[test]
#[ignore = "needs VALKEY_SERVERS and REDIS_7"]
fn import_neither_delays_shutdown_nor_satisfies_wait() {
    for program in [redis(7), valkey("9.")] {
        let [mut source, target] = when_ready([Cluster::standalone(&program, 0), start_target("9.", (1, 0))]);
        let imported = source_at(&source.primaries[0]);
        let stop = |import: &Import| {
            // The default timeout of 10 s would let the test pass even if the source waited.
            source.client().run("CONFIG SET shutdown-timeout 3600");
            assert_eq!(source.client().run("SET last 1; WAIT 1 500"), Value::Number(0));
            source.primaries[0].signal("TERM");
            wait_until("the source has exited", || source.primaries[0].poll_exit().is_some());
            import.expect_refusal("the source is not responding");
            import.set_follow(Follow::ForcedOff);
        };
        assert_eq!(follow(&target.task(), &imported, stop).unwrap().keys, 1);
    }
}

#[test]
#[ignore = "needs VALKEY_SERVERS and REDIS_7"]
fn data_mismatch_blocks_cutover() {
    let [source, target] = redis_and_target(0);
    source.client().run("SET a 1; HSET h f 1");
    let tamper = |import: &Import| {
        target.client().run("SET extra 1");
        import.expect_refusal("2 keys at the source, 3 in the cluster");
        // Add the second difference before removing the first, or a concurrent comparison could miss
        // both.
        target.client().run("HSET h f 2");
        import.expect_refusal("1 of the sampled keys differ, such as \"h\"");
        target.client().run("DEL extra");
        import.expect_refusal("2 in the cluster; 1 of the sampled keys differ");
        target.client().run("HSET h f 1");
    };
    let loaded = follow(&target.task(), &source_at(&source.primaries[0]), tamper).unwrap();
    assert_eq!(
        loaded.comparison.unwrap(),
        "2 keys at the source, 2 in the cluster; all 2 sampled keys are equal"
    );
}

/// Starts a Sentinel on the primary's IP that monitors it as `m`.
fn start_sentinel(primary: &Server) -> Server {
    let mut command = Command::new(redis(7));
    command.args(["sentinel.conf", "--sentinel"]);
    let settings = format!("port 26379\nprotected-mode no\nsentinel monitor m {} {PORT} 1\n", primary.ip);
    let write = |folder: &std::path::Path| std::fs::write(folder.join("sentinel.conf"), settings).unwrap();
    let sentinel = Server::spawn(command, (primary.ip, 26379).into(), write);
    wait_until("the Sentinel listens", || std::net::TcpStream::connect(sentinel.addr()).is_ok());
    sentinel
}

#[test]
#[ignore = "needs VALKEY_SERVERS and REDIS_7"]
fn follows_sentinel_failover() {
    let [mut source, target] = redis_and_target(1);
    fill(&source);
    let sentinel = start_sentinel(&source.primaries[0]);
    let fail_over = |_: &Import| {
        wait_until("Sentinel starts a failover", || {
            connect(sentinel.addr()).call(&["SENTINEL", "FAILOVER", "m"]).is_ok()
        });
        // Poll the old primary, because the promotion disconnects the replica's clients.
        wait_until("the replica is promoted", || {
            !call(&source.primaries[0], "INFO replication")
                .text()
                .contains(&format!("ip={},port={PORT}", source.replicas[0].ip))
        });
        call(&source.replicas[0], "SET order:3 paid");
    };
    let loaded = follow(&target.task(), &source_at(&sentinel), fail_over).unwrap();
    assert_eq!(loaded.warning, None);
    std::mem::swap(&mut source.primaries, &mut source.replicas);
    assert_equal(&target, &contents(&source));

    call(&sentinel, &format!("SENTINEL MONITOR other {} {PORT} 1", target.primaries[0].ip));
    let mut named = source_at(&sentinel);
    assert_refused(import_once(&target.task(), &named), "set spec.restore.server.masterName");
    named.settings.master_name = Some("m".to_owned());
    assert_eq!(import_once(&target.task(), &named).unwrap().keys, loaded.keys);
}
