//! Runs a real Prometheus in the sandbox with the scrape jobs and alerts that we ship, but with shorter
//! durations. Operator Pods are listed in a file, because Debian builds Prometheus without Kubernetes
//! service discovery.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::{Child, Stdio};
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, ensure};
use k8s_openapi::api::core::v1::Pod;
use kube::{Client, ResourceExt as _};
use sandbox::Sandbox;
use sandbox::build_cache::Cache;
use sandbox::command::run_for_stdout;
use sandbox::progress::Progress;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use valkey_cluster_operator::installation::HTTP_PORT;

use crate::harness::operator::operator_install;
use crate::harness::wait::eventually;

/// The listen address, in the control plane's network.
const ADDRESS: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 9090);
/// The working directory within the sandbox. It contains `TARGETS_FILE`, which lists the operator Pods.
const FOLDER: &str = "prometheus";
const TARGETS_FILE: &str = "operator.json";
/// The scrape interval, which is also the scrape timeout. It must exceed one second, which is how long
/// the operator waits for a dead node during a scrape.
const SCRAPE_INTERVAL: &str = "2s";
/// Minimum for a shortened duration in an expression or `for` clause, in milliseconds. It spans three scrapes, as
/// one minute (the shortest duration) does in production. So no alert or range depends on a single sample.
const MIN_DURATION_MS: u32 = 5000;
/// The rule evaluation interval.
const EVALUATION_INTERVAL: &str = "1s";
/// The shipped scrape interval, and the Prometheus Operator's default evaluation interval.
const PRODUCTION_INTERVAL: &str = "30s";
/// Timeout for new Pods to be scraped. Prometheus reloads its targets every 5 s.
const DISCOVERY_TIMEOUT: Duration = Duration::from_mins(1);
/// Timeout for a query.
const REPLY_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for the alert unit tests, which take 6 s on an idle machine.
const RULE_TEST_TIMEOUT: Duration = Duration::from_mins(3);
/// The query for firing alerts.
const FIRING_QUERY: &str = r#"ALERTS{alertstate="firing"}"#;

/// A running Prometheus, which is killed on drop.
pub(crate) struct Prometheus {
    sandbox: Sandbox,
    child: Child,
    began: SystemTime,
}

/// A firing alert's name and cluster. The cluster is empty for operator alerts.
pub(crate) type Alert = (String, String);

impl Prometheus {
    /// Runs the alert unit tests in `tests/alerts`, then starts Prometheus with all alert durations
    /// divided by `speedup`.
    ///
    /// # Errors
    /// If Prometheus cannot be downloaded or started, or an alert test fails.
    pub(crate) fn start(sandbox: &Sandbox, speedup: u32, progress: &Progress) -> Result<Self> {
        let programs = sandbox::servers::prometheus_dir(&Cache::open()?, progress)?;
        let folder = sandbox.instance().path(FOLDER);
        if folder.exists() {
            std::fs::remove_dir_all(&folder)?;
        }
        std::fs::create_dir_all(&folder)?;
        test_rules(&programs, &folder)?;
        std::fs::write(folder.join("rules.yaml"), rule_groups(speedup)?.to_string())?;
        std::fs::write(folder.join("prometheus.yaml"), configuration(speedup)?.to_string())?;
        let log = std::fs::File::create(folder.join("log"))?;
        let mut command = sandbox.command_in_control(programs.join("prometheus"));
        command.current_dir(&folder).args(["--config.file=prometheus.yaml", "--storage.tsdb.path=data"]);
        command.arg(format!("--web.listen-address={ADDRESS}"));
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        let child = command.spawn().context("start Prometheus")?;
        Ok(Self { sandbox: sandbox.clone(), child, began: SystemTime::now() })
    }

    /// Points Prometheus at the current operator Pods and waits until it has scraped the leader.
    ///
    /// # Errors
    /// If the Pods cannot be listed, or there is no leader.
    pub(crate) async fn scrape_operator(&self, client: &Client) -> Result<()> {
        let pods = operator_install::operator_pods(client).await?;
        let target = |pod: Pod| {
            let ip = pod.status.as_ref()?.pod_ip.as_ref()?.parse().ok()?;
            let target = SocketAddr::new(ip, u16::try_from(HTTP_PORT).ok()?).to_string();
            Some(json!({ "targets": [target], "labels": { "pod": pod.name_any() } }))
        };
        let targets: Vec<Value> = pods.into_iter().filter_map(target).collect();
        // Replace the file atomically, because Prometheus reads it as soon as it changes.
        let folder = self.sandbox.instance().path(FOLDER);
        std::fs::write(folder.join("new"), json!(targets).to_string())?;
        std::fs::rename(folder.join("new"), folder.join(TARGETS_FILE))?;
        eventually("Prometheus to find the leader", DISCOVERY_TIMEOUT, async || {
            let leaders = self.get("query", &[("query", "valkey_operator_leader == 1")]).await?;
            ensure!(leaders.as_array().is_some_and(|all| !all.is_empty()), "no Pod is the leader");
            Ok(())
        })
        .await
    }

