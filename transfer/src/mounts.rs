//! Runs a task with what its Pod has mounted: Secrets, the volume, and its own annotations.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use valkey_cluster_core::model::transfer::{
    Bucket, Loaded, Place, Server, Storage, Task, TransferResult, Work,
};
use valkey_cluster_core::resources::pod::transfer::folders;
use valkey_cluster_core::resources::system_users::{
    BACKUP_USER, EXPORTER_USER, REPLICATION_USER, RESTORE_USER, transfer_password,
};

use crate::archive::{Archive, Credentials, Keys, ObjectStorage};
use crate::backup::{BackedUp, back_up};
use crate::error::{Error, Result};
use crate::import::import;
use crate::node::{Access, Login, Tls};
use crate::progress::Progress;
use crate::restore::restore;

/// The directory with one folder for each volume of the Pod.
#[derive(Clone, Debug)]
pub struct Mounts(pub PathBuf);

/// Does the work of a task. `tls` is the configuration for the members, if they use TLS.
pub fn run_task(
    task: &Task,
    mounts: &Mounts,
    tls: Option<Tls>,
    progress: &Progress,
) -> Result<TransferResult> {
    let users = mounts.secret(folders::ACCESS, "of the system users");
    let password = transfer_password(&users.text(REPLICATION_USER)?, &users.text(EXPORTER_USER)?);
    let access = |user: &str| Access { login: Some(Login { user: user.to_owned(), password }), tls };
    match &task.work {
        Work::Backup { storage, keep, consistency } => {
            let BackedUp { recent, warning, .. } = back_up(
                task,
                &access(BACKUP_USER),
                &mounts.archive(storage)?,
                (*keep, *consistency),
                progress,
            )?;
            Ok(TransferResult::BackedUp { recent, warning })
        }
        Work::Restore { storage, choice, may_be_missing } => {
            let archive = mounts.archive(storage)?;
            result_of_load(restore(
                task,
                &access(RESTORE_USER),
                &archive,
                (choice, *may_be_missing),
                progress,
            ))
        }
        Work::Import(server) => {
            let source = (server.address.as_str(), &mounts.server_access(server)?);
            result_of_load(import(task, &access(RESTORE_USER), source, &|| mounts.follows(), progress))
        }
    }
}

/// A Pod that asks for another layout has not failed.
fn result_of_load(load: Result<Loaded>) -> Result<TransferResult> {
    match load {
        Err(Error::NeedsLayout(division)) => Ok(TransferResult::NeedsLayout(division)),
        load => load.map(TransferResult::Loaded),
    }
}

impl Mounts {
    /// Reads the task.
    pub fn task(&self) -> Result<Task> {
        let json =
            fs::read(self.0.join(folders::TASK).join(folders::TASK_FILE)).map_err(|error| error.to_string());
        json.and_then(|json| serde_json::from_slice(&json).map_err(|error| error.to_string())).map_err(
            |why| {
                Error::Refused(format!(
                    "the task cannot be read ({why}); only the operator starts this command"
                ))
            },
        )
    }

    /// Returns the files of a folder by name; none if it is missing.
    pub fn files(&self, folder: &str) -> BTreeMap<String, Vec<u8>> {
        let entries = fs::read_dir(self.0.join(folder)).into_iter().flatten().flatten();
        entries
            .filter_map(|entry| Some((entry.file_name().into_string().ok()?, fs::read(entry.path()).ok()?)))
            .collect()
    }

    /// Whether an import is to follow its source. Only a clear `false` is the cut-over.
    fn follows(&self) -> bool {
        !fs::read(self.0.join(folders::TASK).join(folders::FOLLOW_FILE)).is_ok_and(|text| text == b"false")
    }

