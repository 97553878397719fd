//! The terminal: its size, its colours, and lines that are drawn again.

use std::io::{IsTerminal as _, Write as _};

use console::{Term, measure_text_width};
use k8s_openapi::jiff::Timestamp;

use crate::render::Style;
use crate::render::text::wrap_sentence;

/// Standard output.
pub struct Screen {
    terminal: Option<Term>,
    /// Lines of the last drawing.
    drawn: usize,
    /// The last lines that were written to a file or a pipe.
    written: Vec<String>,
}

impl Default for Screen {
    fn default() -> Self {
        let terminal = std::io::stdout().is_terminal().then(Term::stdout);
        Self { terminal, drawn: 0, written: Vec::new() }
    }
}

impl Screen {
    /// Whether standard output is a terminal.
    pub fn is_terminal(&self) -> bool {
        self.terminal.is_some()
    }

    /// Returns how lines are written now.
    pub fn style(&self) -> Style {
        let plain = Style::plain(Timestamp::now());
        let Some(terminal) = &self.terminal else { return plain };
        let set = |name: &str| std::env::var_os(name).is_some_and(|value| !value.is_empty());
        let dumb = std::env::var_os("TERM").is_some_and(|term| term == "dumb");
        let width = terminal.size_checked().map(|(_, width)| usize::from(width)).filter(|width| *width > 0);
        Style { color: !set("NO_COLOR") && !dumb, width, ..plain }
    }

    /// Replaces the lines of the last drawing. Without a terminal, new lines are added if they
    /// differ.
    pub fn draw(&mut self, lines: &[String]) {
        let Some(terminal) = &self.terminal else {
            if self.written != lines {
                print_line(&lines.join(
                    "
",
                ));
                self.written = lines.to_vec();
            }
            return;
        };
        let (height, width) = terminal.size_checked().unwrap_or((u16::MAX, u16::MAX));
        let mut text = if self.drawn > 0 { format!("\u{1b}[{}F\u{1b}[J", self.drawn) } else { String::new() };
        self.drawn = 0;
        for line in lines {
            let rows = measure_text_width(line).div_ceil(usize::from(width).max(1)).max(1);
            // What has left the screen could not be replaced.
            if self.drawn + rows >= usize::from(height) {
                break;
            }
            self.drawn += rows;
            text.extend([line.as_str(), "\n"]);
        }
        // A terminal that is gone ends the program by its signal.
        let _ = std::io::stdout().write_all(text.as_bytes());
    }
}

/// Writes a line to standard output. The reader of a pipe may have ended: the rest is not wanted
/// then.
pub fn print_line(line: &str) {
    let _ = writeln!(std::io::stdout(), "{line}");
}

/// Writes a sentence to standard output, as it fits the terminal.
pub fn print_sentence(sentence: &str) {
    print_line(&wrap_sentence(&Screen::default().style(), sentence).join("\n"));
}

/// Writes an error, or a line about the progress or a missing permission, to standard error.
pub fn print_note(note: impl std::fmt::Display) {
    let style =
        Screen { terminal: std::io::stderr().is_terminal().then(Term::stderr), ..Screen::default() }.style();
    for line in note.to_string().lines().flat_map(|line| wrap_sentence(&style, line)) {
        let _ = writeln!(std::io::stderr(), "{line}");
    }
}