    /// Returns the alerts that are currently firing.
    ///
    /// # Errors
    /// If Prometheus does not answer.
    pub(crate) async fn firing(&self) -> Result<BTreeSet<Alert>> {
        Ok(labels(&self.get("query", &[("query", FIRING_QUERY)]).await?).collect())
    }

    /// Returns the alerts that were firing or pending at any point in the last `time`.
    ///
    /// # Errors
    /// If Prometheus does not answer.
    pub(crate) async fn active_during(&self, time: Duration) -> Result<BTreeSet<Alert>> {
        let query = format!("last_over_time(ALERTS[{}s])", time.as_secs());
        Ok(labels(&self.get("query", &[("query", &query)]).await?).collect())
    }

    /// Returns every alert that has fired since the start.
    ///
    /// # Errors
    /// If Prometheus does not answer.
    pub(crate) async fn fired(&self) -> Result<BTreeSet<Alert>> {
        Ok(labels(&self.range(FIRING_QUERY).await?).collect())
    }

    /// Runs a range query from startup until now and returns the result matrix.
    ///
    /// # Errors
    /// If Prometheus does not respond or cannot parse the expression.
    pub(crate) async fn range(&self, expression: &str) -> Result<Value> {
        let unix_seconds = |time: SystemTime| -> Result<String> {
            Ok(time.duration_since(SystemTime::UNIX_EPOCH)?.as_secs().to_string())
        };
        let (start, end) = (unix_seconds(self.began)?, unix_seconds(SystemTime::now())?);
        let range_parameters = [("query", expression), ("start", &start), ("end", &end), ("step", "1")];
        self.get("query_range", &range_parameters).await.with_context(|| expression.to_owned())
    }

    /// Returns the current value of an expression, with its durations divided by `speedup`.
    ///
    /// # Errors
    /// If Prometheus does not answer, or the result is not exactly one number.
    pub(crate) async fn value(&self, expression: &str, speedup: u32) -> Result<f64> {
        let result = self.get("query", &[("query", &with_shorter_times(expression, speedup))]).await?;
        let single_value =
            result.as_array().filter(|all| all.len() == 1).and_then(|_| result.pointer("/0/value/1"));
        let number = single_value.and_then(|text| text.as_str()?.parse().ok());
        number.with_context(|| format!("{expression} gives {result} instead of one number"))
    }

    /// Calls the Prometheus HTTP API and returns the result.
    async fn get(&self, endpoint: &str, parameters: &[(&str, &str)]) -> Result<Value> {
        let mut request = format!("GET /api/v1/{endpoint}?");
        for (name, value) in parameters {
            request.extend([name, "=", &percent_encode(value), "&"]);
        }
        request.push_str(" HTTP/1.0\r\n\r\n");
        let mut socket = self.sandbox.connect(ADDRESS).await?;
        socket.write_all(request.as_bytes()).await?;
        let mut response = String::new();
        tokio::time::timeout(REPLY_TIMEOUT, socket.read_to_string(&mut response))
            .await
            .context("no answer")??;
        let (_, body) = response.split_once("\r\n\r\n").context("no body")?;
        let mut body: Value = serde_json::from_str(body).with_context(|| body.to_owned())?;
        ensure!(body.get("status").is_some_and(|status| status == "success"), "{body}");
        body.pointer_mut("/data/result").map(Value::take).context("no result")
    }
}

