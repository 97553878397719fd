//! The URL of the repository that publishes a release, used to build links.
//!
//! Links in a checkout are relative. A release makes them absolute.

use std::str::FromStr;

use anyhow::{Error, ensure};

/// A repository URL, such as `https://example.org/me/operator`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Repository(String);

impl FromStr for Repository {
    type Err = Error;

    /// Accepts only characters that need no escaping in YAML, JSON or Markdown.
    fn from_str(address: &str) -> Result<Self, Error> {
        let address = address.trim_end_matches('/').trim_end_matches(".git");
        let rest = address.strip_prefix("https://").or_else(|| address.strip_prefix("http://"));
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "/.-_:~%".contains(c);
        ensure!(
            rest.is_some_and(|rest| !rest.is_empty() && rest.chars().all(is_plain)),
            "write the web address of the repository, such as https://example.org/me/operator"
        );
        Ok(Self(address.to_owned()))
    }
}

impl Repository {
    /// Returns the URL without a trailing slash.
    pub fn address(&self) -> &str {
        &self.0
    }

    /// Returns the base URL for files at this version's tag, with a trailing slash.
    pub fn files_url(&self) -> String {
        format!("{}/blob/v{}/", self.0, env!("CARGO_PKG_VERSION"))
    }

    /// Replaces the runbook paths in `text` with absolute URLs.
    pub fn with_runbook_links(&self, text: &str) -> String {
        text.replace("docs/runbooks/", &format!("{}docs/runbooks/", self.files_url()))
    }
}
