//! Tables that drop their rightmost columns on a narrow terminal.

use super::{Style, Tone};

/// Space between two columns.
const COLUMN_GAP: usize = 2;

/// A cell of a table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cell {
    text: String,
    tone: Tone,
}

impl Cell {
    /// Creates a cell.
    pub fn new(tone: Tone, text: impl Into<String>) -> Self {
        Self { text: text.into(), tone }
    }
}

impl<T: Into<String>> From<T> for Cell {
    fn from(text: T) -> Self {
        Self::new(Tone::Plain, text)
    }
}

/// Renders a table. The first column is never dropped.
pub fn render_table(style: &Style, headers: &[&str], rows: &[Vec<Cell>]) -> Vec<String> {
    let width_of = |column: usize, name: &str| {
        let cells = rows.iter().filter_map(|row| row.get(column)).map(|cell| cell.text.chars().count());
        cells.chain([name.chars().count()]).max().unwrap_or(0)
    };
    let (mut widths, mut used_width) = (Vec::new(), 0);
    for (index, name) in headers.iter().enumerate() {
        let width = width_of(index, name);
        if index > 0 && style.width.is_some_and(|max_width| used_width + COLUMN_GAP + width > max_width) {
            break;
        }
        used_width += width + if index > 0 { COLUMN_GAP } else { 0 };
        widths.push(width);
    }
    let headers: Vec<Cell> = headers.iter().map(|name| Cell::new(Tone::Faint, *name)).collect();
    std::iter::once(&headers).chain(rows).map(|row| render_row(style, row, &widths)).collect()
}

fn render_row(style: &Style, row: &[Cell], widths: &[usize]) -> String {
    let mut out = String::new();
    let mut padding = 0;
    for (cell, width) in row.iter().zip(widths) {
        if !cell.text.is_empty() {
            out.push_str(&" ".repeat(padding));
            out.push_str(&style.paint(cell.tone, &cell.text));
            padding = 0;
        }
        padding += width - cell.text.chars().count() + COLUMN_GAP;
    }
    out
}
