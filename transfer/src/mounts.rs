//! Reads the Pod's mounts: Secrets, the backup volume and its own annotations.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use valkey_cluster_core::model::transfer::{Follow, Place, SecretUse, Server, Storage, Task, secret_keys};
use valkey_cluster_core::resources::pod::transfer::{MAX_STREAMS_ENV, folders, secret_directory};
use valkey_cluster_core::resources::tls::external_server::config_trusting;

use crate::archive::{Archive, Keys};
use crate::capacity::{Capacity, MAX_STREAMS};
use crate::error::{Error, Result};
use crate::import::ImportedServer;
use crate::node::{Access, Login, Tls};
use crate::secret::Secret;
use crate::storage::{Credentials, ObjectStorage, open_bucket};

/// The Pod's mounted files and environment.
#[derive(Clone, Debug)]
pub struct Mounts {
    /// The root directory, with one subdirectory per volume.
    pub directory: PathBuf,
    /// The environment variables.
    pub variables: BTreeMap<String, String>,
}

impl Mounts {
    /// Reads the JSON file in which the operator describes what this Pod has to do.
    pub fn task(&self) -> Result<Task> {
        let json = fs::read(self.directory.join(folders::TASK).join(folders::TASK_FILE))
            .map_err(|error| error.to_string());
        json.and_then(|json| serde_json::from_slice(&json).map_err(|error| error.to_string())).map_err(
            |why| {
                Error::Refused(format!(
                    "the task cannot be read ({why}); only the operator should run this command"
                ))
            },
        )
    }

    /// Returns a directory's files by name, or an empty map if the directory is missing.
    pub fn files(&self, folder: &str) -> BTreeMap<String, Vec<u8>> {
        let entries = fs::read_dir(self.directory.join(folder)).into_iter().flatten().flatten();
        entries
            .filter_map(|entry| Some((entry.file_name().into_string().ok()?, fs::read(entry.path()).ok()?)))
            .collect()
    }

    /// Whether an import should keep following its source.
    pub(crate) fn follow_setting(&self) -> Follow {
        let text = fs::read_to_string(self.directory.join(folders::TASK).join(folders::FOLLOW_FILE));
        Follow::from_annotation(&text.unwrap_or_default())
    }

    /// Reads the Secret that is mounted in `folder`. `name` identifies it in error messages.
    pub(crate) fn secret<'a>(&self, folder: &str, name: &'a str) -> Secret<'a> {
        Secret { name, entries: self.files(folder) }
    }

    /// Opens the backup archive, without sending any requests.
    ///
    /// # Errors
    /// Fails if a Secret is missing, or if a Secret or setting is invalid.
    pub fn archive(&self, storage: &Storage) -> Result<Archive> {
        let keys = self.secret_for(storage, SecretUse::Encryption)?.map(|secret| {
            Keys::new(
                secret.bytes(secret_keys::ENCRYPTION)?,
                &secret.entries.values().cloned().collect::<Vec<_>>(),
            )
        });
        let Capacity { memory_limit, max_streams } = self.capacity();
        Ok(Archive {
            storage: Box::new(self.folder(storage)?),
            folder: storage.to_string(),
            keys: keys.transpose()?,
            memory_limit,
            max_streams,
        })
    }

    /// Opens the storage directory, without sending any requests.
    pub(crate) fn folder(&self, storage: &Storage) -> Result<ObjectStorage> {
        if let Place::Volume(_) = storage.place {
            return ObjectStorage::on_volume(&self.directory.join(folders::BACKUPS), &storage.path);
        }
        let credentials = Credentials {
            storage: self.secret_for(storage, SecretUse::Login)?,
            authority: self.secret_for(storage, SecretUse::Authority)?,
            proxy: self.secret_for(storage, SecretUse::Proxy)?,
            variables: &self.variables,
        };
        open_bucket(storage, &credentials)
    }

    /// Reads the storage's Secret for this purpose; `None` if it uses none. Fails if it is missing or empty.
    fn secret_for<'a>(&self, storage: &'a Storage, purpose: SecretUse) -> Result<Option<Secret<'a>>> {
        let Some(required) = storage.secrets().into_iter().find(|required| required.purpose == purpose)
        else {
            return Ok(None);
        };
        let secret = self.secret(secret_directory(purpose), required.name);
        if secret.entries.is_empty() {
            return Err(Error::Refused(secret.describe_absence(&required.describe_keys())));
        }
        Ok(Some(secret))
    }

    /// Returns what the container's resources allow.
    pub(crate) fn capacity(&self) -> Capacity {
        let text = fs::read_to_string(self.directory.join(folders::TASK).join(folders::MEMORY_FILE));
        let max_streams = self.variables.get(MAX_STREAMS_ENV).and_then(|text| text.parse().ok());
        Capacity {
            memory_limit: text.ok().and_then(|text| text.trim().parse().ok()).unwrap_or(0),
            max_streams: max_streams.unwrap_or(MAX_STREAMS).min(MAX_STREAMS),
        }
    }

    /// Returns the server to import, with its credentials and certificates.
    pub(crate) fn imported_server(&self, server: &Server) -> Result<ImportedServer> {
        let secret = server.secret.as_ref().map(|name| self.secret(folders::LOGIN, name));
        let login = |prefix: &str| {
            let secret = secret.as_ref()?;
            let user = secret.text(&format!("{prefix}username")).unwrap_or_else(|_| "default".to_owned());
            Some(secret.text(&format!("{prefix}password")).map(|password| Login { user, password }))
        };
        let sentinel_login = login("sentinel-").and_then(Result::ok);
        let login = match login("").transpose() {
            // The Secret has a password only for the Sentinel, so connect to the primaries without one.
            Err(_) if sentinel_login.is_some() => None,
            login => login?,
        };
        let tls = server.tls.then(|| self.server_tls(server)).transpose()?;
        Ok(ImportedServer { settings: server.clone(), access: Access { login, tls }, sentinel_login })
    }

    fn server_tls(&self, server: &Server) -> Result<Tls> {
        let refused = |why: &dyn std::fmt::Display| Error::Refused(format!("spec.restore.server.tls: {why}"));
        let secret = server.ca_secret.as_ref().map(|name| self.secret(folders::AUTHORITY, name));
        let ca_certificates = secret.as_ref().map(Secret::ca_certificates).transpose()?;
        let trusted = ca_certificates.unwrap_or_else(|| webpki_root_certs::TLS_SERVER_ROOT_CERTS.to_vec());
        let builder = config_trusting(trusted).map_err(|why| refused(&why))?;
        let config = match secret
            .as_ref()
            .and_then(|secret| secret.bytes("tls.crt").ok().zip(secret.bytes("tls.key").ok()))
        {
            Some((chain, key)) => {
                let key = PrivateKeyDer::from_pem_slice(key)
                    .map_err(|_| refused(&"tls.key is not a PEM-encoded key"))?;
                let chain = CertificateDer::pem_slice_iter(chain).flatten().collect();
                builder.with_client_auth_cert(chain, key).map_err(|why| refused(&why))?
            }
            None => builder.with_no_client_auth(),
        };
        let host = server.address.rsplit_once(':').map_or("", |(host, _)| host).trim_matches(['[', ']']);
        Ok(Tls {
            config: Arc::new(config),
            name: ServerName::try_from(host.to_owned()).map_err(|why| refused(&why))?,
        })
    }
}
