//! Tests building reports from recorded replies, and classifying each kind of failure.

mod busy_nodes;
mod malformed_replies;

use std::time::Instant;

use super::*;
use crate::valkey::FredConnector;
use crate::valkey::testing::{MockServer, SILENCE, access, bulk};
use crate::valkey::testing::{VERSIONS, recorded};

/// Returns a handler that answers the observation pipeline with replies recorded from the given Valkey version.
/// `nodes`, `cluster` and `info` name the recordings of `CLUSTER NODES`, `CLUSTER INFO` and `INFO`.
fn recorded_server(
    version: &'static str,
    nodes: &'static str,
    cluster: &'static str,
    info: &'static str,
) -> impl Fn(&[String]) -> Option<String> + Send + Sync + 'static {
    move |argv| match argv.join(" ").as_str() {
        "CLUSTER NODES" => Some(bulk(&recorded(version, nodes))),
        "CLUSTER INFO" => Some(bulk(&recorded(version, cluster))),
        "INFO server clients persistence replication keyspace memory errorstats stats modules" => {
            Some(bulk(&recorded(version, info)))
        }
        "ACL GETUSER _replication" => Some(
            "%3\r\n+flags\r\n*1\r\n+on\r\n+passwords\r\n*0\r\n+commands\r\n+-@all +cluster|syncslots\r\n"
                .to_owned(),
        ),
        "CLUSTER GETSLOTMIGRATIONS" if !version.starts_with('8') => Some("*0\r\n".to_owned()),
        "ACL LIST" => Some(format!("*1\r\n{}", bulk("user default on nopass ~* &* +@all"))),
        "CONFIG GET primaryauth cluster-node-timeout nosuch" => {
            Some("%2\r\n+cluster-node-timeout\r\n+2000\r\n+primaryauth\r\n+pw\r\n".to_owned())
        }
        _ => None,
    }
}

async fn observe(probes: &[(&str, SocketAddr)]) -> BTreeMap<PodUid, Observed<NodeReport>> {
    let probes: Vec<Probe> = probes
        .iter()
        .map(|(uid, addr)| Probe { uid: PodUid::new(*uid), addr: *addr, silent: false })
        .collect();
    let settings = ["cluster-node-timeout".to_owned(), "nosuch".to_owned()];
    observe_nodes(&probes, &settings, &access(), &FredConnector, &ProbeLimits::default()).await
}

fn report_of<'a>(reports: &'a BTreeMap<PodUid, Observed<NodeReport>>, uid: &str) -> &'a NodeReport {
    reports[&PodUid::new(uid)].reported().unwrap_or_else(|| panic!("{uid}: {:?}", reports[&PodUid::new(uid)]))
}

#[tokio::test]
async fn parses_recorded_primary() {
    for version in VERSIONS {
        let primary = MockServer::start(recorded_server(
            version,
            "nodes-formed",
            "cluster-info-formed",
            "info-primary",
        ))
        .await;
        let reports = observe(&[("p", primary.addr)]).await;
        let p = report_of(&reports, "p");
        assert_eq!(p.slots().to_string(), "0-5460", "{version}");
        assert_eq!((p.peers.len(), p.keys, p.epoch, p.state_ok), (5, 32, 1, true));
        assert!(p.replication_enabled && !p.loading && p.uptime_ms > 0 && p.open_slots.is_empty());
        assert_eq!(p.online_replicas.len(), 1);
        assert_eq!(p.config, BTreeMap::from([("cluster-node-timeout".to_owned(), "2000".to_owned())]));
        let replicas: Vec<&Peer> =
            p.peers.values().filter(|n| n.replica_of.as_ref() == Some(&p.id)).collect();
        assert_eq!(replicas.len(), 1);
        assert_eq!(replicas[0].ip, p.online_replicas.first().copied());
    }
}

#[tokio::test]
async fn loading_node_reports_no_migrations() {
    let fallback = recorded_server("9.1", "nodes-formed", "cluster-info-formed", "info-replica");
    let is_migration_query = |argv: &[String]| argv.join(" ") == "CLUSTER GETSLOTMIGRATIONS";
    let loading_script = move |argv: &[String]| {
        if is_migration_query(argv) {
            Some("-LOADING Valkey is loading the dataset in memory\r\n".to_owned())
        } else {
            fallback(argv)
        }
    };
    let server = MockServer::start(loading_script).await;
    let reports = observe(&[("r", server.addr)]).await;
    let report = report_of(&reports, "r");
    assert!(report.loading && report.slot_migrations.is_empty());
}

