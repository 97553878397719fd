//! `storage` of `spec.backup` and `spec.restore`: a bucket or a volume, and how to reach it.

#![expect(clippy::doc_markdown, reason = "these docstrings are what kubectl explain prints")]

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::model::ClusterKey;
use crate::model::transfer::{
    AzureContainer, Bucket, GcsBucket, Place, Proxy, ServerSideEncryption, Storage,
};

/// Where the files are: exactly one of `s3`, `gcs`, `azure` and `persistentVolumeClaim`.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct StorageSpec {
    /// A bucket of Amazon S3 or of a compatible storage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub s3: Option<S3Spec>,

    /// A bucket of Google Cloud Storage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gcs: Option<GcsSpec>,

    /// A container of Azure Blob Storage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub azure: Option<AzureSpec>,

    /// A volume of this namespace. Only the Pod of a backup or restore mounts it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub persistent_volume_claim: Option<ClaimSpec>,

    /// The folder in the bucket or on the volume, such as `prod/demo`. The default is
    /// `NAMESPACE/NAME` of this cluster for backups, and the top level for RDB files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 256))]
    pub path: Option<String>,

    /// Encrypts the data before it leaves the Pod. Without this field, it is only compressed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption: Option<EncryptionSpec>,

    /// An HTTP proxy for all requests to the storage and to its token service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proxy: Option<ProxySpec>,
}

/// A bucket of an S3-compatible storage.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct S3Spec {
    /// The name of the bucket, which must exist.
    #[schemars(length(min = 1, max = 253))]
    pub bucket: String,

    /// The region of the bucket. The default is `us-east-1`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64))]
    pub region: Option<String>,

    /// The URL of the storage, without the bucket, such as `https://s3.example`. The default is
    /// Amazon S3. Plain HTTP is used only if this begins with `http://`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    pub endpoint: Option<String>,

    /// A Secret of this namespace with the keys `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`,
    /// and `AWS_SESSION_TOKEN` if you need one. Without it, set `serviceAccountName`. The identity
    /// of the worker is never used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: Option<String>,

    /// A Secret of this namespace whose key `ca.crt` has the CA of the endpoint or of a proxy. It is
    /// trusted besides the public CAs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub ca_secret_name: Option<String>,

    /// With `Path`, the default, the bucket is part of the path of each request. With
    /// `VirtualHosted`, it is put in front of the host name, as Alibaba OSS and Tencent COS require.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub addressing_style: Option<AddressingStyleSpec>,

    /// Requests server-side encryption with each upload, as a bucket policy may require. The default
    /// encryption of a bucket works without this field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server_side_encryption: Option<ServerSideEncryptionSpec>,
}

/// Where a request names the bucket.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum AddressingStyleSpec {
    /// In the path.
    Path,
    /// In the host name.
    VirtualHosted,
}

/// Encryption by the storage.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct ServerSideEncryptionSpec {
    /// `aws:kms`, the default, for SSE-KMS, or `AES256` for SSE-S3.
    #[serde(default)]
    pub algorithm: SseAlgorithmSpec,

    /// The id, alias or ARN of the KMS key. The default is the key that AWS manages for S3.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    pub kms_key_id: Option<String>,
}

/// The kind of server-side encryption.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SseAlgorithmSpec {
    /// SSE-KMS.
    #[default]
    #[serde(rename = "aws:kms")]
    Kms,
    /// SSE-S3.
    #[serde(rename = "AES256")]
    Aes256,
}

/// A bucket of Google Cloud Storage.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct GcsSpec {
    /// The name of the bucket, which must exist.
    #[schemars(length(min = 1, max = 222))]
    pub bucket: String,

    /// The URL of the storage, without the bucket. The default is Google's public endpoint.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    pub endpoint: Option<String>,

    /// A Secret of this namespace whose key `key.json` has the key file of a Google service account.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: Option<String>,

    /// Uses Workload Identity Federation for GKE instead of a Secret, with the ServiceAccount in
    /// `serviceAccountName`. On a node pool without that feature, the Pod gets the identity of its
    /// worker.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub workload_identity: bool,

    /// A Secret of this namespace whose key `ca.crt` has the CA of the endpoint or of a proxy. It is
    /// trusted besides the public CAs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub ca_secret_name: Option<String>,
}

