//! Turns objects into lines. Pure: no client, no clock and no terminal.

pub mod backups;
pub mod checks;
pub mod forecast;
pub mod import;
pub mod journal;
pub mod load;
pub mod operator_log;
pub mod overview;
pub(crate) mod rewind;
pub mod slot_sample;
pub mod status;
pub mod table;
pub mod text;

use k8s_openapi::jiff::Timestamp;

/// How lines are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Style {
    /// Whether to use colours.
    pub color: bool,
    /// Width of the terminal in characters; `None` for a file or a pipe, whose lines have any
    /// length.
    pub width: Option<usize>,
    /// The present time, for ages.
    pub now: Timestamp,
}

/// Meaning of a text, shown as its colour.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Tone {
    /// No colour.
    #[default]
    Plain,
    /// As it should be.
    Good,
    /// Under way.
    Busy,
    /// A problem.
    Bad,
    /// Less important.
    Faint,
}

impl Style {
    /// Returns lines without colours and of any length.
    pub fn plain(now: Timestamp) -> Self {
        Self { color: false, width: None, now }
    }

    /// Returns the text in the colour of its meaning.
    pub fn paint(&self, tone: Tone, text: &str) -> String {
        let code = match tone {
            Tone::Plain => return text.to_owned(),
            Tone::Good => "32",
            Tone::Busy => "33",
            Tone::Bad => "31",
            Tone::Faint => "2",
        };
        if self.color { format!("\u{1b}[{code}m{text}\u{1b}[0m") } else { text.to_owned() }
    }
}
