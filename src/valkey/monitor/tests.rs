//! Tests health monitors against mock servers. The tests run in real time, because tokio's paused clock
//! does not wait for sockets.

use std::time::Duration;

use super::*;
use crate::valkey::testing::{MockServer, SILENCE, access, bulk, scripted_replies};
use crate::valkey::{Connection, Reply, ValkeyError};

type Events = mpsc::UnboundedReceiver<Event<&'static str, u8>>;

fn monitors() -> (HealthMonitors<&'static str, u8>, Events) {
    let (sender, events) = mpsc::unbounded_channel();
    let settings = MonitorSettings {
        interval: Duration::from_millis(50),
        timeout: Duration::from_millis(200),
        ..MonitorSettings::default()
    };
    (HealthMonitors::new(settings, sender), events)
}

/// Whether a command is the monitor's periodic `INFO`.
fn is_poll(argv: &[String]) -> bool {
    argv.contains(&"replication".to_owned())
}

async fn next_event(events: &mut Events) -> Event<&'static str, u8> {
    tokio::time::timeout(Duration::from_secs(5), events.recv()).await.expect("no event within 5 s").unwrap()
}

#[tokio::test]
async fn detects_exit_and_restart_without_polling() {
    let (sender, mut events) = mpsc::unbounded_channel();
    let never = Duration::from_hours(1);
    let settings = MonitorSettings { interval: never, heartbeat: never, ..MonitorSettings::default() };
    let monitors = HealthMonitors::new(settings, sender);
    let server = MockServer::start(|_| None).await;
    let addr = server.addr;
    monitors.set_members(&"a", &[(1, addr)], &access());
    let up = next_event(&mut events).await;
    assert_eq!((up.cluster, up.member, up.change), ("a", 1, Change::Up));
    assert!(monitors.is_up(&"a", &1));
    let (lost_here, lost_elsewhere) = (monitors.interrupt_on_loss(&"a"), monitors.interrupt_on_loss(&"b"));
    assert!(!lost_here());

    drop(server);
    let lost = next_event(&mut events).await;
    assert_eq!(lost.change, Change::Lost(ValkeyError::Reset));
    let counts = monitors.counts();
    assert_eq!((counts.monitored, counts.up, counts.lost), (1, 0, BTreeMap::from([("Reset", 1)])));
    assert!(lost_here() && !lost_elsewhere() && !monitors.interrupt_on_loss(&"a")());

    let _restarted = MockServer::start_at(addr, |_| None).await;
    assert_eq!(next_event(&mut events).await.change, Change::Up);
    assert_eq!(monitors.counts().up, 1);
}

#[tokio::test]
async fn unresponsive_node_is_lost_after_timeout() {
    let (monitors, mut events) = monitors();
    let is_hung = Arc::new(std::sync::atomic::AtomicBool::new(false));
    let script = {
        let is_hung = Arc::clone(&is_hung);
        move |argv: &[String]| {
            let stuck = is_poll(argv) && is_hung.load(std::sync::atomic::Ordering::SeqCst);
            stuck.then(|| SILENCE.to_owned())
        }
    };
    let server = MockServer::start(script).await;
    monitors.set_members(&"a", &[(1, server.addr)], &access());
    assert_eq!(next_event(&mut events).await.change, Change::Up);
    is_hung.store(true, std::sync::atomic::Ordering::SeqCst);
    let stuck = Instant::now();
    let lost = next_event(&mut events).await;
    assert_eq!(lost.change, Change::Lost(ValkeyError::Timeout));
    assert!(monitors.unacknowledged(&"a").is_empty(), "a hung node's host should not count as lost");
    let detection_time = lost.at - stuck;
    assert!(
        detection_time >= Duration::from_millis(150) && detection_time < Duration::from_secs(1),
        "{detection_time:?}"
    );
}

#[tokio::test]
async fn primary_with_replica_gets_heartbeats() {
    let (sender, _events) = mpsc::unbounded_channel();
    let (interval, heartbeat) = (Duration::from_millis(500), Duration::from_millis(1));
    let settings = MonitorSettings { interval, heartbeat, ..MonitorSettings::default() };
    let monitors = HealthMonitors::new(settings, sender);
    let (commands, mut received) = mpsc::unbounded_channel();
    let primary = move |argv: &[String]| {
        let _ = commands.send(argv[0].clone());
        is_poll(argv).then(|| bulk("slave0:ip=10.0.0.2,state=online\r\n"))
    };
    let server = MockServer::start(primary).await;
    monitors.set_members(&"a", &[(1, server.addr)], &access());
    let three_pings_in_a_row = async {
        let mut pings = 0;
        while pings < 3 {
            pings = if received.recv().await.unwrap() == "PING" { pings + 1 } else { 0 };
        }
    };
    tokio::time::timeout(Duration::from_secs(30), three_pings_in_a_row).await.unwrap();
}

