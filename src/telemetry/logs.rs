//! Configures the log format and levels. Logs go to standard error.

use std::io::IsTerminal;

use tracing_subscriber::EnvFilter;

/// Format of log lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Format {
    /// One JSON object per line, for log collectors.
    Json,
    /// Human-readable text.
    Text,
}

/// Log levels: one level (`info`), or levels per target (`info,kube=debug`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Level(String);

impl Level {
    /// Validates a log filter, so that mistakes are reported at startup.
    ///
    /// # Errors
    /// Returns a user-facing message if the filter is invalid.
    pub fn parse(text: &str) -> Result<Self, String> {
        match EnvFilter::try_new(text) {
            Ok(_) => Ok(Self(text.to_owned())),
            Err(e) => Err(format!(
                "{e}; use error, warn, info, debug or trace, or per-target levels such as info,kube=debug"
            )),
        }
    }
}

/// Starts logging to standard error.
///
/// # Errors
/// If a subscriber is already installed.
pub fn start_logging(format: Format, level: &Level) -> anyhow::Result<()> {
    let builder = tracing_subscriber::fmt()
        .with_env_filter(EnvFilter::try_new(&level.0)?)
        .with_writer(std::io::stderr)
        .with_ansi(std::io::stderr().is_terminal());
    let started = match format {
        Format::Json => {
            builder.json().flatten_event(true).with_current_span(true).with_span_list(false).try_init()
        }
        Format::Text => builder.try_init(),
    };
    started.map_err(|e| anyhow::anyhow!("failed to start logging: {e}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejects_invalid_level() {
        assert!(Level::parse("info").is_ok());
        assert!(Level::parse("info,kube=debug").is_ok());
        let refusal = Level::parse("info,kube=loud").unwrap_err();
        assert!(refusal.contains("use error, warn, info"), "{refusal}");
    }
}
