//! Dashboard types and their conversion to JSON for Grafana 10 and 11.

use serde_json::{Value, json};

/// Grafana 10.1's dashboard schema version. Later versions migrate it on load.
const SCHEMA_VERSION: u32 = 38;
/// Number of columns in Grafana's grid.
const GRID_COLUMNS: u32 = 24;
/// The label matchers for the dashboard variables, substituted for `@` in queries. The last matcher
/// excludes other exporters' series while the variables are empty.
const LABEL_MATCHERS: &str =
    r#"valkey_namespace=~"$namespace", valkey_cluster=~"$cluster", valkey_cluster!="""#;
/// Link from a series to its cluster's dashboard, preserving the data source and time range.
const CLUSTER_LINK: &str = "/d/valkey-cluster?${datasource:queryparam}&${__url_time_range}\
                            &var-namespace=${__field.labels.valkey_namespace}\
                            &var-cluster=${__field.labels.valkey_cluster}";
/// The `refId` letters that identify a panel's queries.
const QUERY_IDS: &str = "ABCDEFGH";
/// Highlight colours for Pod states that need attention if they persist.
pub(super) const POD_COLOURS: &[(&str, &str)] = &[("silent", "red"), ("ended", "red"), ("pending", "orange")];

/// A dashboard.
#[derive(Clone, Copy, Debug)]
pub(super) struct Dashboard {
    /// The stable identifier used in links.
    pub(super) uid: &'static str,
    pub(super) title: &'static str,
    pub(super) description: &'static str,
    /// Whether multiple namespaces and clusters can be selected.
    pub(super) multi_select: bool,
    pub(super) rows: &'static [Row],
}

/// Panels under a common title.
#[derive(Clone, Copy, Debug)]
pub(super) struct Row {
    pub(super) title: &'static str,
    pub(super) panels: &'static [Panel],
}

/// A panel.
#[derive(Clone, Copy, Debug)]
pub(super) struct Panel {
    pub(super) title: &'static str,
    pub(super) description: &'static str,
    pub(super) view: View,
    /// Width in grid columns, out of 24.
    pub(super) columns: u32,
    /// The Grafana unit ID, such as `bytes`, `percentunit`, `ops` or `s`.
    pub(super) unit: &'static str,
    /// `PromQL` queries, each with its legend format.
    pub(super) queries: &'static [(&'static str, &'static str)],
}

/// How a panel shows its values.
#[derive(Clone, Copy, Debug)]
pub(super) enum View {
    /// A line for each series.
    Lines,
    /// The current value of each series. Each (legend, colour) pair highlights that series at 1 or above.
    Numbers(&'static [(&'static str, &'static str)]),
    /// A state timeline for each series, with a label and colour for the values 0 and 1.
    States([(&'static str, &'static str); 2]),
}

impl View {
    /// The panel's height in grid rows.
    fn height(self) -> u32 {
        match self {
            Self::Lines | Self::States(_) => 8,
            Self::Numbers(_) => 4,
        }
    }
}

/// A panel's visualization settings.
struct Visualization {
    /// The Grafana panel type.
    kind: &'static str,
    /// Field settings specific to the panel type (`fieldConfig.defaults.custom`).
    custom: Value,
    /// Mappings from values to labels and colours.
    mappings: Value,
    /// Per-series overrides.
    overrides: Vec<Value>,
    options: Value,
}

impl Dashboard {
    /// Returns the dashboard's Grafana JSON model.
    pub(super) fn to_json(self) -> Value {
        json!({
            "uid": self.uid,
            "title": self.title,
            "description": self.description,
            "tags": ["valkey"],
            "schemaVersion": SCHEMA_VERSION,
            "editable": true,
            "graphTooltip": 1,
            "refresh": "30s",
            "time": { "from": "now-1h", "to": "now" },
            "templating": { "list": self.template_variables() },
            "panels": self.placed_panels(),
        })
    }

    fn template_variables(&self) -> Value {
        let query = |name: &str, text: &str| {
            let initial_value =
                if self.multi_select { json!({ "text": "All", "value": "$__all" }) } else { json!({}) };
            json!({
                "type": "query",
                "name": name,
                "label": name,
                "datasource": prometheus_datasource(),
                "query": { "query": text, "refId": name },
                "definition": text,
                "refresh": 2,
                "sort": 1,
                "includeAll": self.multi_select,
                "multi": self.multi_select,
                "current": initial_value,
            })
        };
        json!([
            {
                "type": "datasource", "name": "datasource", "label": "data source",
                "query": "prometheus", "current": {},
            },
            query("namespace", "label_values(valkey_operator_shards, valkey_namespace)"),
            query(
                "cluster",
                "label_values(valkey_operator_shards{valkey_namespace=~\"$namespace\"}, valkey_cluster)",
            ),
        ])
    }

