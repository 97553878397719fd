//! Tests that one node's malformed or incorrect replies cannot delay, alter or abort the observation of
//! other nodes.

use std::net::SocketAddr;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use super::*;
use crate::valkey::FredConnector;
use crate::valkey::testing::{MockServer, access, bulk};

/// Starts a server that completes the Valkey handshake and sends `raw_reply` in reply to everything
/// else, followed by an infinite stream of data if `endless` is set.
async fn broken_server(raw_reply: &'static [u8], endless: bool) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            tokio::spawn(async move {
                let mut buffer = vec![0; 4096];
                while let Ok(read @ 1..) = stream.read(&mut buffer).await {
                    let text = String::from_utf8_lossy(&buffer[..read]).into_owned();
                    let greeting = "%2\r\n$6\r\nserver\r\n$6\r\nvalkey\r\n$5\r\nproto\r\n:3\r\n";
                    let sent = if text.contains("HELLO") {
                        stream.write_all(greeting.as_bytes()).await
                    } else if text.contains("CLIENT") {
                        stream.write_all(b":7\r\n").await
                    } else if text.contains("INFO") && !text.contains("CLUSTER") {
                        stream.write_all(bulk("redis_version:7.2.4\r\n").as_bytes()).await
                    } else {
                        send(&mut stream, raw_reply, endless).await
                    };
                    if sent.is_err() {
                        return;
                    }
                }
            });
        }
    });
    addr
}