#[tokio::test]
async fn parses_peer_flags_and_open_slots() {
    for version in VERSIONS {
        let info = ("cluster-info-lost-shard", "info-primary");
        let server = MockServer::start(recorded_server(version, "nodes-noaddr", info.0, info.1)).await;
        let reports = observe(&[("p", server.addr)]).await;
        let peers = &report_of(&reports, "p").peers;
        assert_eq!(peers.values().filter(|p| p.ip.is_none()).count(), 1, "{version}");
        assert!(peers.values().filter(|p| p.failed).count() >= 2);

        let server = MockServer::start(recorded_server(version, "nodes-handshake", info.0, info.1)).await;
        let reports = observe(&[("p", server.addr)]).await;
        assert_eq!(report_of(&reports, "p").peers.values().filter(|p| p.handshake).count(), 1);

        let server = MockServer::start(recorded_server(version, "nodes-open-source", info.0, info.1)).await;
        let reports = observe(&[("p", server.addr)]).await;
        let open = &report_of(&reports, "p").open_slots;
        assert!(open.incoming.is_empty());
        let mut slots: Vec<String> = open.outgoing.values().map(ToString::to_string).collect();
        slots.sort_unstable();
        assert_eq!(slots, ["100", "7"]);
    }
}

#[tokio::test]
async fn classifies_failures_within_timeout() {
    let refuse = |argv: &[String]| (argv[0] == "HELLO").then(|| "-WRONGPASS no\r\n".to_owned());
    let loading = |argv: &[String]| (argv[0] == "CLUSTER").then(|| "-LOADING wait\r\n".to_owned());
    let fallback = recorded_server("9.1", "nodes-formed", "cluster-info-formed", "info-primary");
    let denied = move |argv: &[String]| {
        if argv[0] == "ACL" { Some("-NOPERM no\r\n".to_owned()) } else { fallback(argv) }
    };
    let (auth, busy) = (MockServer::start(refuse).await, MockServer::start(loading).await);
    let (garbled, mute) =
        (MockServer::start(|_| None).await, MockServer::start(|_| Some(SILENCE.to_owned())).await);
    let stuck = MockServer::start(|argv| (argv[0] == "CLUSTER").then(|| SILENCE.to_owned())).await;
    let noperm = MockServer::start(denied).await;
    let good =
        MockServer::start(recorded_server("9.1", "nodes-formed", "cluster-info-formed", "info-primary"))
            .await;
    let closed_addr = "127.0.0.1:1".parse().unwrap();

    let start_time = Instant::now();
    let reports = observe(&[
        ("auth", auth.addr),
        ("busy", busy.addr),
        ("closed", closed_addr),
        ("garbled", garbled.addr),
        ("good", good.addr),
        ("mute", mute.addr),
        ("noperm", noperm.addr),
        ("stuck", stuck.addr),
    ])
    .await;
    assert!(start_time.elapsed() < Duration::from_millis(1500), "{:?}", start_time.elapsed());
    let kinds: Vec<String> = reports
        .iter()
        .map(|(uid, s)| match s {
            Observed::Unreachable(kind) => format!("{uid} {kind:?}"),
            Observed::Reported(_) => format!("{uid} now"),
            Observed::NotProbed => format!("{uid} never"),
        })
        .collect();
    assert_eq!(
        kinds,
        [
            "auth Auth",
            "busy Busy",
            "closed Refused",
            "garbled Garbled",
            "good now",
            "mute Timeout",
            "noperm Auth",
            "stuck Timeout"
        ]
    );
}

#[tokio::test]
async fn reused_address_means_podless_node_is_gone() {
    let script = recorded_server("9.1", "nodes-formed", "cluster-info-formed", "info-primary");
    let server = MockServer::start(script).await;
    let own = recorded("9.1", "nodes-formed");
    let own = own.lines().find(|l| l.contains("myself")).unwrap().split(' ').next().unwrap();
    let (own_id, other_id) = (NodeId::new(own), NodeId::new("0".repeat(40)));
    let addresses = BTreeMap::from([(own_id.clone(), server.addr), (other_id.clone(), server.addr)]);
    let reports = observe_podless_nodes(&addresses, &access(), &FredConnector, &ProbeLimits::default()).await;
    assert!(reports[&own_id].reported().is_some());
    assert_eq!(reports[&other_id], Observed::Unreachable(ProbeFailure::Refused));
}

#[test]
fn rejects_node_list_without_myself() {
    let nodes = parse_cluster_nodes(&recorded("9.1", "nodes-formed")).unwrap();
    let others: Vec<NodeLine> = nodes.into_iter().filter(|n| !n.has_flag(Flag::Myself)).collect();
    let cluster = ClusterInfo::parse(&recorded("9.1", "cluster-info-formed")).unwrap();
    let info = Info::parse(&recorded("9.1", "info-primary")).unwrap();
    let error = assemble_report(others, cluster, &info, Vec::new(), true, BTreeMap::new()).unwrap_err();
    assert_eq!(error.probe_failure(), ProbeFailure::Garbled);
}
