//! Renders the terminal sessions that `just recording` captures as images for the manual.

mod terminal;

use anyhow::{Result, ensure};
use e2e::harness::capture::Capture;

use crate::files::{File, write_files};

/// The image directory, relative to the repository root.
const PICTURE_DIR: &str = "docs/pictures";
/// Maximum image size in bytes, so that the manual's pages load quickly.
const MAX_IMAGE_BYTES: usize = 60_000;

/// Renders a capture and saves the image in [`PICTURE_DIR`].
pub(crate) fn save_picture(capture: &Capture) -> Result<()> {
    let Capture { name, command_text, frames } = capture;
    let picture = terminal::draw_terminal(command_text, frames);
    ensure!(picture.len() <= MAX_IMAGE_BYTES, "image {name} is too large: {} bytes", picture.len());
    write_files(&crate::root().join(PICTURE_DIR), &[File::new(format!("{name}.svg"), picture)])
}
