//! `bundle`: collects everything the user can read into a support bundle, excluding Secret data.

use std::fmt::Write as _;
use std::fs::File;
use std::path::PathBuf;

use anyhow::{Result, anyhow};
use k8s_openapi::api::core::v1::{Event, Pod};
use k8s_openapi::jiff::Timestamp;
use kube::api::{ListParams, LogParams};
use kube::{Api, ResourceExt as _};
use serde_json::{Value, json};
use valkey_cluster_core::resources::pod::plan::SERVER;

use super::{check, logs};
use crate::connection::{Connection, describe_error};
use crate::failure::Failure;
use crate::in_pod::Nodes;
use crate::operator;
use crate::render::Style;
use crate::render::checks::render_findings;
use crate::render::history::stack_traces;
use crate::render::status::render_status;
use crate::terminal::print_line;

/// Maximum size of each log, in bytes.
const MAX_LOG_BYTES: i64 = 1 << 20;
/// Maximum archive size in bytes.
const MAX_ARCHIVE_BYTES: usize = 50 << 20;
/// Annotation that holds a copy of the manifest, and would leak the redacted values.
const LAST_APPLIED_ANNOTATION: &str = "kubectl.kubernetes.io/last-applied-configuration";

/// Placeholder for a redacted value.
const REDACTED: &str = "(removed)";

/// The tar archive, with a list of the files that could not be collected.
struct Archive {
    files: tar::Builder<File>,
    missing: String,
    size: usize,
}

/// Runs the command.
///
/// # Errors
/// If the cluster cannot be read, or the archive cannot be written.
pub async fn run(connection: &Connection, name: &str, output: Option<PathBuf>) -> Result<bool> {
    let cluster = connection.cluster(name).await?;
    let path = output.unwrap_or_else(|| PathBuf::from(format!("{name}.tar")));
    let file = File::create(&path);
    let file = file.map_err(|error| Failure::Usage(format!("{}: {error}", path.display())))?;
    let mut archive = Archive { files: tar::Builder::new(file), missing: String::new(), size: 0 };
    let style = Style::plain(Timestamp::now());
    let inactive = operator::OperatorState::read(connection).await.inactivity_reason(style.now);
    archive.add("status.txt", Ok(render_status(&cluster, inactive.as_deref(), &style).join("\n")))?;
    archive.add("crashes.txt", Ok(stack_traces(&cluster, None).join("\n")))?;
    let findings = check::check_namespace(connection, Some(name)).await?;
    archive.add("check.txt", Ok(render_findings(&findings, true, &style).join("\n")))?;
    archive.add("cluster.yaml", redacted_yaml(connection.object(name).await?))?;
    let events = connection.namespaced::<Event>().list(&ListParams::default()).await;
    let is_relevant =
        |event: &Event| event.involved_object.name.as_deref().is_some_and(|other| other.contains(name));
    let events = events.map(|list| list.items.into_iter().filter(is_relevant).collect::<Vec<_>>());
    archive.add(
        "events.yaml",
        events.map_err(|error| anyhow!(describe_error(&error, "list events"))).and_then(redacted_yaml),
    )?;
    match connection.members(name).await {
        Ok(members) => {
            let nodes = Nodes::of(connection, &cluster).await;
            add_members(&mut archive, &connection.pods(), &nodes, members).await?;
        }
        Err(error) => archive.add("pods", Err(error))?,
    }
    add_operator_logs(&mut archive, connection).await?;
    let missing = std::mem::take(&mut archive.missing);
    archive.add("missing.txt", Ok(missing))?;
    archive.files.finish()?;
    print_line(&format!(
        "{}: review it before sharing; missing.txt lists what could not be read",
        path.display()
    ));
    Ok(true)
}

