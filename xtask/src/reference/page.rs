//! A Markdown page builder. Rendering wraps lines and links each documented name to its section.

use std::collections::BTreeMap;

/// Maximum line length in characters, matching the handwritten pages.
const MAX_LINE_WIDTH: usize = 120;

/// A reference page.
pub(super) struct Page {
    /// The file name.
    pub(super) file: &'static str,
    /// Where the text comes from, as cited in the comment at the top of the page.
    source: &'static str,
    blocks: Vec<Block>,
    /// The heading under which each name is described.
    sections: BTreeMap<String, String>,
}

enum Block {
    Heading { level: usize, text: String },
    Paragraph(String),
    List(Vec<String>),
    Table(Vec<Vec<String>>),
    Code { language: &'static str, text: String },
}

impl Page {
    pub(super) fn new(file: &'static str, title: &str, source: &'static str) -> Self {
        Self {
            file,
            source,
            blocks: vec![Block::Heading { level: 1, text: title.to_owned() }],
            sections: BTreeMap::new(),
        }
    }

    pub(super) fn heading(&mut self, level: usize, text: &str) {
        self.blocks.push(Block::Heading { level, text: text.to_owned() });
    }

    /// Starts a section that documents `name`. Backticked mentions of the name link to it.
    pub(super) fn name(&mut self, level: usize, name: &str) {
        self.heading(level, &backticked(name));
        self.register_link_target(name);
    }

    /// Makes mentions of a name in backticks link to the current section.
    pub(super) fn register_link_target(&mut self, name: &str) {
        let heading = self.blocks.iter().rev().find_map(Block::heading).unwrap_or_default();
        self.sections.insert(name.to_owned(), heading.to_owned());
    }

    /// Adds paragraphs, which are separated by empty lines.
    pub(super) fn text(&mut self, text: &str) {
        let paragraphs = text.split("\n\n").filter(|paragraph| !paragraph.trim().is_empty());
        self.blocks.extend(paragraphs.map(|paragraph| Block::Paragraph(paragraph.to_owned())));
    }

    /// Adds a list, unless it is empty.
    pub(super) fn list(&mut self, items: impl IntoIterator<Item = String>) {
        let items: Vec<String> = items.into_iter().collect();
        if !items.is_empty() {
            self.blocks.push(Block::List(items));
        }
    }

    /// Adds a table, omitting empty columns. Does nothing if there are no rows.
    pub(super) fn table<const N: usize>(
        &mut self,
        header: [&str; N],
        rows: impl IntoIterator<Item = [String; N]>,
    ) {
        let rows: Vec<[String; N]> = rows.into_iter().collect();
        if rows.is_empty() {
            return;
        }
        let is_used =
            |column: usize| rows.iter().filter_map(|row| row.get(column)).any(|cell| !cell.is_empty());
        let used_cells = |row: &[String; N]| {
            row.iter()
                .enumerate()
                .filter(|(column, _)| is_used(*column))
                .map(|(_, cell)| cell.clone())
                .collect()
        };
        let head = [header, ["---"; N]].map(|row| row.map(str::to_owned));
        self.blocks.push(Block::Table(head.iter().chain(&rows).map(used_cells).collect()));
    }

    pub(super) fn code_block(&mut self, language: &'static str, text: &str) {
        self.blocks.push(Block::Code { language, text: text.trim_end().to_owned() });
    }

    /// Returns the content of the file.
    pub(super) fn render(&self, links: &Links) -> String {
        let mut parts = vec![format!("<!-- Written by `cargo xtask generate` from {}. -->", self.source)];
        let mut section = "";
        for block in &self.blocks {
            section = block.heading().unwrap_or(section);
            parts.push(block.render(|text| links.insert_into(text, self.file, section)));
        }
        parts.join("\n\n") + "\n"
    }
}

impl Block {
    fn heading(&self) -> Option<&str> {
        if let Self::Heading { text, .. } = self { Some(text) } else { None }
    }

    fn render(&self, with_links: impl Fn(&str) -> String) -> String {
        match self {
            Self::Heading { level, text } => format!("{} {text}", "#".repeat(*level)),
            Self::Paragraph(text) => wrap(&with_links(text), ""),
            Self::List(items) => lines(items.iter().map(|item| wrap(&with_links(item), "* "))),
            Self::Table(rows) => lines(rows.iter().map(|row| with_links(&table_row(row)))),
            Self::Code { language, text } => format!("```{language}\n{text}\n```"),
        }
    }
}

/// Returns a row as one line, with the pipes in its cells escaped.
fn table_row(cells: &[String]) -> String {
    let cells: Vec<String> = cells.iter().map(|cell| cell.replace('|', "\\|")).collect();
    format!("| {} |", cells.join(" | ")).split_whitespace().collect::<Vec<_>>().join(" ")
}

/// The file and heading under which each name is described.
pub(super) struct Links<'a>(BTreeMap<&'a str, (&'a str, &'a str)>);

