//! Grafana dashboards: a fleet overview and a per-cluster view.

mod cluster;
mod fleet;
mod grafana;

use serde_json::Value;

/// Returns each dashboard with its file name.
pub fn all_dashboards() -> [(&'static str, Value); 2] {
    [("fleet.json", fleet::DASHBOARD.to_json()), ("cluster.json", cluster::DASHBOARD.to_json())]
}
