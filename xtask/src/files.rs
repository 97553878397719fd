//! In-memory generated files, which the generators write to disk and tests compare with the checked-in
//! copies.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use serde::Serialize;

/// A text file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct File {
    /// The path, relative to the output directory.
    pub path: PathBuf,
    /// The file's contents.
    pub text: String,
}

impl File {
    /// Returns a file with this text.
    pub fn new(path: impl Into<PathBuf>, text: String) -> Self {
        Self { path: path.into(), text }
    }

    /// Serializes `data` as JSON if the path ends in `.json`, and as YAML otherwise.
    pub fn with_data(path: impl Into<PathBuf>, data: &impl Serialize) -> Result<Self> {
        let path = path.into();
        let text = if path.extension().is_some_and(|extension| extension == "json") {
            serde_json::to_string_pretty(data)? + "\n"
        } else {
            serde_saphyr::to_string(data)?
        };
        Ok(Self { path, text })
    }

    /// Prefixes the path with a directory.
    #[must_use]
    pub fn in_folder(self, folder: impl AsRef<Path>) -> Self {
        Self { path: folder.as_ref().join(self.path), ..self }
    }
}

/// Reads all files under a directory recursively, sorted by path.
pub fn read_files(folder: &Path) -> Result<Vec<File>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).with_context(|| format!("cannot read {}", folder.display()))? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            let nested = read_files(&entry.path())?;
            files.extend(nested.into_iter().map(|file| file.in_folder(entry.file_name())));
        } else {
            files.push(File::new(entry.file_name(), read_text(&entry.path())?));
        }
    }
    files.sort_by(|a, b| a.path.cmp(&b.path));
    Ok(files)
}

/// Reads a text file, including its path in any error.
pub fn read_text(path: &Path) -> Result<String> {
    fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))
}

/// Writes files under a directory, creating missing parent directories.
pub fn write_files(folder: &Path, files: &[File]) -> Result<()> {
    for file in files {
        let path = folder.join(&file.path);
        fs::create_dir_all(path.parent().unwrap_or(folder))
            .and_then(|()| fs::write(&path, &file.text))
            .with_context(|| format!("cannot write {}", path.display()))?;
    }
    Ok(())
}
