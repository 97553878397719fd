//! A folder in a bucket or on a volume.

use std::path::{Path as LocalPath, PathBuf};
use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _};
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{
    BackoffConfig, Certificate, ClientOptions, ObjectStore, ObjectStoreExt as _, RetryConfig,
};
use tokio::runtime::Runtime;
use valkey_cluster_core::model::transfer::Bucket;

use crate::error::{Error, Result};

/// How requests are repeated after a 503 or a lost connection. A wrong address or CA is repeated as
/// well, and has to be reported within seconds.
const RETRIES: RetryConfig = RetryConfig {
    backoff: BackoffConfig {
        init_backoff: Duration::from_millis(100),
        max_backoff: Duration::from_secs(1),
        base: 2.0,
    },
    max_retries: 8,
    retry_timeout: Duration::from_secs(5),
};
/// Time limit for one request. It is above the 20 s after which a node drops a reader that stalls,
/// so that a storage that hangs for a while costs only the snapshot.
const REQUEST: Duration = Duration::from_mins(2);

/// The files of one folder. Paths are relative to it, and have slashes.
pub trait Storage: Send + Sync {
    /// Writes a file, which exists whole or not at all.
    fn put(&self, path: &str, bytes: Vec<u8>) -> Result<()>;
    /// Reads a file; `None` if it does not exist.
    fn get(&self, path: &str) -> Result<Option<Vec<u8>>>;
    /// Deletes a file if it exists.
    fn delete(&self, path: &str) -> Result<()>;
    /// Returns the names of the folders in it.
    fn folders(&self) -> Result<Vec<String>>;
    /// Returns the bytes of all files below a folder.
    fn size_of_folder(&self, path: &str) -> Result<u64>;
    /// Deletes all files below a folder.
    fn delete_folder(&self, path: &str) -> Result<()>;
}

/// The identity towards a bucket. There is no way without one: the client would then ask the
/// metadata address of the cloud for that of the worker.
pub enum Credentials {
    /// An access key.
    Key {
        /// Its id.
        id: String,
        /// Its secret.
        secret: String,
        /// The token of a temporary key.
        token: Option<String>,
    },
    /// IAM roles for service accounts.
    WebIdentity {
        /// The file with the token.
        token_file: String,
        /// The role to assume.
        role: String,
    },
    /// EKS Pod Identity.
    PodIdentity {
        /// The file with the token.
        token_file: String,
        /// The URL of the agent.
        agent: String,
    },
}

/// A [`Storage`] by the library `object_store`.
pub struct ObjectStorage {
    store: Box<dyn ObjectStore>,
    runtime: Runtime,
    /// The folder, if it is on a volume.
    local: Option<PathBuf>,
    /// Texts that an error of the storage may repeat, and that no message may have.
    secrets: Vec<String>,
}

impl ObjectStorage {
    /// Opens the folder `path` of the volume that is mounted at `root`.
    pub fn on_volume(root: &LocalPath, path: &str) -> Result<Self> {
        let files = LocalFileSystem::new_with_prefix(root).map_err(|error| refusal(&error, &[]))?;
        let store = Box::new(PrefixStore::new(files.with_fsync(true), path));
        Ok(Self { store, runtime: new_runtime()?, local: Some(root.join(path)), secrets: Vec::new() })
    }

    /// Opens the folder `path` of a bucket. `authority` has CAs in PEM that are trusted besides the
    /// public ones.
    pub fn in_bucket(
        bucket: &Bucket,
        path: &str,
        credentials: Credentials,
        authority: Option<&[u8]>,
    ) -> Result<Self> {
        use AmazonS3ConfigKey as Key;
        // It fails only if a provider is installed already.
        let _ = rustls::crypto::ring::default_provider().install_default();
        let (identity, secrets) = match credentials {
            Credentials::Key { id, secret, token } => {
                let secrets =
                    [Some(id.clone()), Some(secret.clone()), token.clone()].into_iter().flatten().collect();
                (
                    vec![
                        (Key::AccessKeyId, Some(id)),
                        (Key::SecretAccessKey, Some(secret)),
                        (Key::Token, token),
                    ],
                    secrets,
                )
            }
            Credentials::WebIdentity { token_file, role } => {
                let secrets = std::fs::read_to_string(&token_file).into_iter().collect();
                (vec![(Key::WebIdentityTokenFile, Some(token_file)), (Key::RoleArn, Some(role))], secrets)
            }
            Credentials::PodIdentity { token_file, agent } => {
                let token = (Key::ContainerAuthorizationTokenFile, Some(token_file));
                (vec![token, (Key::ContainerCredentialsFullUri, Some(agent))], Vec::new())
            }
        };
        let is_plain = bucket.endpoint.as_ref().is_some_and(|url| url.starts_with("http://"));
        let options =
            client_options(authority).map_err(|error| refusal(&error, &[]))?.with_allow_http(is_plain);
        let mut builder = AmazonS3Builder::new().with_bucket_name(&bucket.name).with_client_options(options);
        let place = [(Key::Region, bucket.region.clone()), (Key::Endpoint, bucket.endpoint.clone())];
        for (key, value) in identity.into_iter().chain(place).filter_map(|(key, value)| Some((key, value?))) {
            builder = builder.with_config(key, value);
        }
        // Not every storage can delete many objects with one request.
        let s3 = builder.with_disable_bulk_delete(true).with_retry(RETRIES).build();
        let store = Box::new(PrefixStore::new(s3.map_err(|error| refusal(&error, &secrets))?, path));
        Ok(Self { store, runtime: new_runtime()?, local: None, secrets })
    }

