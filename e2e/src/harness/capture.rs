//! What scenarios capture on request, so that the manual can show real data. The crate `xtask`
//! draws it.

use std::time::Duration;

/// Width of a recorded terminal, in characters.
pub const COLUMNS: u16 = 100;

/// A recorded terminal session.
#[derive(Debug)]
pub struct Capture {
    /// Name of the picture.
    pub name: &'static str,
    /// The command as a user types it.
    pub typed: String,
    /// What the terminal showed, in chronological order.
    pub frames: Vec<Frame>,
}

/// What a terminal shows from a moment on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Frame {
    /// Time since the program started.
    pub at: Duration,
    /// The lines, with the codes of their colours.
    pub text: String,
}
