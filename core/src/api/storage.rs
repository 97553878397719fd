//! The `storage` field of `spec.backup` and `spec.restore`: a bucket or volume, and how to access it.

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
    /// Amazon S3 or S3-compatible storage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub s3: Option<S3Spec>,

    /// Google Cloud Storage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gcs: Option<GcsSpec>,

    /// Azure Blob Storage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub azure: Option<AzureSpec>,

    /// A volume, mounted only by backup, journal and restore Pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub persistent_volume_claim: Option<ClaimSpec>,

    /// Path in the bucket or volume, such as `prod/demo`: letters, digits and `-_./`, with no slash
    /// at either end. Defaults to `NAMESPACE/NAME` for backups and the root for RDB files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 256))]
    pub path: Option<String>,

    /// Client-side encryption. If unset, data is only compressed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption: Option<EncryptionSpec>,

    /// HTTP proxy for the storage and its token service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proxy: Option<ProxySpec>,
}

/// An S3-compatible bucket.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct S3Spec {
    /// Name of an existing bucket.
    #[schemars(length(min = 1, max = 253))]
    pub bucket: String,

    /// Bucket region. Defaults to `us-east-1`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64))]
    pub region: Option<String>,

    /// `https://` or `http://` URL, without bucket or credentials. Defaults to Amazon S3.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    pub endpoint: Option<String>,

    /// Secret with `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY` and optionally `AWS_SESSION_TOKEN`.
    /// Required unless `serviceAccountName` is set. The worker's identity is never used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: Option<String>,

    /// Secret with an additional CA (`ca.crt`) for the endpoint or proxy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub ca_secret_name: Option<String>,

    /// How requests address the bucket. The CRD takes its description from the enum.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub addressing_style: Option<AddressingStyleSpec>,

    /// Requests encryption on each upload. Not needed for a bucket's default encryption.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server_side_encryption: Option<ServerSideEncryptionSpec>,
}

/// Whether the bucket goes in the URL path (default) or the hostname, as Alibaba OSS and Tencent
/// COS require.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum AddressingStyleSpec {
    /// In the path.
    Path,
    /// In the host name.
    VirtualHosted,
}

/// Server-side encryption.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct ServerSideEncryptionSpec {
    /// SSE-KMS (default) or SSE-S3.
    #[serde(default)]
    pub algorithm: SseAlgorithmSpec,

    /// Key ID, alias or ARN, for `aws:kms` only. Defaults to the AWS-managed key.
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

/// A Google Cloud Storage bucket.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct GcsSpec {
    /// Name of an existing bucket.
    #[schemars(length(min = 1, max = 222))]
    pub bucket: String,

    /// URL without the bucket. Defaults to Google's public endpoint.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    pub endpoint: Option<String>,

    /// Secret with a service account key in `key.json`. Set either this or `workloadIdentity`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: Option<String>,

    /// Uses GKE Workload Identity Federation with `serviceAccountName`. On node pools without it,
    /// the Pod gets the worker's identity.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub workload_identity: bool,

    /// Secret with an additional CA (`ca.crt`) for the endpoint or proxy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub ca_secret_name: Option<String>,
}

/// An Azure Blob Storage container.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct AzureSpec {
    /// Storage account name: 3 to 24 lower-case letters and digits.
    #[schemars(length(min = 1, max = 64))]
    pub account: String,

    /// Name of an existing container.
    #[schemars(length(min = 1, max = 63))]
    pub container: String,

    /// Account URL. Defaults to `https://ACCOUNT.blob.core.windows.net`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    pub endpoint: Option<String>,

    /// Secret with `AZURE_STORAGE_KEY` or `AZURE_STORAGE_SAS_TOKEN`. Required unless
    /// `serviceAccountName` is set for Microsoft Entra Workload ID. The worker's identity is never
    /// used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: Option<String>,

    /// Secret with an additional CA (`ca.crt`) for the endpoint or proxy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub ca_secret_name: Option<String>,
}

/// An HTTP proxy.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct ProxySpec {
    /// URL without credentials, such as `http://proxy.example:3128`.
    #[schemars(length(min = 1, max = 512))]
    pub url: String,

    /// Secret with the proxy's `username` and `password`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: Option<String>,
}

/// A volume.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct ClaimSpec {
    /// Name of the claim.
    #[schemars(length(min = 1, max = 253))]
    pub claim_name: String,
}

/// Backup encryption key.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct EncryptionSpec {
    /// Secret whose `key` entry (at least 32 random characters) encrypts new backups. Restores also
    /// try its other entries. Store the key outside Kubernetes too: backups are unreadable without
    /// it.
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: String,
}

/// Error for a `storage` field that does not set exactly one backend.
pub(super) const ONE_BACKEND: &str =
    "storage requires exactly one of s3, gcs, azure and persistentVolumeClaim";
/// Error for a GCS bucket that does not have exactly one authentication method.
pub(super) const ONE_GCS_IDENTITY: &str = "storage.gcs requires either secretName or workloadIdentity: true";

/// Converts a `storage` field. The path defaults to the cluster's `NAMESPACE/NAME`.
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
        _ => return Err(ONE_BACKEND),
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
    /// Whether the storage references the named Secret.
    pub(super) fn names_secret(&self, secret: &str) -> bool {
        let storage = desired_storage(self, &ClusterKey::default());
        storage.is_ok_and(|storage| storage.secrets().iter().any(|required| required.name == secret))
    }
}
