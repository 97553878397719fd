//! Renders a fleet's audit: a row for each cluster, and then each finding once, with the clusters that it affects.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::table::{Cell, render_table};
use super::text::{Entry, format_age, render_entries};
use super::{Style, Tone};
use crate::audit::{Category, ClusterAudit};

const COLUMNS: [&str; 8] =
    ["NAMESPACE", "NAME", "VERSION", "FAULTS", "BACKUP", "VERIFIED", "DEFAULTS", "CRASHES"];
/// The most clusters to name for one finding.
const MAX_NAMED: usize = 5;

/// Returns the lines that `kubectl valkey audit` prints.
pub fn render_audit(audits: &[ClusterAudit], style: &Style) -> Vec<String> {
    if audits.is_empty() {
        return vec!["no ValkeyCluster found".to_owned()];
    }
    let rows: Vec<_> = audits.iter().map(|audit| cluster_row(audit, style)).collect();
    let sections = [render_table(style, &COLUMNS, &rows), render_entries(style, &finding_entries(audits))];
    sections.into_iter().filter(|lines| !lines.is_empty()).collect::<Vec<_>>().join(&String::new())
}

fn cluster_row(audit: &ClusterAudit, style: &Style) -> Vec<Cell> {
    let count = |category| audit.findings.iter().filter(|finding| finding.category == category).count();
    let cell =
        |category, text: String| Cell::new(if count(category) > 0 { Tone::Bad } else { Tone::Plain }, text);
    let age = |time: Option<&Time>| {
        time.map_or("-".to_owned(), |time| format!("{} ago", format_age(time.0, style.now)))
    };
    vec![
        audit.namespace.as_str().into(),
        audit.name.as_str().into(),
        audit.version.as_deref().unwrap_or("-").into(),
        cell(Category::Faults, if count(Category::Faults) > 0 { "yes" } else { "no" }.to_owned()),
        cell(Category::Backups, age(audit.last_backup.as_ref())),
        cell(Category::Backups, age(audit.last_verification.as_ref())),
        cell(Category::Defaults, format!("{} unsafe", count(Category::Defaults))),
        cell(Category::Crashes, count(Category::Crashes).to_string()),
    ]
}

fn finding_entries(audits: &[ClusterAudit]) -> Vec<Entry> {
    let mut affected: BTreeMap<_, Vec<String>> = BTreeMap::new();
    for audit in audits {
        for finding in &audit.findings {
            let key = (label(finding.category), &finding.problem, &finding.next);
            affected.entry(key).or_default().push(format!("{}/{}", audit.namespace, audit.name));
        }
    }
    let entries = affected.into_iter().map(|((label, problem, next), mut names)| {
        let others = names.split_off(names.len().min(MAX_NAMED)).len();
        let others =
            if others == 0 { String::new() } else { format!(" and {others} more (-o json lists them)") };
        let next = if next.is_empty() { String::new() } else { format!("; {next}") };
        Entry::new(Tone::Bad, label, format!("{}{others}: {problem}{next}", names.join(", ")))
    });
    entries.collect()
}

fn label(category: Category) -> &'static str {
    match category {
        Category::Faults => "Faults",
        Category::Backups => "Backups",
        Category::Defaults => "Defaults",
        Category::Crashes => "Crashes",
        Category::Unknown => "Unknown",
    }
}
