//! What every story declares.

use anyhow::Result;
use futures::future::LocalBoxFuture;

use crate::harness::context::Stage;

/// One story.
pub struct Story {
    /// Its name, as given on the command line.
    pub name: &'static str,
    /// What it shows, in a sentence.
    pub about: &'static str,
    pub(super) run: fn(&Stage) -> LocalBoxFuture<'_, Result<()>>,
}