    fn secret<'a>(&self, folder: &str, name: &'a str) -> Secret<'a> {
        Secret { name, entries: self.files(folder) }
    }

    fn archive(&self, storage: &Storage) -> Result<Archive> {
        let keys = storage.key_secret.as_ref().map(|name| {
            let secret = self.secret(folders::KEYS, name);
            Keys::new(secret.bytes("key")?, &secret.entries.values().cloned().collect::<Vec<_>>())
        });
        let folder = match &storage.place {
            Place::Volume(_) => ObjectStorage::on_volume(&self.0.join(folders::BACKUPS), &storage.path)?,
            Place::S3(bucket) => {
                let secret = bucket.ca_secret.as_ref().map(|name| self.secret(folders::AUTHORITY, name));
                secret.as_ref().map(Secret::authorities).transpose()?;
                let authority = secret.as_ref().map(|secret| secret.bytes(CA)).transpose()?;
                ObjectStorage::in_bucket(bucket, &storage.path, self.credentials(bucket)?, authority)?
            }
        };
        Ok(Archive { storage: Box::new(folder), keys: keys.transpose()? })
    }

    /// Returns the access key of the Secret, or else the identity that a webhook of AWS has given to
    /// the Pod for its `ServiceAccount`.
    fn credentials(&self, bucket: &Bucket) -> Result<Credentials> {
        if let Some(name) = &bucket.secret {
            let login = self.secret(folders::LOGIN, name);
            let (id, secret) = (login.text("AWS_ACCESS_KEY_ID")?, login.text("AWS_SECRET_ACCESS_KEY")?);
            if !id.bytes().all(|byte| byte.is_ascii_graphic()) {
                return Err(Error::Refused(format!(
                    "AWS_ACCESS_KEY_ID of the Secret {name} is not one word; correct it"
                )));
            }
            return Ok(Credentials::Key { id, secret, token: login.text("AWS_SESSION_TOKEN").ok() });
        }
        let pair = |first, second| std::env::var(first).ok().zip(std::env::var(second).ok());
        let web = pair("AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ROLE_ARN");
        let pod = pair("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", "AWS_CONTAINER_CREDENTIALS_FULL_URI");
        web.map(|(token_file, role)| Credentials::WebIdentity { token_file, role })
            .or(pod.map(|(token_file, agent)| Credentials::PodIdentity { token_file, agent }))
            .ok_or_else(|| {
                let why = "there are no credentials for the bucket; set storage.s3.secretName, or a serviceAccountName with a role";
                Error::Refused(why.to_owned())
            })
    }

    fn server_access(&self, server: &Server) -> Result<Access> {
        let login = server.secret.as_ref().map(|name| {
            let secret = self.secret(folders::LOGIN, name);
            let user = secret.text("username").unwrap_or_else(|_| "default".to_owned());
            secret.text("password").map(|password| Login { user, password })
        });
        Ok(Access {
            login: login.transpose()?,
            tls: server.tls.then(|| self.server_tls(server)).transpose()?,
        })
    }

    fn server_tls(&self, server: &Server) -> Result<Tls> {
        let refused = |why: &dyn std::fmt::Display| Error::Refused(format!("spec.restore.server.tls: {why}"));
        let secret = server.ca_secret.as_ref().map(|name| self.secret(folders::AUTHORITY, name));
        let authorities = secret.as_ref().map(Secret::authorities).transpose()?;
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(
            authorities.unwrap_or_else(|| webpki_root_certs::TLS_SERVER_ROOT_CERTS.to_vec()),
        );
        let builder = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
        let builder = builder
            .with_safe_default_protocol_versions()
            .map_err(|why| refused(&why))?
            .with_root_certificates(roots);
        let config = match secret
            .as_ref()
            .and_then(|secret| secret.bytes("tls.crt").ok().zip(secret.bytes("tls.key").ok()))
        {
            Some((chain, key)) => {
                let key =
                    PrivateKeyDer::from_pem_slice(key).map_err(|_| refused(&"tls.key is no key in PEM"))?;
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

/// The key of a Secret with CAs.
const CA: &str = "ca.crt";

/// A mounted Secret. One that does not exist has no entries.
struct Secret<'a> {
    name: &'a str,
    entries: BTreeMap<String, Vec<u8>>,
}

impl Secret<'_> {
    fn bytes(&self, key: &str) -> Result<&[u8]> {
        self.entries.get(key).map(Vec::as_slice).filter(|bytes| !bytes.trim_ascii().is_empty()).ok_or_else(
            || {
                Error::Refused(format!(
                    "the Secret {} does not exist or has no key {key}; create it",
                    self.name
                ))
            },
        )
    }

    /// Returns an entry without the newline that editors and `echo` add.
    fn text(&self, key: &str) -> Result<String> {
        Ok(String::from_utf8_lossy(self.bytes(key)?).trim_end_matches(['\r', '\n']).to_owned())
    }

    fn authorities(&self) -> Result<Vec<CertificateDer<'static>>> {
        let all: Vec<_> = CertificateDer::pem_slice_iter(self.bytes(CA)?).flatten().collect();
        if all.is_empty() {
            return Err(Error::Refused(format!(
                "{CA} of the Secret {} has no certificate in PEM; correct it",
                self.name
            )));
        }
        Ok(all)
    }
}