#[tokio::test]
async fn late_reply_shortens_the_ping_interval_of_other_nodes() {
    let (monitors, mut events) = monitors();
    let (commands, mut received) = mpsc::unbounded_channel();
    let other = MockServer::start(move |argv: &[String]| {
        (argv[0] == "CONFIG").then(|| commands.send(argv.join(" ")).map(|()| "+OK\r\n".to_owned()).ok())?
    })
    .await;
    let is_hung = Arc::new(std::sync::atomic::AtomicBool::new(false));
    let script = {
        let is_hung = Arc::clone(&is_hung);
        move |_: &[String]| is_hung.load(std::sync::atomic::Ordering::SeqCst).then(|| SILENCE.to_owned())
    };
    let late = MockServer::start(script).await;
    monitors.set_members(&"a", &[(1, late.addr), (2, other.addr)], &access());
    for _ in 0..2 {
        assert_eq!(next_event(&mut events).await.change, Change::Up);
    }
    monitors.set_short_ping_interval(&"a", Some(250));
    is_hung.store(true, std::sync::atomic::Ordering::SeqCst);
    let command = tokio::time::timeout(Duration::from_secs(30), received.recv()).await.unwrap();
    assert_eq!(command.unwrap(), "CONFIG SET cluster-ping-interval 250");
    assert_eq!(
        ["a", "b"].map(|cluster| monitors.late_reply_at(&cluster, Moment(0)).is_some()),
        [true, false]
    );
}

#[test]
fn host_stays_lost_until_reconnected() {
    let lost = State::Up.after(&Change::Lost(ValkeyError::Unreachable));
    assert!(lost == State::Unacknowledged && !lost.is_up());
    assert!(lost.after(&Change::Up).is_up());
}

#[tokio::test]
async fn loading_server_counts_as_up() {
    let (monitors, mut events) = monitors();
    let loading = |argv: &[String]| is_poll(argv).then(|| "-LOADING wait\r\n".to_owned());
    let server = MockServer::start(loading).await;
    monitors.set_members(&"a", &[(1, server.addr)], &access());
    assert_eq!(next_event(&mut events).await.change, Change::Up);
    // Wait for several polling intervals.
    tokio::time::sleep(Duration::from_millis(300)).await;
    assert!(monitors.is_up(&"a", &1) && events.try_recv().is_err());
}

