//! Builds an `HAProxy` image from Debian packages and tags it as the public image.

use std::collections::BTreeMap;
use std::fs;

use anyhow::{Context as _, Result};

use crate::build_cache::{Cache, content_key};
use crate::programs::debian::{Dependencies, FileTree, unpack_packages};
use crate::programs::image_archive::{Archive, Image, Item};
use crate::programs::images::{cached_archive, dynamic_linker_path};
use crate::progress::Progress;

/// The image that the gateway sample uses.
const IMAGE_NAME: &str = "docker.io/library/haproxy:3.0";
/// Debian 13, which ships version 3.0.
const DEBIAN_RELEASE: &str = "trixie";
/// Bump this to invalidate the cache whenever the image build changes.
const CACHE_VERSION: &str = "1";

/// Returns the image. It also contains `sleep`, which the sample runs before a Pod stops.
///
/// # Errors
/// If the packages cannot be downloaded, or the image cannot be written.
pub(crate) fn haproxy_image(cache: &Cache, progress: &Progress) -> Result<Archive> {
    let id = content_key(&[CACHE_VERSION.as_bytes(), IMAGE_NAME.as_bytes(), DEBIAN_RELEASE.as_bytes()]);
    let unpacked = cache.entry("haproxy", &id, |dir| {
        let step = progress.step("HAProxy from Debian");
        unpack_packages(&[DEBIAN_RELEASE], &["haproxy", "busybox-static"], Dependencies::All, dir, &step)?;
        step.done("");
        Ok(())
    });
    let root = unpacked.context("cannot get HAProxy")?.join("root");
    cached_archive(cache, "image-haproxy", &id, |_| build_image(FileTree(&root)))
}

fn build_image(files: FileTree<'_>) -> Result<Image> {
    let mut tree = BTreeMap::from([
        ("bin/haproxy".to_owned(), Item::File(files.program("haproxy")?, 0o755)),
        ("bin/sleep".to_owned(), Item::File(files.program("busybox")?, 0o755)),
        (dynamic_linker_path()?.to_owned(), Item::File(fs::canonicalize(files.linker()?)?, 0o755)),
    ]);
    for library in files.shared_libraries("haproxy")? {
        let name = library.file_name().unwrap_or_default().to_string_lossy().into_owned();
        tree.insert(format!("usr/lib/{name}"), Item::File(library, 0o755));
    }
    Ok(Image {
        names: vec![IMAGE_NAME.to_owned()],
        command: vec!["haproxy".to_owned()],
        environment: vec!["PATH=/bin".to_owned()],
        directory: "/".to_owned(),
        tree,
        ..Image::default()
    })
}
