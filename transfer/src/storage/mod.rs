//! A directory in a bucket or on a volume.

mod answers;
mod batch;
mod body;
mod buckets;
mod failure;
mod http_client;
mod late_requests;
mod outage;
mod retry;

use std::cell::Cell;
use std::ops::Range;
use std::path::{Path as LocalPath, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{ObjectStore, ObjectStoreExt as _, PutPayload};
use tokio::runtime::Runtime;
use valkey_cluster_core::model::Moment;

use self::body::read_body;
pub(crate) use self::buckets::{Credentials, open_bucket};
use self::failure::Failure;
pub(crate) use self::outage::OutageDetector;
use self::retry::RetryPolicy;
use crate::error::{Error, Result};

/// Access to the files in one directory. Paths are relative and slash-separated.
pub trait Storage: Send + Sync {
    /// Writes a file atomically.
    fn put(&self, path: &str, bytes: Bytes) -> Result<()>;
    /// Reads a file; `None` if it does not exist.
    fn get(&self, path: &str) -> Result<Option<StoredFile>> {
        self.get_into(path, Vec::new())
    }
    /// Like [`Self::get`], but reuses the memory of `buffer`.
    fn get_into(&self, path: &str, buffer: Vec<u8>) -> Result<Option<StoredFile>>;
    /// Reads a byte range of a file that is expected to exist.
    fn get_range(&self, path: &str, range: Range<u64>) -> Result<Vec<u8>>;
    /// Deletes a file if it exists.
    fn delete(&self, path: &str) -> Result<()>;
    /// Lists a directory's direct children. A missing directory is empty, and the empty path is the
    /// root.
    fn list(&self, path: &str) -> Result<Listing>;
    /// Deletes all files below a directory.
    fn delete_folder(&self, path: &str) -> Result<()>;
    /// Whether the files are on a volume rather than in a bucket.
    fn is_volume(&self) -> bool {
        false
    }
    /// Returns what notices an outage, if requests are retried.
    fn outages(&self) -> Option<Arc<OutageDetector>> {
        None
    }
}

/// The names in a directory, in ascending order.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Listing {
    /// Subdirectory names.
    pub folders: Vec<String>,
    /// File names.
    pub files: Vec<String>,
}

/// A file read from storage.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StoredFile {
    /// The file's contents.
    pub bytes: Vec<u8>,
    /// The modification time, according to the storage's clock.
    pub stored_at: Moment,
}

/// A file that is read in ranges.
#[derive(Clone, Debug)]
pub(crate) struct LargeFile {
    /// The path, relative to the storage directory.
    pub(crate) path: Path,
    /// The file size in bytes.
    pub(crate) size: u64,
}

/// A [`Storage`] backed by the `object_store` crate.
pub(crate) struct ObjectStorage {
    store: Box<dyn ObjectStore>,
    /// The same S3 bucket, with a checksum on each upload.
    with_checksums: Option<Box<dyn ObjectStore>>,
    /// Whether the storage has rejected the checksum header.
    rejects_checksums: AtomicBool,
    retry_policy: Arc<RetryPolicy>,
    runtime: Runtime,
    /// The directory, if it is on a volume.
    local: Option<PathBuf>,
    /// Secrets to redact from messages, because storage errors may echo them.
    secrets: Vec<String>,
}

impl ObjectStorage {
    /// Opens the directory `path` of the volume that is mounted at `root`.
    pub(crate) fn on_volume(root: &LocalPath, path: &str) -> Result<Self> {
        let files = LocalFileSystem::new_with_prefix(root)
            .map_err(|error| Failure::classify(&error).into_error("open", "its directory", &[]))?;
        let store = Box::new(PrefixStore::new(files.with_fsync(true), path));
        // Do not use the short timeout for the first response. It exists to detect a wrong endpoint, and a
        // volume has no endpoint but may be slow.
        Ok(Self {
            local: Some(root.join(path)),
            ..Self::new(store, Arc::new(RetryPolicy::already_responded()))?
        })
    }

    fn new(store: Box<dyn ObjectStore>, retry_policy: Arc<RetryPolicy>) -> Result<Self> {
        // These threads move the bytes of all connections, and decrypt them.
        let threads = std::thread::available_parallelism().map_or(2, |cores| cores.get().clamp(2, 8));
        Ok(Self {
            store,
            with_checksums: None,
            rejects_checksums: AtomicBool::new(false),
            retry_policy,
            runtime: tokio::runtime::Builder::new_multi_thread()
                .worker_threads(threads)
                .enable_all()
                .build()?,
            local: None,
            secrets: Vec::new(),
        })
    }

    /// Blocks on a request and retries transient errors.
    fn run<T>(&self, request: impl AsyncFn() -> object_store::Result<T>) -> std::result::Result<T, Failure> {
        let attempt = async || request().await.map_err(|error| Failure::classify(&error));
        self.runtime.block_on(self.retry_policy.retry(attempt))
    }

    /// Uploads with a checksum if the storage supports it. Amazon S3 requires a checksum for buckets
    /// with Object Lock, but some S3-compatible stores reject the header.
    fn upload(&self, path: &Path, payload: &PutPayload) -> std::result::Result<(), Failure> {
        let put =
            |store: &dyn ObjectStore| self.run(async || store.put(path, payload.clone()).await.map(drop));
        let Some(with_checksums) =
            self.with_checksums.as_ref().filter(|_| !self.rejects_checksums.load(Relaxed))
        else {
            return put(&*self.store);
        };
        match put(&**with_checksums) {
            Err(failure) if failure.may_reject_header() => {
                put(&*self.store).map_err(|_| failure)?;
                self.rejects_checksums.store(true, Relaxed);
                Ok(())
            }
            result => result,
        }
    }

