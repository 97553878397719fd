//! Backup storage locations, and the Secrets needed to access them.
//!
//! The operator detects a storage change by comparing a hash of [`Storage`] with the hash in the
//! status. New fields must therefore be omitted from the JSON when they have their default value.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Key names in the storage Secrets.
pub mod secret_keys {
    /// The S3 access key ID.
    pub const S3_KEY_ID: &str = "AWS_ACCESS_KEY_ID";
    /// The S3 secret access key.
    pub const S3_SECRET: &str = "AWS_SECRET_ACCESS_KEY";
    /// The session token for temporary S3 credentials.
    pub const S3_TOKEN: &str = "AWS_SESSION_TOKEN";
    /// The key file of a Google service account.
    pub const GCS_KEY_FILE: &str = "key.json";
    /// The access key of an Azure storage account.
    pub const AZURE_KEY: &str = "AZURE_STORAGE_KEY";
    /// A shared access signature for an Azure container.
    pub const AZURE_SAS: &str = "AZURE_STORAGE_SAS_TOKEN";
    /// A PEM-encoded CA bundle.
    pub const CA: &str = "ca.crt";
    /// The encryption key for new backups.
    pub const ENCRYPTION: &str = "key";
    /// The proxy username.
    pub const PROXY_USER: &str = "username";
    /// The proxy password.
    pub const PROXY_PASSWORD: &str = "password";
}

/// Where a cluster's backups are stored.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Storage {
    /// The bucket or volume.
    pub place: Place,
    /// The directory path, without leading or trailing slashes.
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
    /// The `PersistentVolumeClaim` with this name.
    Volume(String),
    /// An S3-compatible bucket.
    S3(Bucket),
    /// A Google Cloud Storage bucket.
    Gcs(GcsBucket),
    /// An Azure Blob Storage container.
    Azure(AzureContainer),
}

/// An S3-compatible bucket.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Bucket {
    /// The bucket name.
    pub name: String,
    /// The region; `None` means `us-east-1`.
    pub region: Option<String>,
    /// The endpoint URL; `None` means AWS.
    pub endpoint: Option<String>,
    /// The Secret with the access key; `None` means the identity of the `ServiceAccount`.
    pub secret: Option<String>,
    /// The Secret with the CA of the endpoint; `None` means the public CAs.
    pub ca_secret: Option<String>,
    /// Whether to use virtual-hosted-style rather than path-style URLs.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_virtual_hosted: bool,
    /// The server-side encryption to request for each upload.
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

/// A Google Cloud Storage bucket.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct GcsBucket {
    /// The bucket name.
    pub name: String,
    /// The endpoint URL; `None` means Google's public endpoint.
    pub endpoint: Option<String>,
    /// The Secret with the key file; `None` if the spec opts in to Workload Identity.
    pub secret: Option<String>,
    /// The Secret with the CA of the endpoint; `None` means the public CAs.
    pub ca_secret: Option<String>,
}

/// An Azure Blob Storage container.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct AzureContainer {
    /// The storage account.
    pub account: String,
    /// The name of the container.
    pub name: String,
    /// The account URL; `None` means the public Azure cloud.
    pub endpoint: Option<String>,
    /// The Secret with an access key or SAS token; `None` uses the `ServiceAccount`'s identity.
    pub secret: Option<String>,
    /// The Secret with the CA of the endpoint; `None` means the public CAs.
    pub ca_secret: Option<String>,
}

/// An HTTP proxy.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Proxy {
    /// The proxy URL, without credentials.
    pub url: String,
    /// The Secret with the credentials.
    pub secret: Option<String>,
}

/// What a Secret is for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SecretUse {
    /// The credentials for the storage or import source.
    Login,
    /// The CA of the storage endpoint or import source.
    Authority,
    /// The encryption keys.
    Encryption,
    /// The proxy credentials.
    Proxy,
}

/// A Secret that is required to access a storage.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RequiredSecret<'a> {
    /// The Secret name.
    pub name: &'a str,
    /// What the Secret is used for.
    pub purpose: SecretUse,
    /// The required keys. Each inner list holds alternatives, of which at least one must be present.
    pub keys: &'static [&'static [&'static str]],
}

impl RequiredSecret<'_> {
    /// Describes the required keys, such as `the keys username and password`.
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

    /// Returns the Secrets that a transfer Pod mounts for this storage.
    pub fn secrets(&self) -> Vec<RequiredSecret<'_>> {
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
            .filter_map(|(name, purpose, keys)| {
                Some(RequiredSecret { name: name.as_deref()?, purpose, keys })
            })
            .collect()
    }
}

impl fmt::Display for Storage {
    /// Writes the location in the provider's usual notation, such as `s3://backups/shop/cache`.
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
