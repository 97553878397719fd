//! The public names that users rely on (such as fields, labels, metrics and flags), collected from their definitions
//! and recorded in [`FILE`].
//!
//! `cargo xtask generate` adds new names to the file but never removes any, so a test notices when
//! a released name disappears from the code.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use clap::{Arg, Command, CommandFactory as _};
use valkey_cluster_core::api::crd::OPERATOR_LABEL;
use valkey_cluster_core::api::journal_status::CONTINUOUS_BACKUP_READY;
use valkey_cluster_core::api::{Severity, StatusReason, annotations};
use valkey_cluster_core::report::names::{condition_reason, condition_type, event_reason};
use valkey_cluster_core::resources::labels;

use crate::chart::values_file::documented_values;
use crate::files::{File, read_text};
use crate::monitoring::alerts::GROUPS;
use crate::{chart, reference};

/// The record of released names, relative to the repository root.
pub const FILE: &str = "tests/golden/interface.txt";

/// The keys of our labels and annotations, and the readiness gate.
const METADATA_KEYS: &[&str] = &[
    OPERATOR_LABEL.0,
    annotations::HAND_OVER,
    annotations::GONE,
    annotations::ROTATE,
    annotations::PAUSE,
    annotations::BACKUP,
    annotations::VERIFY_BACKUP,
    annotations::ACCEPT_LOSS,
    annotations::REFILL,
    annotations::REWIND,
    annotations::ROTATE_GENERATED,
    labels::CLUSTER,
    labels::CLUSTER_UID,
    labels::SHARD_INDEX,
    labels::NODE_INDEX,
    labels::ROLE,
    labels::ANTI_AFFINITY,
    labels::DEPARTED,
    labels::TRANSFER_OF,
    labels::TASK,
    labels::FOLLOW,
    labels::ADDED_METADATA,
    labels::SELECTED_POD,
    labels::HOLDER,
    labels::WORKER,
    labels::IMAGE,
    labels::MODULES,
    labels::REPLACES,
    labels::PRESTARTED,
    labels::REVISION,
    labels::TEMPLATE,
    labels::RESOURCES,
    labels::RESIZE,
    labels::FAILURES,
    labels::FORMED,
    annotations::DEFAULTS,
    labels::CERTIFICATES,
    labels::ROTATED,
    labels::ROTATED_BEFORE,
    labels::GENERATED_FOR,
    labels::EXPORTER_SINCE,
    labels::ORIGINAL_VALUE_PREFIX,
    labels::READINESS_GATE,
];

/// Public names, grouped by their section in the file, such as `alerts` or `metrics`.
pub type NamesBySection = BTreeMap<String, BTreeSet<String>>;

/// Returns the names in [`FILE`].
pub fn recorded_names() -> Result<NamesBySection> {
    let text = read_text(&crate::root().join(FILE))?;
    let (mut names, mut section) = (NamesBySection::new(), "");
    for line in text.lines().filter(|line| !line.is_empty()) {
        if line.starts_with('[') {
            section = line.trim_matches(['[', ']']);
        } else {
            names.entry(section.to_owned()).or_default().insert(line.to_owned());
        }
    }
    Ok(names)
}

/// Returns the names that the code and the charts define.
pub fn current_names() -> Result<NamesBySection> {
    // A reason with `Notice` severity also serves as a condition type.
    let notices = StatusReason::ALL.iter().filter(|reason| reason.severity() == Severity::Notice);
    let mut conditions = string_set(notices.map(StatusReason::as_str));
    conditions.extend(string_set(condition_type::ALL));
    conditions.insert(CONTINUOUS_BACKUP_READY.to_owned());
    let operator = valkey_cluster_operator::cli::Flags::command();
    let arguments = operator.get_subcommands().chain([&operator]).flat_map(Command::get_arguments);
    let sections = [
        ("alerts", string_set(GROUPS.into_iter().flat_map(|(_, alerts)| alerts).map(|alert| alert.name))),
        ("cluster chart values", chart_values(chart::CLUSTER_CHART)?),
        ("condition reasons", string_set(condition_reason::ALL)),
        ("conditions", conditions),
        ("environment", string_set(arguments.filter_map(|argument| argument.get_env()?.to_str()))),
        ("event reasons", string_set(event_reason::ALL)),
        ("fields", reference::field_paths()?),
        ("kubectl valkey", commands_and_flags(&kubectl_valkey::args::Arguments::command())),
        ("labels and annotations", string_set(METADATA_KEYS)),
        ("metrics", reference::metric_names()?),
        ("operator chart values", chart_values(labels::OPERATOR)?),
        ("operator command line", commands_and_flags(&operator)),
        ("status reasons", string_set(StatusReason::ALL.iter().map(StatusReason::as_str))),
    ];
    Ok(sections.into_iter().map(|(section, names)| (section.to_owned(), names)).collect())
}

/// Returns [`FILE`] with the current names added.
pub(crate) fn updated_file() -> Result<File> {
    let mut merged = recorded_names()?;
    for (section, names) in current_names()? {
        merged.entry(section).or_default().extend(names);
    }
    let mut lines = Vec::new();
    for (section, names) in merged {
        lines.push(format!("[{section}]"));
        lines.extend(names);
    }
    Ok(File::new(FILE, lines.join("\n") + "\n"))
}

/// Returns entries such as `--context`, `backup now` and `backup now --timeout`.
fn commands_and_flags(command: &Command) -> BTreeSet<String> {
    let mut entries =
        string_set(command.get_arguments().filter_map(Arg::get_long).map(|flag| format!("--{flag}")));
    for subcommand in command.get_subcommands() {
        let name = subcommand.get_name();
        entries.insert(name.to_owned());
        entries.extend(commands_and_flags(subcommand).iter().map(|entry| format!("{name} {entry}")));
    }
    entries
}

fn chart_values(name: &str) -> Result<BTreeSet<String>> {
    let yaml = read_text(&crate::root().join(chart::FOLDER).join(name).join("values.yaml"))?;
    Ok(documented_values(&yaml)?.into_iter().map(|value| value.name).collect())
}

fn string_set(names: impl IntoIterator<Item = impl AsRef<str>>) -> BTreeSet<String> {
    names.into_iter().map(|name| name.as_ref().to_owned()).collect()
}
