//! The address at which a release is published, and the links into it.
//!
//! A checkout has no address, so its links are relative. A release makes them absolute.

use std::str::FromStr;

use anyhow::{Error, ensure};

/// The web address of a repository, such as `https://example.org/me/operator`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Repository(String);

impl FromStr for Repository {
    type Err = Error;

    /// Accepts only characters that need no escape in YAML, JSON and Markdown.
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
    /// Returns the address, without a slash at its end.
    pub fn address(&self) -> &str {
        &self.0
    }

    /// Returns the address of the root directory at the tag of this version, with a slash at its end.
    pub fn files_address(&self) -> String {
        format!("{}/blob/v{}/", self.0, env!("CARGO_PKG_VERSION"))
    }

    /// Returns the text with the address in front of each path of a runbook.
    pub fn with_runbook_links(&self, text: &str) -> String {
        text.replace("docs/runbooks/", &format!("{}docs/runbooks/", self.files_address()))
    }
}