    /// Lays out the panels from left to right, wrapping when a line is full.
    fn placed_panels(&self) -> Vec<Value> {
        let (mut placed, mut top) = (Vec::new(), 0);
        for row in self.rows {
            let grid_pos = json!({ "x": 0, "y": top, "w": GRID_COLUMNS, "h": 1 });
            placed.push(json!({
                "type": "row", "id": placed.len() + 1, "title": row.title, "gridPos": grid_pos,
                "collapsed": false, "panels": [],
            }));
            top += 1;
            let (mut left, mut height) = (0, 0);
            for panel in row.panels {
                if left + panel.columns > GRID_COLUMNS {
                    (top, left, height) = (top + height, 0, 0);
                }
                placed.push(panel.to_json(placed.len() + 1, (left, top)));
                left += panel.columns;
                height = height.max(panel.view.height());
            }
            top += height;
        }
        placed
    }
}

impl Panel {
    fn to_json(self, id: usize, (x, y): (u32, u32)) -> Value {
        let visualization = self.visualization();
        // With a range query, a stat panel would keep showing the last value of a series that has
        // disappeared.
        let is_instant = matches!(self.view, View::Numbers(_));
        let is_by_cluster = self.queries.iter().any(|(_, legend)| legend.contains("{{valkey_cluster}}"));
        let link = is_by_cluster.then(|| json!({ "title": "Open this cluster", "url": CLUSTER_LINK }));
        let targets = self.queries.iter().zip(QUERY_IDS.chars()).map(|((expression, legend), letter)| {
            json!({
                "refId": letter,
                "datasource": prometheus_datasource(),
                "editorMode": "code",
                "expr": expression.replace('@', LABEL_MATCHERS),
                "legendFormat": legend,
                "instant": is_instant,
                "range": !is_instant,
            })
        });
        json!({
            "type": visualization.kind,
            "id": id,
            "title": self.title,
            "description": self.description,
            "datasource": prometheus_datasource(),
            "gridPos": { "x": x, "y": y, "w": self.columns, "h": self.view.height() },
            "targets": targets.collect::<Vec<_>>(),
            "fieldConfig": {
                "defaults": {
                    "unit": self.unit, "min": 0, "custom": visualization.custom, "mappings": visualization.mappings,
                    "links": link.as_slice(),
                },
                "overrides": visualization.overrides,
            },
            "options": visualization.options,
        })
    }

    /// Returns the visualization settings for the panel's type.
    fn visualization(&self) -> Visualization {
        let legend = json!({ "showLegend": true, "displayMode": "list", "placement": "bottom" });
        match self.view {
            View::Lines => Visualization {
                kind: "timeseries",
                custom: json!({ "fillOpacity": 10, "showPoints": "never" }),
                mappings: json!([]),
                overrides: Vec::new(),
                options: json!({ "legend": legend, "tooltip": { "mode": "multi", "sort": "desc" } }),
            },
            View::Numbers(colours) => {
                let newest = json!({ "calcs": ["last"], "fields": "", "values": false });
                Visualization {
                    kind: "stat",
                    custom: json!({}),
                    mappings: json!([]),
                    overrides: number_colours(colours),
                    options: json!({
                        "reduceOptions": newest, "colorMode": "value", "textMode": "value_and_name",
                    }),
                }
            }
            View::States([no, yes]) => {
                let value_mapping = |(text, color): (&str, &str)| json!({ "text": text, "color": color });
                Visualization {
                    kind: "state-timeline",
                    custom: json!({ "fillOpacity": 80 }),
                    mappings: json!([{ "type": "value", "options": { "0": value_mapping(no), "1": value_mapping(yes) } }]),
                    overrides: Vec::new(),
                    options: json!({ "legend": legend, "showValue": "never", "mergeValues": true }),
                }
            }
        }
    }
}

/// Returns overrides that show all stats in the default text colour, except that the named series use
/// their own colour at 1 or above. Later overrides take precedence.
fn number_colours(colours: &[(&str, &str)]) -> Vec<Value> {
    let plain = json!({ "value": null, "color": "text" });
    let setting = |matcher: Value, steps: Value| {
        let thresholds = json!({ "id": "thresholds", "value": { "mode": "absolute", "steps": steps } });
        json!({ "matcher": matcher, "properties": [thresholds] })
    };
    let fallback = setting(json!({ "id": "byType", "options": "number" }), json!([plain]));
    let named = colours.iter().map(|(name, colour)| {
        setting(json!({ "id": "byName", "options": name }), json!([plain, { "value": 1, "color": colour }]))
    });
    std::iter::once(fallback).chain(named).collect()
}

fn prometheus_datasource() -> Value {
    json!({ "type": "prometheus", "uid": "${datasource}" })
}
