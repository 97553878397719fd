//! What all pictures of the documentation have in common.

use std::path::Path;

use anyhow::Result;

/// Folder of the pictures.
const PICTURES: &str = "docs/pictures";

/// Returns an SVG picture of this width and height, in pixels. The attributes are those of all its
/// elements, such as the font.
pub(crate) fn picture(
    (width, height): (f64, f64),
    attributes: &str,
    background: &str,
    content: &str,
) -> String {
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {width} {height}\" {attributes}>\n\
         <rect width=\"100%\" height=\"100%\" fill=\"{background}\"/>\n\
         {content}</svg>\n"
    )
}

/// Returns a text as the content of an element.
pub(crate) fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;")
}

/// Writes a picture into the documentation. The extension of the file becomes `svg`.
///
/// # Errors
/// If the file cannot be written.
pub(crate) fn save(file: &str, picture: &str) -> Result<()> {
    let folder = crate::root().join(PICTURES);
    std::fs::create_dir_all(&folder)?;
    Ok(std::fs::write(folder.join(Path::new(file).with_extension("svg")), picture)?)
}
