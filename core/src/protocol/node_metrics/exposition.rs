//! The Prometheus text exposition format
//! (<https://prometheus.io/docs/instrumenting/exposition_formats/#text-based-format>).
//!
//! Samples arrive node by node, but are written grouped by metric family.

use std::collections::BTreeMap;
use std::fmt::Write as _;

/// The maximum label value length, in characters. The longest normal value is the kernel version.
const MAX_LABEL_CHARS: usize = 100;

/// A metric family's type.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum FamilyType {
    Counter,
    Gauge,
    Summary,
}

/// A metric family's help text.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Help {
    Text(&'static str),
    /// Generic help for a family that mirrors this `INFO` or `CLUSTER INFO` field.
    Field(&'static str),
}

/// A metric family's name, type and help text.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Family {
    pub(super) name: &'static str,
    pub(super) kind: FamilyType,
    pub(super) help: Help,
}

impl Family {
    pub(super) const fn new(name: &'static str, kind: FamilyType, help: Help) -> Self {
        Self { name, kind, help }
    }
}

/// A metrics page being built. Maps each family name to the family and its rendered sample lines.
#[derive(Default)]
pub(super) struct Exposition(BTreeMap<&'static str, (Family, String)>);

impl Exposition {
    /// Adds a sample if there is a value. `labels` is a result of [`with_labels`].
    pub(super) fn add(&mut self, family: &Family, labels: &str, value: impl Into<Option<f64>>) {
        self.add_with_suffix(family, "", labels, value);
    }

    /// Adds a sample with a name suffix, such as a summary's `_sum` or `_count`.
    pub(super) fn add_with_suffix(
        &mut self,
        family: &Family,
        suffix: &str,
        labels: &str,
        value: impl Into<Option<f64>>,
    ) {
        let Some(value) = value.into() else { return };
        let (_, samples) = self.0.entry(family.name).or_insert_with(|| (*family, String::new()));
        samples.extend([family.name, suffix]);
        if !labels.is_empty() {
            samples.extend(["{", labels, "}"]);
        }
        // Writing to a String does not fail.
        let _ = writeln!(samples, " {value}");
    }

    /// Renders all families.
    pub(super) fn text(self) -> String {
        let length = self.0.values().map(|(_, samples)| samples.len() + 200).sum();
        let mut text = String::with_capacity(length);
        for (family, samples) in self.0.into_values() {
            let name = family.name;
            let _ = match family.help {
                Help::Text(help) => writeln!(text, "# HELP {name} {help}"),
                Help::Field(field) => {
                    writeln!(text, "# HELP {name} The {field} field of INFO or CLUSTER INFO.")
                }
            };
            let kind = match family.kind {
                FamilyType::Counter => "counter",
                FamilyType::Gauge => "gauge",
                FamilyType::Summary => "summary",
            };
            let _ = writeln!(text, "# TYPE {name} {kind}");
            text.push_str(&samples);
        }
        text
    }
}

/// Appends labels to the rendered list `existing` (`a="1",b="2"`), truncating and escaping their values. Labels
/// with empty values are omitted, because Prometheus treats them as absent anyway.
pub(super) fn with_labels(existing: &str, labels: &[(&str, &str)]) -> String {
    let mut text = existing.to_owned();
    for (name, value) in labels.iter().filter(|(_, value)| !value.is_empty()) {
        text.extend([if text.is_empty() { "" } else { "," }, name, "=\""]);
        for c in value.chars().take(MAX_LABEL_CHARS) {
            match c {
                '\\' => text.push_str("\\\\"),
                '"' => text.push_str("\\\""),
                '\n' => text.push_str("\\n"),
                c if c.is_control() => text.push(' '),
                c => text.push(c),
            }
        }
        text.push('"');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_samples_by_family() {
        const A: Family = Family::new("a_total", FamilyType::Counter, Help::Text("All of a."));
        const B: Family = Family::new("b", FamilyType::Gauge, Help::Field("b_field"));
        let mut page = Exposition::default();
        for node in ["1", "2"] {
            page.add(&B, &with_labels("", &[("node", node)]), 0.5);
            page.add(&A, "", 3e9);
        }
        let expected = "# HELP a_total All of a.\n# TYPE a_total counter\na_total 3000000000\na_total 3000000000\n\
                        # HELP b The b_field field of INFO or CLUSTER INFO.\n# TYPE b gauge\nb{node=\"1\"} 0.5\nb{node=\"2\"} 0.5\n";
        assert_eq!(page.text(), expected);
    }

    #[test]
    fn escapes_and_truncates_label_values() {
        let escaped = with_labels("a=\"1\"", &[("b", "x\"y\\z\n\r{},="), ("none", "")]);
        assert_eq!(escaped, r#"a="1",b="x\"y\\z\n {},=""#);
        assert_eq!(with_labels("", &[("c", &"é".repeat(5000))]).chars().count(), MAX_LABEL_CHARS + 4);
    }
}