async fn send(stream: &mut tokio::net::TcpStream, raw_reply: &[u8], endless: bool) -> std::io::Result<()> {
    stream.write_all(raw_reply).await?;
    if !endless {
        return Ok(());
    }
    loop {
        stream.write_all(&[b'x'; 16 * 1024]).await?;
        // Throttle the stream, so that it does not overload the test machine.
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

/// Two replies of lists nested 50,000 deep: one incomplete and one complete. The stack has room for twice this
/// depth.
static NESTED_LIST_REPLIES: LazyLock<[Vec<u8>; 2]> = LazyLock::new(|| {
    let lists = b"*1\r\n".repeat(50_000);
    [lists.clone(), [lists, b":1\r\n".to_vec()].concat()]
});

#[test]
fn survives_deeply_nested_lists() {
    // Shutting down the runtime drops the nested lists recursively on the calling thread, so it needs
    // the large stack too.
    let builder = std::thread::Builder::new().stack_size(crate::valkey::THREAD_STACK_BYTES);
    builder.spawn(read_nested_lists).unwrap().join().unwrap();
}

fn read_nested_lists() {
    // Use the same threads and stack size as the operator, so that other threads keep running while one
    // parses the lists.
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(4)
        .thread_stack_size(crate::valkey::THREAD_STACK_BYTES)
        .enable_all()
        .build()
        .unwrap();
    let bad_replies: Vec<BadReply> =
        NESTED_LIST_REPLIES.iter().map(|nested| ("nested lists", nested.as_slice(), false)).collect();
    runtime
        .block_on(runtime.spawn(async move {
            assert_other_reports_unaffected(&bad_replies, Duration::from_secs(2)).await;
        }))
        .unwrap();
}

#[tokio::test]
async fn isolates_malformed_replies() {
    let bad_replies: &[BadReply] = &[
        ("endless bulk string", b"$9223372036854775807\r\n", true),
        ("endless line", b"+", true),
        ("huge array", b"*9223372036854775807\r\n", true),
        ("invalid length", b"$-99\r\nx\r\n", false),
        ("integer overflow", b":99999999999999999999999\r\n", false),
        ("no protocol at all", b"\0\xff\xfeHTTP/1.1 200 OK\r\n\r\n", false),
        ("silence", b"", false),
        ("no myself line", b"$3\r\nabc\r\n", false),
    ];
    assert_other_reports_unaffected(bad_replies, Duration::from_millis(300)).await;
}

/// A description, the reply, and whether infinite data follows the reply.
type BadReply = (&'static str, &'static [u8], bool);

async fn assert_other_reports_unaffected(bad_replies: &[BadReply], limit: Duration) {
    let correct_script = recorded_server("9.1", "nodes-formed", "cluster-info-formed", "info-primary");
    let good = MockServer::start(correct_script).await;
    for (what, raw_reply, endless) in bad_replies {
        let bad = broken_server(raw_reply, *endless).await;
        let probe = |uid: &str, addr| Probe { uid: PodUid::new(uid), addr, silent: false };
        let limits = ProbeLimits { connect: limit, reply: limit, ..ProbeLimits::default() };
        let began = Instant::now();
        let reports = observe_nodes(
            &[probe("bad", bad), probe("good", good.addr)],
            &[],
            &access(),
            &FredConnector,
            &limits,
        )
        .await;
        let took = began.elapsed();
        assert!(took < limit * 10, "{what}: the observation took {took:?}");
        assert!(
            matches!(reports[&PodUid::new("bad")], Observed::Unreachable(_)),
            "{what}: {:?}",
            reports[&PodUid::new("bad")]
        );
        let report = reports[&PodUid::new("good")].reported();
        assert_eq!(
            report.map(|r| r.slots().len()),
            Some(5461),
            "{what}: {:?}",
            reports[&PodUid::new("good")]
        );
    }
}

/// A description, edits to the recorded replies of a node that owns slots 0-5460, and the expected
/// report: whether the node ID is unchanged, the slots, the epoch and the number of failed peers.
type IncorrectReplyCase =
    (&'static str, &'static [(&'static str, &'static str)], (bool, &'static str, u64, usize));

#[tokio::test]
async fn isolates_incorrect_replies() {
    const CASES: &[IncorrectReplyCase] = &[
        ("unchanged", &[], (true, "0-5460", 1, 0)),
        (
            "another node's ID",
            &[
                ("myself,master", "master"),
                ("127.91.0.2:7000@17000 master", "127.91.0.2:7000@17000 myself,master"),
            ],
            (false, "5461-10922", 1, 0),
        ),
        (
            "claims all slots at a high epoch",
            &[("0 0 1 connected 0-5460", "0 0 99 connected 0-16383"), ("my_epoch:1", "my_epoch:99")],
            (true, "0-16383", 99, 0),
        ),
        ("healthy primaries marked failed", &[(" master -", " master,fail -")], (true, "0-5460", 1, 2)),
    ];
    let reply = |what: &str| crate::valkey::testing::recorded("9.1", what);
    let correct_script = || recorded_server("9.1", "nodes-formed", "cluster-info-formed", "info-primary");
    let good = MockServer::start(correct_script()).await;
    let (good_uid, bad_uid) = (PodUid::new("good"), PodUid::new("bad"));
    let probe = |uid: &PodUid, addr| Probe { uid: uid.clone(), addr, silent: false };
    let observe_all = async |probes: &[Probe]| {
        observe_nodes(probes, &[], &access(), &FredConnector, &ProbeLimits::default()).await
    };
    let baseline = observe_all(&[probe(&good_uid, good.addr)]).await.remove(&good_uid);
    let own_id = baseline.as_ref().and_then(Observed::reported).unwrap().id.clone();
    for (what, edits, (keeps_own_id, slots, epoch, failed)) in CASES {
        let altered_reply = |what| edits.iter().fold(reply(what), |text, (from, to)| text.replace(from, to));
        let (nodes, info) = (altered_reply("nodes-formed"), altered_reply("cluster-info-formed"));
        let fallback = correct_script();
        let bad = MockServer::start(move |argv| match argv.join(" ").as_str() {
            "CLUSTER NODES" => Some(bulk(&nodes)),
            "CLUSTER INFO" => Some(bulk(&info)),
            _ => fallback(argv),
        })
        .await;
        let mut reports = observe_all(&[probe(&bad_uid, bad.addr), probe(&good_uid, good.addr)]).await;
        assert_eq!(reports.remove(&good_uid), baseline, "{what}");
        let reports = reports.remove(&bad_uid);
        let report = reports.as_ref().and_then(Observed::reported).unwrap();
        assert_eq!(
            (report.id == own_id, report.slots().to_string().as_str(), report.epoch),
            (*keeps_own_id, *slots, *epoch),
            "{what}"
        );
        assert_eq!(report.peers.values().filter(|p| p.failed).count(), *failed, "{what}");
    }
}