#[tokio::test]
async fn closes_only_obsolete_connections() {
    let (monitors, mut events) = monitors();
    let (mut one, mut two) = (MockServer::start(|_| None).await, MockServer::start(|_| None).await);
    monitors.set_members(&"a", &[(1, one.addr), (2, two.addr)], &access());
    monitors.set_members(&"b", &[(1, two.addr)], &access());
    for _ in 0..3 {
        assert_eq!(next_event(&mut events).await.change, Change::Up);
    }
    monitors.set_members(&"a", &[(1, one.addr)], &access());
    two.wait_for_connections(1).await;
    one.wait_for_connections(1).await;
    assert!(monitors.is_up(&"a", &1) && !monitors.is_up(&"a", &2));

    // A new address causes a reconnect, but new credentials do not.
    monitors.set_members(&"a", &[(1, two.addr)], &access());
    assert_eq!(next_event(&mut events).await.member, 1);
    one.wait_for_connections(0).await;
    let new_credentials = ConnectOptions { password: Some("new".to_owned()), ..access() };
    monitors.set_members(&"a", &[(1, two.addr)], &new_credentials);
    assert!(monitors.is_up(&"a", &1));

    monitors.forget(&"a");
    monitors.set_members(&"b", &[], &access());
    two.wait_for_connections(0).await;
    assert_eq!(monitors.counts().monitored, 0);
    assert!(events.try_recv().is_err(), "closing a connection deliberately should not report a loss");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn reports_only_slow_minority() {
    let (sender, mut events) = mpsc::unbounded_channel();
    let (interval, slow) = (Duration::from_millis(20), Duration::from_millis(100));
    let settings = MonitorSettings { interval, slow, ..MonitorSettings::default() };
    let monitors = HealthMonitors::new(settings, sender);
    let slow_script = |argv: &[String]| {
        if is_poll(argv) {
            // The other servers' tasks must not be stuck behind this thread.
            tokio::task::block_in_place(|| std::thread::sleep(Duration::from_millis(150)));
        }
        None
    };
    let servers = [MockServer::start(slow_script).await, MockServer::start(|_| None).await];
    let third = MockServer::start(|_| None).await;
    monitors.set_members(&"a", &[(1, servers[0].addr), (2, servers[1].addr), (3, third.addr)], &access());
    for _ in 0..3 {
        assert_eq!(next_event(&mut events).await.change, Change::Up);
    }
    let event = next_event(&mut events).await;
    assert_eq!((event.member, event.change), (1, Change::Slow(true)));
    assert_eq!(monitors.slow(&"a"), BTreeSet::from([1]));
    assert!(monitors.is_up(&"a", &1), "a slow node should count as up");
    monitors.set_members(&"a", &[(1, servers[0].addr), (2, servers[1].addr)], &access());
    assert!(monitors.slow(&"a").is_empty(), "no node should be reported if half are slow");
    assert!(monitors.slow(&"b").is_empty(), "an unknown cluster should have no slow nodes");
}

#[tokio::test]
async fn reports_waiting_sync_once() {
    let (monitors, mut events) = monitors();
    let polls = Arc::new(tokio::sync::Semaphore::new(0));
    let count = Arc::clone(&polls);
    let waiting_sync_script = move |argv: &[String]| {
        is_poll(argv).then(|| {
            count.add_permits(1);
            bulk("slave0:ip=10.0.0.2,port=6379,state=wait_bgsave,offset=0,lag=0\r\n")
        })
    };
    let server = MockServer::start(waiting_sync_script).await;
    monitors.set_members(&"a", &[(1, server.addr)], &access());
    assert_eq!(next_event(&mut events).await.change, Change::Up);
    assert_eq!(next_event(&mut events).await.change, Change::Unsettled);
    let _three_replies = polls.acquire_many(3).await.unwrap();
    assert!(events.try_recv().is_err());
}

#[tokio::test]
async fn reports_command_run_by_hand() {
    let (monitors, mut events) = monitors();
    let replies = std::sync::atomic::AtomicUsize::new(0);
    let config_set_script = move |argv: &[String]| {
        is_poll(argv).then(|| {
            let calls = replies.fetch_add(1, std::sync::atomic::Ordering::Relaxed).min(1);
            bulk(&format!("cmdstat_config|set:calls={calls}\r\n"))
        })
    };
    let server = MockServer::start(config_set_script).await;
    monitors.set_members(&"a", &[(1, server.addr)], &access());
    assert_eq!(next_event(&mut events).await.change, Change::Up);
    assert_eq!(next_event(&mut events).await.change, Change::Unsettled);
}

#[tokio::test]
async fn shared_connection_keeps_replies_in_order() {
    let (monitors, mut events) = monitors();
    let server =
        MockServer::start(scripted_replies(&[("A", ":1\r\n"), ("B", "-BUSY script\r\n"), ("STOP", SILENCE)]))
            .await;
    monitors.set_members(&"a", &[(1, server.addr)], &access());
    assert_eq!(next_event(&mut events).await.change, Change::Up);
    let shared = monitors.shared_connections(&"a").remove(&server.addr).unwrap();
    // A command that is cancelled while it is queued must not be sent.
    assert!(futures::poll!(shared.call(&["STOP"])).is_pending());
    assert_eq!(shared.call_many(&[vec!["B"], vec!["A"]]).await, [Err(ValkeyError::Busy), Ok(Reply::Int(1))]);

    assert_eq!(shared.call(&["STOP"]).await, Err(ValkeyError::Timeout));
    assert_eq!(next_event(&mut events).await.change, Change::Lost(ValkeyError::Timeout));
    assert_eq!(shared.call(&["A"]).await, Err(ValkeyError::Reset));
}

#[tokio::test]
async fn logs_in_with_previous_password() {
    let (monitors, mut events) = monitors();
    let server =
        MockServer::start(|argv| argv.contains(&"new".into()).then(|| "-WRONGPASS no\r\n".into())).await;
    let rotating = ConnectOptions { password: Some("new".into()), former: Some("old".into()), ..access() };
    monitors.set_members(&"a", &[(1, server.addr)], &rotating);
    assert_eq!(next_event(&mut events).await.change, Change::Up);
}
