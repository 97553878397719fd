//! Writes objects as templates of Helm.
//!
//! An object contains marks, and [`ChartTemplate::render`] replaces each mark by its text in the
//! template language. Everything else of the object is text that Helm leaves as it is.

use anyhow::Result;
use serde_json::Value;

/// Stands for the column of the mark in a text of several lines.
const COLUMN: &str = "COLUMN";
/// Stands for the column of the fields below.
const DEEPER: &str = "DEEPER";
/// Begins a mark that is replaced by an expression. No name of Kubernetes contains it.
const EXPRESSION: &str = "zzx";
/// Begins a mark that is replaced together with its whole line. As the name of a field, it comes
/// after all other fields, which are sorted.
const LINES: &str = "zzy";

/// An object, and the condition or loop around it.
pub(super) struct Document {
    pub(super) around: Option<String>,
    pub(super) object: Value,
}

/// The texts that replace marks.
#[derive(Default)]
pub(super) struct ChartTemplate {
    texts: Vec<(String, String)>,
}

impl ChartTemplate {
    /// Returns a mark that can be a value, or a part of one.
    pub(super) fn expression(&mut self, expression: &str) -> String {
        self.mark(EXPRESSION, format!("{{{{ {expression} }}}}"))
    }

    /// Returns an item of a list that is replaced by lines.
    pub(super) fn item(&mut self, lines: &str) -> Value {
        self.mark(LINES, lines.to_owned()).into()
    }

    /// Adds lines after the fields of an object.
    pub(super) fn add_lines(&mut self, fields: &mut Value, lines: &str) {
        if let Value::Object(fields) = fields {
            fields.insert(self.mark(LINES, lines.to_owned()), Value::Null);
        }
    }

    /// Adds a field whose content is a value of the chart. It is left out if the value is empty.
    pub(super) fn add_field(&mut self, fields: &mut Value, name: &str) {
        let lines = format!(
            "{{{{- with $.Values.{name} }}}}\n{name}:\n  {{{{- toYaml . | nindent {DEEPER} }}}}\n{{{{- end }}}}"
        );
        self.add_lines(fields, &lines);
    }

    fn mark(&mut self, kind: &str, text: String) -> String {
        let mark = format!("{kind}{:03}z", self.texts.len());
        self.texts.push((mark.clone(), text));
        mark
    }

    /// Returns the template of all documents.
    ///
    /// # Errors
    /// An object that cannot be written as YAML.
    pub(super) fn render(&self, documents: &[Document]) -> Result<String> {
        let mut out = String::new();
        for Document { around, object } in documents {
            let (begin, end) = around.as_ref().map_or_else(Default::default, |around| {
                (format!("{{{{- {around} }}}}\n"), "{{- end }}\n".to_owned())
            });
            let object = self.expand(&serde_saphyr::to_string(object)?);
            out.extend([begin.as_str(), "---\n", &object, &end]);
        }
        Ok(out)
    }

    fn expand(&self, yaml: &str) -> String {
        let mut out = String::new();
        for line in escape(yaml).lines() {
            let column = line.len() - line.trim_start().len();
            let is_whole_line = |mark: &str| mark.starts_with(LINES) && line.contains(mark);
            let Some((_, text)) = self.texts.iter().find(|(mark, _)| is_whole_line(mark)) else {
                out.extend([self.fill(line).as_str(), "\n"]);
                continue;
            };
            let text = text.replace(COLUMN, &column.to_string()).replace(DEEPER, &(column + 2).to_string());
            let indent = " ".repeat(column);
            for line in text.lines() {
                out.extend([indent.as_str(), line, "\n"]);
            }
        }
        out
    }

    fn fill(&self, line: &str) -> String {
        let mut line = line.to_owned();
        for (mark, text) in &self.texts {
            if line.contains(mark) {
                line = line.replace(mark, text);
            }
        }
        line
    }
}

/// Writes a text so that Helm prints it unchanged.
fn escape(text: &str) -> String {
    text.replace("{{", r#"{{ "{{" }}"#)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn marks_become_expressions_and_the_rest_stays_text() {
        let mut template = ChartTemplate::default();
        let mut object = json!({ "alert": "on {{ $labels.pod }}", "list": ["a"], "name": "x" });
        object["name"] = template.expression("$.Release.Name").into();
        object["list"].as_array_mut().unwrap().push(template.item("{{- toYaml . | nindent COLUMN }}"));
        template.add_field(&mut object, "zone");
        let text = template.render(&[Document { around: Some("if $.Values.on".into()), object }]).unwrap();
        let expected = [
            "{{- if $.Values.on }}",
            "---",
            r#"alert: on {{ "{{" }} $labels.pod }}"#,
            "list:",
            "- a",
            "{{- toYaml . | nindent 0 }}",
            "name: {{ $.Release.Name }}",
            "{{- with $.Values.zone }}",
            "zone:",
            "  {{- toYaml . | nindent 2 }}",
            "{{- end }}",
            "{{- end }}",
        ];
        assert_eq!(text.lines().collect::<Vec<_>>(), expected);
    }
}
