//! Terminal output: size and colour detection, and in-place redrawing.

use std::io::{IsTerminal as _, Write as _};

use console::{Term, measure_text_width};
use k8s_openapi::jiff::Timestamp;

use crate::render::Style;
use crate::render::text::wrap_sentence;

/// Standard output, with the state needed to redraw it in place.
pub struct Screen {
    /// `None` if the output goes to a file or a pipe.
    terminal: Option<Term>,
    /// Number of terminal rows that the previous frame used.
    drawn_rows: usize,
    /// The last lines that were written to a file or a pipe.
    last_lines: Vec<String>,
}

impl Default for Screen {
    fn default() -> Self {
        let terminal = std::io::stdout().is_terminal().then(Term::stdout);
        Self { terminal, drawn_rows: 0, last_lines: Vec::new() }
    }
}

impl Screen {
    /// Whether standard output is a terminal.
    pub fn is_terminal(&self) -> bool {
        self.terminal.is_some()
    }

    /// Returns the output style for the current terminal size and time.
    pub fn style(&self) -> Style {
        let plain = Style::plain(Timestamp::now());
        let Some(terminal) = &self.terminal else { return plain };
        let is_set = |name: &str| std::env::var_os(name).is_some_and(|value| !value.is_empty());
        let dumb = std::env::var_os("TERM").is_some_and(|term| term == "dumb");
        let width = terminal.size_checked().map(|(_, width)| usize::from(width)).filter(|width| *width > 0);
        Style { color: !is_set("NO_COLOR") && !dumb, width, ..plain }
    }

    /// Redraws the screen in place. Without a terminal, appends the lines if they have changed.
    pub fn draw(&mut self, lines: &[String]) {
        let Some(terminal) = &self.terminal else {
            if self.last_lines != lines {
                print_line(&lines.join(
                    "
",
                ));
                self.last_lines = lines.to_vec();
            }
            return;
        };
        let (height, width) = terminal.size_checked().unwrap_or((u16::MAX, u16::MAX));
        // The escape codes move the cursor up to the start of the previous frame and erase everything below.
        let mut text =
            if self.drawn_rows > 0 { format!("\u{1b}[{}F\u{1b}[J", self.drawn_rows) } else { String::new() };
        self.drawn_rows = 0;
        for line in lines {
            let rows = measure_text_width(line).div_ceil(usize::from(width).max(1)).max(1);
            // Stop at the screen height, because lines that scroll off cannot be redrawn.
            if self.drawn_rows + rows >= usize::from(height) {
                break;
            }
            self.drawn_rows += rows;
            text.extend([line.as_str(), "\n"]);
        }
        // Ignore errors: if the terminal has closed, SIGHUP ends the process.
        let _ = std::io::stdout().write_all(text.as_bytes());
    }
}

/// Writes a line to stdout. Ignores errors, because a closed pipe means that the reader wants no more
/// output.
pub fn print_line(line: &str) {
    let _ = writeln!(std::io::stdout(), "{line}");
}

/// Writes text to stdout, wrapped to the terminal width.
pub fn print_sentence(sentence: &str) {
    print_line(&wrap_sentence(&Screen::default().style(), sentence).join("\n"));
}

/// Writes an error, warning or progress message to stderr.
pub fn print_note(note: impl std::fmt::Display) {
    let style =
        Screen { terminal: std::io::stderr().is_terminal().then(Term::stderr), ..Screen::default() }.style();
    for line in note.to_string().lines().flat_map(|line| wrap_sentence(&style, line)) {
        let _ = writeln!(std::io::stderr(), "{line}");
    }
}
