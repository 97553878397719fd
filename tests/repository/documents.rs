//! Checks that links in all Markdown files resolve, and that the manifests used in their commands
//! exist.

use std::fs;
use std::path::Path;

use crate::architecture::files_with_extension;

/// Returns each relative link as a (path, anchor) pair. Either part may be empty.
fn links_in(text: &str) -> impl Iterator<Item = (&str, &str)> {
    let targets = text.split("](").skip(1).filter_map(|rest| rest.split(')').next());
    let relative = targets.filter(|target| !target.contains("://") && !target.contains(char::is_whitespace));
    // Skip regular expressions such as `[a-z]([-a-z]*)`, which look like links.
    let relative = relative.filter(|target| !target.contains('['));
    relative.map(|target| target.split_once('#').unwrap_or((target, "")))
}

/// Returns the manifest paths passed to `-f`. Bare file names are skipped, because the reader creates
/// those files.
fn applied_manifests(text: &str) -> impl Iterator<Item = &str> {
    let files = text.split(" -f ").skip(1).filter_map(|rest| rest.split([' ', '`', '\n']).next());
    files.filter(|file| has_extension(Path::new(file), "yaml") && file.contains('/') && !file.contains("://"))
}

fn has_extension(path: &Path, wanted: &str) -> bool {
    path.extension().is_some_and(|extension| extension == wanted)
}

/// Returns the anchor that GitHub generates for a heading.
fn anchor_of(heading: &str) -> String {
    let slug = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
    slug.chars().filter(|c| c.is_alphanumeric() || matches!(c, '-' | '_')).collect()
}

/// Whether the file exists and, if it is Markdown, has a heading with this anchor.
fn link_resolves(file: &Path, anchor: &str) -> bool {
    if anchor.is_empty() || !has_extension(file, "md") {
        return file.exists();
    }
    let text = fs::read_to_string(file).unwrap_or_default();
    text.lines().any(|line| line.starts_with('#') && anchor_of(line) == anchor)
}

#[test]
fn all_links_resolve() {
    let (mut broken, mut link_count) = (Vec::new(), 0);
    for document in files_with_extension("", "md") {
        for (path, anchor) in links_in(&fs::read_to_string(&document).unwrap()) {
            link_count += 1;
            let file = if path.is_empty() { document.clone() } else { document.with_file_name(path) };
            if !link_resolves(&file, anchor) {
                broken.push(format!("{} links to {path}#{anchor}", document.display()));
            }
        }
    }
    assert!(link_count > 0, "no link was found");
    assert!(broken.is_empty(), "{broken:#?}");
}

#[test]
fn every_applied_manifest_exists() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let documents = files_with_extension("", "md");
    let text: String = documents.iter().map(|document| fs::read_to_string(document).unwrap()).collect();
    let (found, missing): (Vec<_>, Vec<_>) =
        applied_manifests(&text).partition(|file| root.join(file).exists());
    assert!(!found.is_empty(), "no command applies a manifest");
    assert!(missing.is_empty(), "{missing:#?}");
}

#[test]
fn anchors_match_github() {
    assert_eq!(anchor_of("### `spec.users[].name`"), "specusersname");
    assert_eq!(anchor_of("## What can go wrong?"), "what-can-go-wrong");
    assert_eq!(anchor_of("## `--log-level`"), "--log-level");
}
