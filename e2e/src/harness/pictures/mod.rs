//! Pictures for the manual, drawn from real data.

pub(crate) mod dashboard_picture;
pub(crate) mod svg;
pub(crate) mod terminal_picture;
pub(crate) mod terminal_recording;