/// Adds each member's manifest, log, and `INFO` and `CLUSTER NODES` output.
async fn add_members(archive: &mut Archive, pods: &Api<Pod>, nodes: &Nodes, members: Vec<Pod>) -> Result<()> {
    for pod in members {
        let name = pod.name_any();
        archive.add(&format!("pods/{name}.yaml"), redacted_yaml(pod))?;
        archive.add(&format!("logs/{name}.txt"), read_log(pods, &name).await)?;
        for (file, args) in [("info", ["info", "everything"]), ("nodes", ["cluster", "nodes"])] {
            archive.add(&format!("{file}/{name}.txt"), nodes.query(&name, &args).await)?;
        }
    }
    Ok(())
}

/// Adds each operator Pod's log.
async fn add_operator_logs(archive: &mut Archive, connection: &Connection) -> Result<()> {
    match operator::list_pods(connection).await {
        Ok((pods, names)) => {
            for name in names {
                archive.add(&format!("operator/{name}.txt"), read_log(&pods, &name).await)?;
            }
            Ok(())
        }
        Err(error) => archive.add("operator", Err(error)),
    }
}

async fn read_log(pods: &Api<Pod>, name: &str) -> Result<String> {
    let params =
        LogParams { limit_bytes: Some(MAX_LOG_BYTES), tail_lines: Some(5000), ..LogParams::default() };
    logs::read_log(pods, name, &params).await
}

/// Returns an object as YAML, without values that could be secret.
///
/// # Errors
/// If serialization fails, which does not happen for Kubernetes objects.
pub fn redacted_yaml(object: impl serde::Serialize) -> Result<String> {
    let mut value = serde_json::to_value(object)?;
    redact_secrets(&mut value, false);
    Ok(serde_saphyr::to_string(&value)?)
}

/// Redacts environment variable and HTTP header values. Removes `managedFields` and the copies of the spec in
/// `LAST_APPLIED_ANNOTATION` and the status. Also redacts commands and arguments, except in the server
/// container, where the operator generates them, and termination messages, which can hold the end of a crash report.
fn redact_secrets(value: &mut Value, in_server_container: bool) {
    match value {
        Value::Object(fields) => {
            let in_server_container =
                in_server_container || fields.get("name").is_some_and(|name| name == SERVER);
            fields.remove("managedFields");
            fields.remove(LAST_APPLIED_ANNOTATION);
            fields.remove("lastWorkingSpec");
            fields.remove("earlierSpecs");
            if let Some(message) = fields.get_mut("terminated").and_then(|state| state.get_mut("message")) {
                *message = Value::from(REDACTED);
            }
            for list in ["env", "httpHeaders"] {
                let variables = fields.get_mut(list).and_then(Value::as_array_mut);
                let values = variables.into_iter().flatten().filter_map(|variable| variable.get_mut("value"));
                values.for_each(|value| *value = Value::from(REDACTED));
            }
            for list in ["command", "args"] {
                if let Some(args) =
                    fields.get_mut(list).filter(|args| args.is_array() && !in_server_container)
                {
                    *args = json!([REDACTED]);
                }
            }
            fields.values_mut().for_each(|value| redact_secrets(value, in_server_container));
        }
        Value::Array(items) => items.iter_mut().for_each(|value| redact_secrets(value, in_server_container)),
        _ => {}
    }
}

impl Archive {
    /// Adds a file, or records why it is missing.
    fn add(&mut self, path: &str, text: Result<String>) -> Result<()> {
        let text = match text {
            Ok(text) if self.size + text.len() <= MAX_ARCHIVE_BYTES => text,
            Ok(_) => {
                writeln!(self.missing, "{path}: the archive is full")?;
                return Ok(());
            }
            Err(error) => {
                writeln!(self.missing, "{path}: {error:#}")?;
                return Ok(());
            }
        };
        self.size += text.len();
        let mut header = tar::Header::new_gnu();
        header.set_size(text.len().try_into()?);
        header.set_mode(0o600);
        Ok(self.files.append_data(&mut header, path, text.as_bytes())?)
    }
}
