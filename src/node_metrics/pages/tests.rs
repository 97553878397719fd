//! Tests the HTTP endpoints for node metrics, load and service discovery, with a fake list of clusters.

use std::collections::BTreeMap;

use testkit::plan_world::parse_world;

use super::*;
use crate::model::balance::LoadFacts;
use crate::node_metrics::scrape::tests::cluster;
use crate::plan::analysis::load::load_facts;
use crate::plan::cluster_view;
use crate::valkey::{Connector, FredConnector};

struct FakeInventory {
    /// Every cluster; `None` if its credentials are not known yet.
    all: BTreeMap<NamespacedName, Option<Cluster>>,
    loads: BTreeMap<NamespacedName, Arc<LoadFacts>>,
    ready: bool,
    is_leader: bool,
}

impl Inventory for FakeInventory {
    fn is_ready(&self) -> bool {
        self.ready
    }

    fn is_leader(&self) -> bool {
        self.is_leader
    }

    fn names(&self) -> Vec<NamespacedName> {
        self.all.keys().cloned().collect()
    }

    fn cluster(&self, name: &NamespacedName) -> Option<Cluster> {
        self.all.get(name)?.clone()
    }

    fn load(&self, name: &NamespacedName) -> Option<Arc<LoadFacts>> {
        self.loads.get(name).cloned()
    }

    fn connector(&self) -> &dyn Connector {
        &FredConnector
    }
}

/// Returns endpoints for two clusters: `shop/cache`, whose only node is down, and `shop/new`, whose
/// credentials are not known yet.
fn pages(is_leader: bool, detail: Option<Detail>) -> NodePages<FakeInventory> {
    let name = |name: &str| ("shop".to_owned(), name.to_owned());
    let all = BTreeMap::from([(name("cache"), Some(cluster(&[None]))), (name("new"), None)]);
    NodePages::new(FakeInventory { all, loads: BTreeMap::new(), ready: true, is_leader }, detail)
}

/// Returns the status code and body. The status is 0 if the path matches no endpoint.
async fn get(pages: &NodePages<FakeInventory>, path: &str) -> (u16, String) {
    let page = pages.page(path, "operator:8080").await;
    page.map_or((0, String::new()), |page| {
        (page.status.as_u16(), String::from_utf8(page.body.to_vec()).unwrap())
    })
}

#[tokio::test]
async fn standby_serves_only_per_cluster_metrics() {
    let series = r#"valkey_namespace="shop",valkey_cluster="cache",valkey_pod="valkey-cache-0-0",worker="worker-0"} 0"#;
    for is_leader in [true, false] {
        let pages = pages(is_leader, Some(Detail::Basic));
        let (status, text) = get(&pages, "/metrics/nodes/shop/cache").await;
        assert!(status == 200 && text.contains(series), "{status} {text}");
        let (status, text) = get(&pages, "/metrics/nodes").await;
        assert_eq!((status, text.contains(series)), (200, is_leader), "{text}");
        assert!(text.lines().all(|line| is_leader || line.starts_with('#')), "{text}");
    }
}

#[tokio::test]
async fn unknown_cluster_suggests_similar_names() {
    let pages = pages(true, Some(Detail::All));
    let (status, text) = get(&pages, "/metrics/nodes/shop/cahce").await;
    assert!(status == 404 && text.ends_with("similar names: shop/cache, shop/new\n"), "{status} {text}");
    let (status, text) = get(&pages, "/metrics/nodes/shop/new").await;
    assert!(
        status == 503 && text.contains("the nodes of shop/new are not accessible yet"),
        "{status} {text}"
    );
    let long = format!("/metrics/nodes/shop/{}", "é".repeat(5000));
    for other in [
        long.as_str(),
        "/",
        "/metrics/",
        "/metrics/nodes/shop",
        "/metrics/nodes/shop/cache/x",
        "/metrics/nodesx",
    ] {
        assert_eq!(get(&pages, other).await.0, 0, "{other}");
    }
}

#[tokio::test]
async fn per_cluster_targets_use_host_header() {
    let pages = pages(false, Some(Detail::Basic));
    let (status, text) = get(&pages, "/metrics/targets").await;
    let targets: serde_json::Value = serde_json::from_str(&text).unwrap();
    let labels =
        json!({ "__metrics_path__": "/metrics/nodes/shop/cache", "namespace": "shop", "cluster": "cache" });
    assert_eq!((status, &targets[0]), (200, &json!({ "targets": ["operator:8080"], "labels": labels })));
    assert_eq!(targets.as_array().unwrap().len(), 2);
    assert_eq!(pages.page("/metrics/targets", "").await.unwrap().status, 400);
}

#[tokio::test]
async fn fails_when_disabled_or_not_ready() {
    let disabled = pages(true, None);
    let (status, text) = get(&disabled, "/metrics/nodes").await;
    assert!(status == 404 && text.contains("--node-metrics=basic"), "{status} {text}");
    let mut not_ready = pages(true, Some(Detail::Basic));
    not_ready.inventory.ready = false;
    // An empty target list would stop all scrapes.
    assert_eq!(get(&not_ready, "/metrics/targets").await.0, 503);
}

#[tokio::test]
async fn serves_load_regardless_of_node_metrics() {
    let world = ["cluster 3x0 healthy", "balance by=CPU", "all nodes data=9", "load weights 0-16383=3 7=900"];
    let facts = load_facts(&cluster_view(&parse_world(&world).unwrap())).unwrap();
    for detail in [Some(Detail::Basic), None] {
        let mut pages = pages(true, detail);
        pages.inventory.loads.insert(("shop".into(), "cache".into()), Arc::new(facts.clone()));
        let page = pages.page("/metrics/load/shop/cache", "").await.unwrap();
        assert_eq!((page.status, page.media_type), (StatusCode::OK, "application/json"));
        assert_eq!(serde_json::from_slice::<LoadFacts>(&page.body).unwrap(), facts);
    }
}

#[tokio::test]
async fn unknown_load_returns_404() {
    let pages = pages(true, Some(Detail::Basic));
    for unknown in ["/metrics/load/shop/new", "/metrics/load/other/cache"] {
        let (status, text) = get(&pages, unknown).await;
        assert!(status == 404 && text.contains("spec.balance"), "{status} {text}");
    }
    for other in ["/metrics/load", "/metrics/load/shop", "/metrics/load/shop/cache/x"] {
        assert_eq!(get(&pages, other).await.0, 0, "{other}");
    }
}

/// Clients that never read their responses can only hold a bounded amount of memory.
#[tokio::test(start_paused = true)]
async fn limits_unread_responses() {
    let mut pages = pages(true, Some(Detail::Basic));
    let large = cluster(&vec![None; 5000]);
    pages.inventory.all.insert(("shop".into(), "large".into()), Some(large));
    let unread = pages.page("/metrics/nodes/shop/large", "").await.unwrap();
    assert_eq!(unread.status, 200);
    assert_eq!(get(&pages, "/metrics/nodes/shop/cache").await.0, 503);
    drop(unread);
    assert_eq!(get(&pages, "/metrics/nodes/shop/cache").await.0, 200);
}