impl<'a> Links<'a> {
    pub(super) fn for_pages(pages: &'a [Page]) -> Self {
        let names = pages.iter().flat_map(|page| {
            page.sections.iter().map(|(name, heading)| (name.as_str(), (page.file, heading.as_str())))
        });
        Self(names.collect())
    }

    /// Turns the names in backticks into links, unless they are described in this section.
    fn insert_into(&self, text: &str, file: &str, section: &str) -> String {
        // Parts at even indexes are outside backticks.
        let parts = text.split('`').enumerate().map(|(index, part)| match self.0.get(part) {
            _ if index % 2 == 0 => part.to_owned(),
            Some(&(target, heading)) if target != file => link(&backticked(part), target, heading),
            Some(&(_, heading)) if heading != section => link(&backticked(part), "", heading),
            _ => backticked(part),
        });
        parts.collect()
    }
}

/// Returns a link to a heading, using GitHub's anchor for it. `file` is empty within a page.
pub(super) fn link(text: &str, file: &str, heading: &str) -> String {
    let anchor = heading.to_lowercase().replace(' ', "-");
    let anchor = anchor.replace(|c: char| !c.is_alphanumeric() && c != '-' && c != '_', "");
    format!("[{text}]({file}#{anchor})")
}

pub(super) fn backticked(text: impl AsRef<str>) -> String {
    format!("`{}`", text.as_ref())
}

/// Formats names as "`a`, `b` and `c`", using the given conjunction.
pub(super) fn join_names(names: impl IntoIterator<Item = impl AsRef<str>>, conjunction: &str) -> String {
    let names: Vec<String> = names.into_iter().map(backticked).collect();
    match names.split_last() {
        Some((last, others)) if !others.is_empty() => format!("{} {conjunction} {last}", others.join(", ")),
        _ => names.concat(),
    }
}

fn lines(lines: impl Iterator<Item = String>) -> String {
    lines.collect::<Vec<_>>().join("\n")
}

/// Wraps text. The first line starts with `marker`, and the rest are indented to match.
fn wrap(text: &str, marker: &str) -> String {
    let mut wrapped: Vec<String> = Vec::new();
    for phrase in unbreakable_phrases(text) {
        match wrapped.last_mut() {
            Some(line) if line.len() + phrase.len() < MAX_LINE_WIDTH => line.extend([" ", &phrase]),
            Some(_) => wrapped.push(" ".repeat(marker.len()) + &phrase),
            None => wrapped.push(marker.to_owned() + &phrase),
        }
    }
    wrapped.join("\n")
}

/// Splits text at the permitted line breaks: never inside backticks, or before a number or symbol that
/// Markdown could mistake for a list marker.
fn unbreakable_phrases(text: &str) -> Vec<String> {
    let mut phrases: Vec<String> = Vec::new();
    for word in text.split_whitespace() {
        let can_begin_line = word.starts_with(|c: char| c.is_alphabetic() || "`[(".contains(c));
        match phrases.last_mut() {
            Some(last) if !can_begin_line || last.matches('`').count() % 2 == 1 => last.extend([" ", word]),
            _ => phrases.push(word.to_owned()),
        }
    }
    phrases
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_names_outside_their_own_section() {
        let mut fields = Page::new("a.md", "A", "a test");
        fields.text("See `spec.users[].name`, not `name`.");
        fields.name(2, "spec.users[].name");
        fields.text("Set `spec.users[].name`.");
        let mut other = Page::new("b.md", "B", "a test");
        other.list(["Set `spec.users[].name`.".to_owned()]);
        let pages = [fields, other];
        let links = Links::for_pages(&pages);
        let [fields, other] = pages.each_ref().map(|page| page.render(&links));
        assert!(fields.contains("See [`spec.users[].name`](#specusersname), not `name`."), "{fields}");
        assert!(fields.ends_with("## `spec.users[].name`\n\nSet `spec.users[].name`.\n"), "{fields}");
        assert!(other.ends_with("* Set [`spec.users[].name`](a.md#specusersname).\n"), "{other}");
    }

    #[test]
    fn table_drops_empty_columns_and_newlines() {
        let mut page = Page::new("a.md", "A", "a test");
        page.table(["A", "B", "C"], [["`a|b`", "", "c\nd"].map(str::to_owned)]);
        let text = page.render(&Links::for_pages(&[]));
        assert!(text.ends_with("| A | C |\n| --- | --- |\n| `a\\|b` | c d |\n"), "{text}");
    }

    #[test]
    fn never_wraps_in_code_or_before_numbers() {
        let long = "x".repeat(MAX_LINE_WIDTH - 5);
        assert_eq!(wrap(&format!("{long} is 1. Next"), "* "), format!("* {long}\n  is 1. Next"));
        assert_eq!(wrap(&format!("{long} `a b c`"), ""), format!("{long}\n`a b c`"));
    }
}