/// A container of Azure Blob Storage.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct AzureSpec {
    /// The name of the storage account.
    #[schemars(length(min = 1, max = 64))]
    pub account: String,

    /// The name of the container, which must exist.
    #[schemars(length(min = 1, max = 63))]
    pub container: String,

    /// The URL of the account, without the container. The default is
    /// `https://ACCOUNT.blob.core.windows.net`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    pub endpoint: Option<String>,

    /// A Secret of this namespace with the key `AZURE_STORAGE_KEY` or `AZURE_STORAGE_SAS_TOKEN`.
    /// Without it, set `serviceAccountName` for Microsoft Entra Workload ID. The identity of the
    /// worker is never used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: Option<String>,

    /// A Secret of this namespace whose key `ca.crt` has the CA of the endpoint or of a proxy. It is
    /// trusted besides the public CAs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub ca_secret_name: Option<String>,
}

/// An HTTP proxy.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct ProxySpec {
    /// The URL of the proxy, such as `http://proxy.example:3128`.
    #[schemars(length(min = 1, max = 512))]
    pub url: String,

    /// A Secret of this namespace with the keys `username` and `password`, if the proxy needs a login.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: Option<String>,
}

/// A volume.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct ClaimSpec {
    /// The name of the PersistentVolumeClaim.
    #[schemars(length(min = 1, max = 253))]
    pub claim_name: String,
}

/// The key of encrypted backups.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct EncryptionSpec {
    /// A Secret of this namespace whose entry `key` has at least 32 random characters. New backups
    /// are encrypted with it. Its other entries are former keys, which a restore tries as well.
    /// Keep a copy outside of Kubernetes: nobody can read a backup without its key.
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: String,
}

/// The refusal of a storage with no place or with several.
pub(super) const ONE_PLACE: &str = "storage needs exactly one of s3, gcs, azure and persistentVolumeClaim";
/// The refusal of a bucket of Google Cloud Storage with no identity or with two.
pub(super) const ONE_GCS_IDENTITY: &str = "storage.gcs needs either secretName or workloadIdentity: true";

pub(super) fn desired_storage(spec: &StorageSpec, key: &ClusterKey) -> Result<Storage, &'static str> {
    let place = match (spec.s3.clone(), spec.gcs.clone(), spec.azure.clone(), &spec.persistent_volume_claim) {
        (Some(s3), None, None, None) => Place::S3(desired_bucket(s3)),
        (None, Some(gcs), None, None) if gcs.secret_name.is_some() == gcs.workload_identity => {
            return Err(ONE_GCS_IDENTITY);
        }
        (None, Some(gcs), None, None) => Place::Gcs(GcsBucket {
            name: gcs.bucket,
            endpoint: gcs.endpoint,
            secret: gcs.secret_name,
            ca_secret: gcs.ca_secret_name,
        }),
        (None, None, Some(azure), None) => Place::Azure(AzureContainer {
            account: azure.account,
            name: azure.container,
            endpoint: azure.endpoint,
            secret: azure.secret_name,
            ca_secret: azure.ca_secret_name,
        }),
        (None, None, None, Some(claim)) => Place::Volume(claim.claim_name.clone()),
        _ => return Err(ONE_PLACE),
    };
    Ok(Storage {
        place,
        path: spec.path.clone().unwrap_or_else(|| format!("{}/{}", key.namespace, key.name)),
        key_secret: spec.encryption.as_ref().map(|encryption| encryption.secret_name.clone()),
        proxy: spec.proxy.clone().map(|proxy| Proxy { url: proxy.url, secret: proxy.secret_name }),
    })
}

fn desired_bucket(spec: S3Spec) -> Bucket {
    let server_side_encryption = spec.server_side_encryption.map(|encryption| match encryption.algorithm {
        SseAlgorithmSpec::Kms => ServerSideEncryption::Kms(encryption.kms_key_id),
        SseAlgorithmSpec::Aes256 => ServerSideEncryption::StorageKey,
    });
    Bucket {
        name: spec.bucket,
        region: spec.region,
        endpoint: spec.endpoint,
        secret: spec.secret_name,
        ca_secret: spec.ca_secret_name,
        is_virtual_hosted: spec.addressing_style == Some(AddressingStyleSpec::VirtualHosted),
        server_side_encryption,
    }
}

impl StorageSpec {
    /// Whether the storage needs the Secret of this name.
    pub(super) fn names_secret(&self, secret: &str) -> bool {
        let storage = desired_storage(self, &ClusterKey::default());
        storage.is_ok_and(|storage| storage.secrets().iter().any(|need| need.name == secret))
    }
}
