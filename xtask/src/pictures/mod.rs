//! Pictures for the manual, drawn from the terminal sessions that `just recording` captures.

mod terminal;

use anyhow::{Result, ensure};
use e2e::harness::capture::Capture;

use crate::files::{File, write_files};

/// Folder of the pictures, from the root of the repository.
const FOLDER: &str = "docs/pictures";
/// Largest size of a recording, in bytes: a page of the manual loads at once.
const LARGEST_RECORDING: usize = 60_000;

/// Draws a capture, and writes the picture into the manual.
pub(crate) fn save_picture(capture: &Capture) -> Result<()> {
    let Capture { name, typed, frames } = capture;
    let picture = terminal::draw_terminal(typed, frames);
    ensure!(picture.len() <= LARGEST_RECORDING, "the picture {name} has {} bytes", picture.len());
    write_files(&crate::root().join(FOLDER), &[File::new(format!("{name}.svg"), picture)])
}