    /// Waits for a request. A file that does not exist gives `None`.
    fn run<T>(&self, request: impl Future<Output = object_store::Result<T>>) -> Result<Option<T>> {
        match self.runtime.block_on(request) {
            Ok(result) => Ok(Some(result)),
            Err(object_store::Error::NotFound { .. }) => Ok(None),
            Err(error) => Err(refusal(&error, &self.secrets)),
        }
    }

    /// Waits for a request for which nothing may be missing, such as the bucket.
    fn run_strictly<T>(&self, request: impl Future<Output = object_store::Result<T>>) -> Result<T> {
        self.runtime.block_on(request).map_err(|error| refusal(&error, &self.secrets))
    }
}

fn new_runtime() -> Result<Runtime> {
    Ok(tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?)
}

/// Returns the options of the HTTP client. The image has no file with CAs.
fn client_options(authority: Option<&[u8]>) -> object_store::Result<ClientOptions> {
    let public = webpki_root_certs::TLS_SERVER_ROOT_CERTS.iter().map(|der| Certificate::from_der(der));
    let mut roots = public.collect::<object_store::Result<Vec<_>>>()?;
    roots.extend(authority.map(Certificate::from_pem_bundle).transpose()?.into_iter().flatten());
    let options = ClientOptions::new().with_no_system_certificates(true).with_timeout(REQUEST);
    Ok(roots.into_iter().fold(options, ClientOptions::with_root_certificate))
}

/// Returns an error with the words of the storage and all their causes.
fn refusal(error: &object_store::Error, secrets: &[String]) -> Error {
    let mut words = String::new();
    for cause in std::iter::successors(Some(error as &dyn std::error::Error), |error| error.source()) {
        let cause = cause.to_string();
        if !words.contains(&cause) {
            words = if words.is_empty() { cause } else { format!("{words}: {cause}") };
        }
    }
    let words = secrets.iter().fold(words, |words, secret| words.replace(secret.trim(), "…"));
    // After a wrong signature, Amazon S3 repeats the whole request with its tokens.
    let words = words.split("<AWSAccessKeyId>").next().unwrap_or_default();
    Error::Refused(format!("the storage: {}", words.split_whitespace().collect::<Vec<_>>().join(" ")))
}

impl Storage for ObjectStorage {
    fn put(&self, path: &str, bytes: Vec<u8>) -> Result<()> {
        self.run_strictly(self.store.put(&Path::from(path), bytes.into())).map(drop)
    }

    fn get(&self, path: &str) -> Result<Option<Vec<u8>>> {
        self.run(async { Ok(self.store.get(&Path::from(path)).await?.bytes().await?.into()) })
    }

    fn delete(&self, path: &str) -> Result<()> {
        self.run(self.store.delete(&Path::from(path))).map(drop)
    }

    fn folders(&self) -> Result<Vec<String>> {
        let listed = self.run_strictly(self.store.list_with_delimiter(None))?;
        Ok(listed.common_prefixes.iter().filter_map(Path::filename).map(str::to_owned).collect())
    }

    fn size_of_folder(&self, path: &str) -> Result<u64> {
        let files = self.store.list(Some(&Path::from(path)));
        self.run_strictly(files.try_fold(0, async |sum, file| Ok(sum + file.size)))
    }

    fn delete_folder(&self, path: &str) -> Result<()> {
        // The library neither lists nor deletes the temporary file of a write that was killed.
        if let Some(root) = &self.local {
            return match std::fs::remove_dir_all(root.join(path)) {
                Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                    Err(Error::Refused(format!("the storage: {path} cannot be deleted: {error}")))
                }
                _ => Ok(()),
            };
        }
        let files = self.store.list(Some(&Path::from(path))).map_ok(|file| file.location).boxed();
        self.run_strictly(self.store.delete_stream(files).try_for_each(async |_| Ok(())))
    }
}