    /// Whether a file can be read and has exactly these contents.
    fn has_file(&self, path: &str, bytes: &[u8]) -> bool {
        matches!(self.get(path), Ok(Some(file)) if file.bytes == bytes)
    }

    /// Whether a file appears in its directory's listing. Used to confirm a 404 that has no storage error
    /// code, because a gateway may send one while the storage restarts. Trusting a false 404 for a
    /// manifest would get its backup deleted or skipped.
    fn is_listed(&self, path: &str) -> Result<bool> {
        let folder = path.rsplit_once('/').map(|(folder, _)| Path::from(folder));
        let listed = self.run(async || self.store.list_with_delimiter(folder.as_ref()).await);
        let listed = listed.map_err(|failure| self.error(failure, "read", path))?;
        Ok(listed.objects.iter().any(|file| file.location == Path::from(path)))
    }

    /// Lists the files directly in a directory, sorted by path. Supports special characters in names.
    pub(crate) fn large_files_in(&self, folder: &str) -> Result<Vec<LargeFile>> {
        let path = Path::parse(folder).map_err(|_| {
            Error::Refused(format!(
                "{folder:?} is not a valid directory path; remove any \"..\" and double slashes"
            ))
        })?;
        let listed = self.run(async || self.store.list_with_delimiter(Some(&path)).await);
        let listed = listed.map_err(|failure| self.error(failure, "list", "the files"))?;
        let mut files: Vec<LargeFile> = listed
            .objects
            .into_iter()
            .map(|file| LargeFile { path: file.location, size: file.size })
            .collect();
        files.sort_by(|first, second| first.path.cmp(&second.path));
        Ok(files)
    }

    /// Reads a byte range from a file.
    pub(crate) fn read_range(&self, path: &Path, range: Range<u64>) -> Result<Vec<u8>> {
        let read = self.run(async || self.store.get_range(path, range.clone()).await);
        read.map(Vec::from).map_err(|failure| self.error(failure, "read", path.as_ref()))
    }

    fn error(&self, failure: Failure, verb: &str, object: &str) -> Error {
        failure.into_error(verb, object, &self.secrets)
    }
}

impl Storage for ObjectStorage {
    fn is_volume(&self) -> bool {
        self.local.is_some()
    }

    fn outages(&self) -> Option<Arc<OutageDetector>> {
        Some(Arc::clone(&self.retry_policy.outages))
    }

    fn put(&self, path: &str, bytes: Bytes) -> Result<()> {
        match self.upload(&Path::from(path), &bytes.clone().into()) {
            // A bucket with a retention policy refuses a repeated upload if an earlier attempt has arrived after all.
            Err(failure) if failure.is_permanent_refusal() && self.has_file(path, &bytes) => Ok(()),
            result => result.map_err(|failure| self.error(failure, "write", path)),
        }
    }

    fn get_into(&self, path: &str, buffer: Vec<u8>) -> Result<Option<StoredFile>> {
        let buffer = Cell::new(buffer);
        let read = self.run(async || {
            let file = self.store.get(&Path::from(path)).await?;
            let stored_at = Moment(file.meta.last_modified.timestamp_millis());
            Ok(StoredFile { bytes: read_body(file, buffer.take()).await?, stored_at })
        });
        match read {
            Ok(file) => Ok(Some(file)),
            Err(failure)
                if failure.is_missing_file() && (failure.is_from_storage() || !self.is_listed(path)?) =>
            {
                Ok(None)
            }
            Err(failure) => Err(self.error(failure, "read", path)),
        }
    }

    fn get_range(&self, path: &str, range: Range<u64>) -> Result<Vec<u8>> {
        self.read_range(&Path::from(path), range)
    }

    fn delete(&self, path: &str) -> Result<()> {
        match self.run(async || self.store.delete(&Path::from(path)).await) {
            Err(failure) if !failure.is_missing_file() => Err(self.error(failure, "delete", path)),
            _ => Ok(()),
        }
    }

    fn list(&self, path: &str) -> Result<Listing> {
        let folder = (!path.is_empty()).then(|| Path::from(path));
        let listed = self.run(async || self.store.list_with_delimiter(folder.as_ref()).await);
        let object = if path.is_empty() { "the backups" } else { path };
        let listed = listed.map_err(|failure| self.error(failure, "list", object))?;
        Ok(Listing {
            folders: sorted_names(listed.common_prefixes.iter()),
            files: sorted_names(listed.objects.iter().map(|file| &file.location)),
        })
    }

    fn delete_folder(&self, path: &str) -> Result<()> {
        // On a volume, remove the directory through the file system, because `object_store` would not delete the
        // temporary files left by interrupted writes.
        if let Some(root) = &self.local {
            return match std::fs::remove_dir_all(root.join(path)) {
                Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                    Err(self.error(Failure::on_volume(&error), "delete", path))
                }
                _ => Ok(()),
            };
        }
        // Each retry lists the remaining files again.
        let deleted = self.run(async || {
            let files = self.store.list(Some(&Path::from(path))).map_ok(|file| file.location).boxed();
            let mut results = self.store.delete_stream(files);
            while let Some(result) = results.next().await {
                match result {
                    Err(error) if !Failure::classify(&error).is_missing_file() => return Err(error),
                    _ => {}
                }
            }
            Ok(())
        });
        deleted.map_err(|failure| self.error(failure, "delete", path))
    }
}

fn sorted_names<'a>(paths: impl Iterator<Item = &'a Path>) -> Vec<String> {
    let mut names: Vec<String> = paths.filter_map(Path::filename).map(str::to_owned).collect();
    names.sort();
    names
}
