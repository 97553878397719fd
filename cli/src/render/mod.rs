//! Renders objects as lines of text, without accessing the API server, the clock or the terminal.

pub mod activity;
pub mod audit;
pub mod backups;
pub mod checks;
pub mod forecast;
pub mod history;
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

/// Output formatting options.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Style {
    /// Whether to use colours.
    pub color: bool,
    /// Terminal width in characters; `None` for a file or pipe, where lines are not wrapped.
    pub width: Option<usize>,
    /// The current time, for computing ages.
    pub now: Timestamp,
}

/// A semantic colour for text.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Tone {
    /// No colour.
    #[default]
    Plain,
    /// Healthy.
    Good,
    /// In progress, or a warning.
    Busy,
    /// A problem.
    Bad,
    /// Less important.
    Faint,
}

impl Style {
    /// Returns a style without colours or line wrapping.
    pub fn plain(now: Timestamp) -> Self {
        Self { color: false, width: None, now }
    }

    /// Colours the text, if colours are enabled.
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