impl Drop for Prometheus {
    fn drop(&mut self) {
        // This fails if the process has already exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Reads a file from `manifests/monitoring`.
///
/// # Errors
/// If it is missing, or neither YAML nor JSON.
pub(crate) fn monitoring_file(name: &str) -> Result<Value> {
    let path = crate::root().join("manifests/monitoring").join(name);
    let text = std::fs::read_to_string(&path).with_context(|| format!("read {}", path.display()))?;
    Ok(serde_saphyr::from_str(&text)?)
}

/// An autoscaling query from a sample manifest.
#[derive(Debug)]
pub(crate) struct ScalingQuery {
    /// The autoscaler that sends the query: `HPA` or `KEDA`.
    pub(crate) sender: &'static str,
    /// The metric name, in snake case.
    pub(crate) metric: String,
    /// The query, in `PromQL`.
    pub(crate) expression: String,
}

/// Returns the queries that the sample autoscalers would send for the given cluster.
///
/// # Errors
/// If a sample cannot be read, or uses a metric for which the Prometheus Adapter has no rule.
pub(crate) fn scaling_queries(namespace: &str, cluster: &str) -> Result<Vec<ScalingQuery>> {
    let matchers = format!(r#"valkey_namespace="{namespace}",valkey_cluster="{cluster}""#);
    let text = |value: &Value, path: &str| {
        value
            .pointer(path)
            .and_then(Value::as_str)
            .map(str::to_owned)
            .with_context(|| format!("no {path} in {value}"))
    };
    let rules = list_in_manifest("prometheus-adapter/values.yaml", "/rules/external")?;
    let mut queries = Vec::new();
    for hpa_metric in list_in_manifest("samples/autoscale-hpa.yaml", "/spec/metrics")? {
        let metric = text(&hpa_metric, "/external/metric/name")?;
        let rule = rules.iter().find(|rule| text(rule, "/name/as").is_ok_and(|name| name == metric));
        let query =
            text(rule.with_context(|| format!("the adapter has no rule for {metric}"))?, "/metricsQuery")?;
        queries.push(ScalingQuery {
            sender: "HPA",
            metric,
            expression: query.replace("<<.LabelMatchers>>", &matchers),
        });
    }
    for trigger in list_in_manifest("samples/autoscale-keda.yaml", "/spec/triggers")? {
        let expression = text(&trigger, "/metadata/query")?
            .replace(r#"valkey_namespace="default",valkey_cluster="keda""#, &matchers);
        queries.push(ScalingQuery {
            sender: "KEDA",
            metric: text(&trigger, "/name")?.replace('-', "_"),
            expression,
        });
    }
    Ok(queries)
}

/// Returns the array at the JSON pointer `pointer` in a manifest's last YAML document.
fn list_in_manifest(name: &str, pointer: &str) -> Result<Vec<Value>> {
    let path = crate::root().join("manifests").join(name);
    let text = std::fs::read_to_string(&path).with_context(|| format!("read {}", path.display()))?;
    let document: Value = serde_saphyr::from_str(text.rsplit("\n---\n").next().unwrap_or_default())?;
    document
        .pointer(pointer)
        .and_then(Value::as_array)
        .cloned()
        .with_context(|| format!("{name} has no {pointer}"))
}

/// Returns the alerts as a rule file, with all durations divided by `speedup` to keep tests short.
fn rule_groups(speedup: u32) -> Result<Value> {
    let mut spec = monitoring_file("prometheus-rule.yaml")?.get_mut("spec").context("no spec")?.take();
    let groups = spec.get_mut("groups").and_then(Value::as_array_mut).context("no groups")?;
    for rule in groups.iter_mut().filter_map(|group| group.get_mut("rules")?.as_array_mut()).flatten() {
        for field in ["expr", "for"] {
            if let Some(Value::String(text)) = rule.get_mut(field) {
                *text = with_shorter_times(text, speedup);
            }
        }
    }
    Ok(spec)
}

/// Divides every duration in an expression by `speedup`, down to a minimum of [`MIN_DURATION_MS`]. Durations
/// must be in minutes, such as `15m`.
fn with_shorter_times(expression: &str, speedup: u32) -> String {
    let is_boundary = |c: char| !(c.is_ascii_alphanumeric() || c == '_');
    let pieces = expression.split_inclusive(is_boundary).map(|piece| {
        let word = piece.trim_end_matches(is_boundary);
        match word.strip_suffix('m').and_then(|minutes| minutes.parse::<u32>().ok()) {
            Some(minutes) if speedup > 1 => {
                piece.replacen(word, &format!("{}ms", (minutes * 60_000 / speedup).max(MIN_DURATION_MS)), 1)
            }
            _ => piece.to_owned(),
        }
    });
    pieces.collect()
}

/// Runs the unit tests in `tests/alerts` against the unmodified alerts.
fn test_rules(programs: &Path, folder: &Path) -> Result<()> {
    std::fs::write(folder.join("rules.yaml"), rule_groups(1)?.to_string())?;
    let mut test = std::process::Command::new(programs.join("promtool"));
    test.current_dir(folder).args(["test", "rules"]);
    for entry in std::fs::read_dir(crate::root().join("tests/alerts"))? {
        let entry = entry?;
        std::fs::copy(entry.path(), folder.join(entry.file_name()))?;
        test.arg(entry.file_name());
    }
    run_for_stdout(&mut test, RULE_TEST_TIMEOUT).map(drop).context("run the alert tests in tests/alerts")
}

/// Returns the shipped scrape configuration, with file-based discovery. The intervals are short if alerts are sped up.
fn configuration(speedup: u32) -> Result<Value> {
    let [scrape_interval, evaluation_interval] =
        if speedup > 1 { [SCRAPE_INTERVAL, EVALUATION_INTERVAL] } else { [PRODUCTION_INTERVAL; 2] };
    let mut config = monitoring_file("scrape-config.yaml")?;
    let jobs = config.pointer_mut("/scrape_configs").and_then(Value::as_array_mut).context("no jobs")?;
    for job in jobs {
        let job = job.as_object_mut().context("a job should be an object")?;
        job.remove("kubernetes_sd_configs").context("a job has no discovery")?;
        let rules = job.get_mut("relabel_configs").and_then(Value::as_array_mut);
        rules.context("a job has no relabel_configs")?.retain(|rule| !rule.to_string().contains("__meta_"));
        job.insert("file_sd_configs".to_owned(), json!([{ "files": [TARGETS_FILE] }]));
        job.insert("scrape_interval".to_owned(), json!(scrape_interval));
    }
    let config = config.as_object_mut().context("the configuration should be an object")?;
    config.insert("global".to_owned(), json!({ "evaluation_interval": evaluation_interval }));
    config.insert("rule_files".to_owned(), json!(["rules.yaml"]));
    Ok(json!(config))
}

/// Returns the alert name and cluster of each `ALERTS` series.
fn labels(result: &Value) -> impl Iterator<Item = Alert> {
    let series = result.as_array().into_iter().flatten().filter_map(|series| series.get("metric"));
    series.map(|labels| {
        let label = |name| labels.get(name).and_then(Value::as_str).unwrap_or_default().to_owned();
        (label("alertname"), label("cluster"))
    })
}

/// Percent-encodes a string.
fn percent_encode(text: &str) -> String {
    let escape = |byte: u8| match byte {
        b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' => char::from(byte).to_string(),
        _ => format!("%{byte:02X}"),
    };
    text.bytes().map(escape).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scales_only_durations() {
        let expression = "increase(a_5m{b=\"x\"}[15m]) > 5 unless sum(a_5m offset 10m)";
        assert_eq!(with_shorter_times(expression, 1), expression);
        let quick = "increase(a_5m{b=\"x\"}[15000ms]) > 5 unless sum(a_5m offset 10000ms)";
        assert_eq!(with_shorter_times(expression, 60), quick);
    }

    #[test]
    fn durations_span_at_least_three_scrapes() {
        assert_eq!(with_shorter_times("1m", 60), "5000ms");
        assert_eq!(with_shorter_times("a[2m]", 60), "a[5000ms]");
        let interval_secs: u32 = SCRAPE_INTERVAL.strip_suffix('s').unwrap().parse().unwrap();
        assert!(MIN_DURATION_MS > 2 * interval_secs * 1000);
    }

    #[test]
    fn hpa_and_keda_queries_match() {
        let all = scaling_queries("shop", "orders").unwrap();
        let (hpa, keda) = all.split_at(3);
        assert_eq!(keda.len(), 3);
        for (hpa_query, keda_query) in hpa.iter().zip(keda) {
            assert_eq!(
                (&hpa_query.metric, &hpa_query.expression),
                (&keda_query.metric, &keda_query.expression)
            );
            let primary_selectors = hpa_query
                .expression
                .matches(r#"{valkey_namespace="shop",valkey_cluster="orders",role="master"}"#);
            assert_eq!(
                primary_selectors.count(),
                hpa_query.expression.matches("redis_").count(),
                "{hpa_query:?}"
            );
        }
    }

    #[test]
    fn parses_shipped_monitoring_files() {
        assert_eq!(rule_groups(60).unwrap()["groups"][0]["rules"][0]["for"], "5000ms");
        assert_eq!(configuration(60).unwrap()["scrape_configs"][0]["scrape_interval"], SCRAPE_INTERVAL);
        assert_eq!(monitoring_file("fleet.json").unwrap()["uid"], "valkey-fleet");
    }
}
