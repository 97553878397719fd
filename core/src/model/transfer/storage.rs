//! Where backups are kept, and the Secrets that it takes to get there.
//!
//! The status has a hash of a [`Storage`], by which the operator notices another one. A field that
//! is added here must therefore be left out of the JSON while it has its default.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The keys in the Secrets of a storage.
pub mod secret_keys {
    /// The id of an access key for S3.
    pub const S3_KEY_ID: &str = "AWS_ACCESS_KEY_ID";
    /// The secret of an access key for S3.
    pub const S3_SECRET: &str = "AWS_SECRET_ACCESS_KEY";
    /// The token of a temporary access key for S3.
    pub const S3_TOKEN: &str = "AWS_SESSION_TOKEN";
    /// The key file of a Google service account.
    pub const GCS_KEY_FILE: &str = "key.json";
    /// The access key of an Azure storage account.
    pub const AZURE_KEY: &str = "AZURE_STORAGE_KEY";
    /// A shared access signature for an Azure container.
    pub const AZURE_SAS: &str = "AZURE_STORAGE_SAS_TOKEN";
    /// Certificate authorities in PEM.
    pub const CA: &str = "ca.crt";
    /// The key with which new backups are encrypted.
    pub const ENCRYPTION: &str = "key";
    /// The user at a proxy.
    pub const PROXY_USER: &str = "username";
    /// The password at a proxy.
    pub const PROXY_PASSWORD: &str = "password";
}

/// Where the backups of a cluster are.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Storage {
    /// The bucket or volume.
    pub place: Place,
    /// The directory in it, without a slash at either end.
    pub path: String,
    /// The Secret with the encryption keys; `None` means no encryption.
    pub key_secret: Option<String>,
    /// The proxy through which a bucket is reached.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proxy: Option<Proxy>,
}

/// A bucket or a volume.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Place {
    /// The `PersistentVolumeClaim` of this name.
    Volume(String),
    /// A bucket of an S3-compatible storage.
    S3(Bucket),
    /// A bucket of Google Cloud Storage.
    Gcs(GcsBucket),
    /// A container of Azure Blob Storage.
    Azure(AzureContainer),
}

/// A bucket of an S3-compatible storage.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Bucket {
    /// Its name.
    pub name: String,
    /// Its region; `None` means `us-east-1`.
    pub region: Option<String>,
    /// The URL of the storage; `None` means AWS.
    pub endpoint: Option<String>,
    /// The Secret with the access key; `None` means the identity of the `ServiceAccount`.
    pub secret: Option<String>,
    /// The Secret with the CA of the endpoint; `None` means the public CAs.
    pub ca_secret: Option<String>,
    /// Whether the name of the bucket is part of the host name, and not of the path.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_virtual_hosted: bool,
    /// The encryption that each upload requests from the storage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server_side_encryption: Option<ServerSideEncryption>,
}

/// Encryption by the storage itself.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum ServerSideEncryption {
    /// SSE-S3.
    StorageKey,
    /// SSE-KMS with this key, or with the default key of the account.
    Kms(Option<String>),
}

/// A bucket of Google Cloud Storage.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct GcsBucket {
    /// Its name.
    pub name: String,
    /// The URL of the storage; `None` means Google's.
    pub endpoint: Option<String>,
    /// The Secret with the key file; `None` means Workload Identity, which the spec has asked for.
    pub secret: Option<String>,
    /// The Secret with the CA of the endpoint; `None` means the public CAs.
    pub ca_secret: Option<String>,
}

/// A container of Azure Blob Storage.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct AzureContainer {
    /// The storage account.
    pub account: String,
    /// The name of the container.
    pub name: String,
    /// The URL of the account; `None` means the one in the public Azure cloud.
    pub endpoint: Option<String>,
    /// The Secret with a key or a signature; `None` means the identity of the `ServiceAccount`.
    pub secret: Option<String>,
    /// The Secret with the CA of the endpoint; `None` means the public CAs.
    pub ca_secret: Option<String>,
}

/// An HTTP proxy.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Proxy {
    /// Its URL, without a login.
    pub url: String,
    /// The Secret with the login.
    pub secret: Option<String>,
}

/// What a Secret is for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SecretUse {
    /// The login at the storage.
    Login,
    /// The CA of the storage.
    Authority,
    /// The encryption keys.
    Encryption,
    /// The login at the proxy.
    Proxy,
}

/// A Secret without which a storage cannot be used.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SecretNeed<'a> {
    /// Its name.
    pub name: &'a str,
    /// What it is for.
    pub purpose: SecretUse,
    /// It needs one key of each of these lists.
    pub keys: &'static [&'static [&'static str]],
}

impl SecretNeed<'_> {
    /// Returns all keys that it needs, such as `the keys username and password`.
    pub fn describe_keys(&self) -> String {
        let all: Vec<String> = self.keys.iter().map(|alternatives| alternatives.join(" or ")).collect();
        format!("the {} {}", if all.len() == 1 { "key" } else { "keys" }, all.join(" and "))
    }
}

impl Storage {
    /// Returns a directory on a volume, without encryption.
    pub fn on_volume(claim: &str, path: &str) -> Self {
        Self { place: Place::Volume(claim.to_owned()), path: path.to_owned(), key_secret: None, proxy: None }
    }

    /// Returns the Secrets that the Pod of a transfer mounts for this storage.
    pub fn secrets(&self) -> Vec<SecretNeed<'_>> {
        use secret_keys::{
            AZURE_KEY, AZURE_SAS, CA, ENCRYPTION, GCS_KEY_FILE, PROXY_PASSWORD, PROXY_USER, S3_KEY_ID,
            S3_SECRET,
        };
        let (login, login_keys, authority): (_, &[&[&str]], _) = match &self.place {
            Place::Volume(_) => (&None, &[], &None),
            Place::S3(bucket) => (&bucket.secret, &[&[S3_KEY_ID], &[S3_SECRET]], &bucket.ca_secret),
            Place::Gcs(bucket) => (&bucket.secret, &[&[GCS_KEY_FILE]], &bucket.ca_secret),
            Place::Azure(container) => (&container.secret, &[&[AZURE_KEY, AZURE_SAS]], &container.ca_secret),
        };
        let proxy = self.proxy.as_ref().map_or(&None, |proxy| &proxy.secret);
        let all: [(_, _, &[&[&str]]); 4] = [
            (login, SecretUse::Login, login_keys),
            (authority, SecretUse::Authority, &[&[CA]]),
            (&self.key_secret, SecretUse::Encryption, &[&[ENCRYPTION]]),
            (proxy, SecretUse::Proxy, &[&[PROXY_USER], &[PROXY_PASSWORD]]),
        ];
        all.into_iter()
            .filter_map(|(name, purpose, keys)| Some(SecretNeed { name: name.as_deref()?, purpose, keys }))
            .collect()
    }
}

impl fmt::Display for Storage {
    /// Writes the directory as the tools of its storage name it, such as `s3://backups/shop/cache`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = &self.path;
        match &self.place {
            Place::Volume(claim) if path.is_empty() => write!(f, "the volume {claim}"),
            Place::Volume(claim) => write!(f, "{path} on the volume {claim}"),
            Place::S3(bucket) => write!(f, "s3://{}/{path}", bucket.name),
            Place::Gcs(bucket) => write!(f, "gs://{}/{path}", bucket.name),
            Place::Azure(container) => write!(f, "az://{}/{path}", container.name),
        }
    }
}
