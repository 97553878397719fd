//! Terminal recordings that scenarios make on request, so that the manual can show real output. The
//! `xtask` crate renders them.

use std::time::Duration;

/// Width of a recorded terminal, in characters.
pub const COLUMNS: u16 = 100;

/// A recorded terminal session.
#[derive(Debug)]
pub struct Capture {
    /// Name of the rendered image.
    pub name: &'static str,
    /// The command as a user types it.
    pub command_text: String,
    /// The frames, in chronological order.
    pub frames: Vec<Frame>,
}

/// The terminal's contents at a point in time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Frame {
    /// Time since the program started.
    pub at: Duration,
    /// The text, including ANSI colour codes.
    pub text: String,
}
