//! Tests scraping metrics from mock Valkey nodes.

use std::fs;
use std::net::Ipv4Addr;

use super::*;
use crate::valkey::FredConnector;
use crate::valkey::testing::{MockServer, SILENCE, bulk, recorded};

/// Starts a mock node that serves recorded replies.
async fn node(fixture: &str) -> MockServer {
    node_at("127.0.0.1:0", fixture).await
}

async fn node_at(address: &str, fixture: &str) -> MockServer {
    let text = recorded("9.1", fixture);
    let is_basic = |section: &&str| {
        let title = section.lines().next().unwrap_or_default().trim().to_lowercase();
        Detail::Basic.sections().contains(&title.as_str())
    };
    let basic: String = text.split("# ").filter(is_basic).flat_map(|section| ["# ", section]).collect();
    let (basic, text, cluster) = (bulk(&basic), bulk(&text), bulk(&recorded("9.1", "cluster-info-formed")));
    MockServer::start_at(address.parse().unwrap(), move |argv| {
        match argv.iter().map(String::as_str).collect::<Vec<_>>().as_slice() {
            ["INFO", "everything"] => Some(text.clone()),
            ["INFO", _, _, ..] => Some(basic.clone()),
            ["CLUSTER", "INFO"] => Some(cluster.clone()),
            _ => None,
        }
    })
    .await
}

/// Builds the cluster `shop/cache` with one node per address, three per shard. `None` is a Pod that is not
/// running.
pub(crate) fn cluster(addresses: &[Option<SocketAddr>]) -> Cluster {
    let node = |(index, address): (usize, &Option<SocketAddr>)| Node {
        slowest_reply: Some(Duration::from_millis(250)),
        member: NodeLabels {
            namespace: "shop".into(),
            cluster: "cache".into(),
            shard: (index / 3).to_string(),
            pod: format!("valkey-cache-{}-{}", index / 3, index % 3),
            worker: format!("worker-{}", index % 30),
        },
        address: *address,
        connected: address.is_some(),
    };
    let nodes = addresses.iter().enumerate().map(node).collect();
    Cluster { nodes, access: ConnectOptions::default(), pool: ConnectionPool::default() }
}

/// Counts the `redis_up` series whose line ends with `value`.
fn count_up_series(text: &str, value: &str) -> usize {
    text.lines().filter(|line| line.starts_with("redis_up{") && line.ends_with(value)).count()
}

#[tokio::test(flavor = "multi_thread")]
async fn reports_unresponsive_nodes_down_without_blocking() {
    let (primary, replica) = (node("everything-primary").await, node("everything-replica").await);
    let hung_server =
        MockServer::start(|argv| (argv.len() > 2 && argv[0] == "INFO").then(|| SILENCE.to_owned())).await;
    let closed_addr = MockServer::start(|_| None).await.addr;
    let scraped_cluster =
        cluster(&[Some(primary.addr), Some(replica.addr), Some(hung_server.addr), Some(closed_addr), None]);
    for _ in 0..2 {
        let began = Instant::now();
        let text = scrape_nodes(std::slice::from_ref(&scraped_cluster), &FredConnector, Detail::Basic).await;
        assert!(began.elapsed() < Duration::from_millis(2500), "{:?}", began.elapsed());
        assert_eq!((count_up_series(&text, " 1"), count_up_series(&text, " 0")), (2, 3), "{text}");
        let role = |role: &str| text.matches(&format!("redis_up{{{}", series_labels(role))).count();
        assert_eq!((role("master"), role("slave")), (1, 0), "{text}");
        assert!(text.contains(r#"pod="valkey-cache-0-1",role="slave""#), "{text}");
        let latencies = text.lines().filter(|line| line.starts_with("valkey_slowest_reply_seconds{"));
        assert_eq!(latencies.filter(|line| line.ends_with(" 0.25")).count(), 2, "{text}");
    }
}

/// Returns the leading labels of a series for the cluster's first Pod, with this role.
fn series_labels(role: &str) -> String {
    let standard_labels = r#"namespace="shop",cluster="cache",shard="0",pod="valkey-cache-0-0""#;
    let prefixed_labels = r#"valkey_namespace="shop",valkey_cluster="cache",valkey_pod="valkey-cache-0-0""#;
    format!(r#"{standard_labels},{prefixed_labels},role="{role}""#)
}

/// Returns this process's CPU time in seconds, including the mock nodes.
fn cpu_seconds() -> f64 {
    let stat = fs::read_to_string("/proc/self/stat").unwrap();
    let fields: Vec<f64> = stat.rsplit(')').next().unwrap().split(' ').flat_map(str::parse).collect();
    // User and system time, in 10 ms ticks. The state field after the name is not numeric, so parsing
    // skips it.
    (fields[10] + fields[11]) / 100.0
}

/// Prints a scrape's size and duration: `NODES=1500 cargo test --lib node_metrics -- --nocapture
/// many_nodes`.
#[tokio::test(flavor = "multi_thread")]
#[allow(clippy::print_stdout, clippy::cast_precision_loss, reason = "a measurement")]
async fn scrapes_many_nodes() {
    let count: usize = std::env::var("NODES").map_or(150, |n| n.parse().unwrap());
    let primary = node_at("0.0.0.0:0", "everything-primary").await;
    let replica = node_at("0.0.0.0:0", "everything-replica").await;
    // Give each node its own address, and therefore its own connection.
    let address = |index: usize| {
        let ip = Ipv4Addr::from(0x7F40_0001 + u32::try_from(index).unwrap());
        let server = if index.is_multiple_of(3) { &primary } else { &replica };
        Some(SocketAddr::from((ip, server.addr.port())))
    };
    let scraped_cluster = cluster(&(0..count).map(address).collect::<Vec<_>>());
    for detail in [Detail::Basic, Detail::All] {
        let mut nodes_up = 0;
        // The first scrapes open the connections.
        for round in 0..8 {
            let (began, cpu_before) = (Instant::now(), cpu_seconds());
            let text = scrape_nodes(std::slice::from_ref(&scraped_cluster), &FredConnector, detail).await;
            nodes_up = count_up_series(&text, " 1");
            println!(
                "{detail:?} {round}: {nodes_up} of {count} nodes, {} series, {:.2} MB, {:.2} s, {:.2} s of CPU time",
                text.lines().filter(|line| !line.starts_with('#')).count(),
                text.len() as f64 / 1e6,
                began.elapsed().as_secs_f64(),
                cpu_seconds() - cpu_before,
            );
            assert!(began.elapsed() < Duration::from_secs(5), "{:?}", began.elapsed());
            assert!(nodes_up < count || text.len() / count < 100_000, "{} bytes", text.len());
        }
        assert!(nodes_up > 0);
    }
}
