//! The host and port that a backup, restore or import Pod connects to. Does no I/O.

use std::net::IpAddr;

use http::Uri;
use valkey_cluster_core::model::transfer::{Place, Work};

const HTTP_PORT: u16 = 80;
const HTTPS_PORT: u16 = 443;

/// Where a backup, restore or import Pod connects to. `host` is `None` for a cloud provider's public endpoint.
pub(crate) struct Destination {
    pub(crate) host: Option<String>,
    pub(crate) port: u16,
}

impl Destination {
    /// Returns the import source, or the storage's proxy or endpoint. Returns `None` if the storage is a volume.
    pub(crate) fn of(work: &Work) -> Option<Self> {
        if let Work::Import(server) = work {
            return Self::parse(&server.address);
        }
        let storage = work.storage()?;
        let endpoint = match &storage.place {
            Place::Volume(_) => return None,
            Place::S3(bucket) => &bucket.endpoint,
            Place::Gcs(bucket) => &bucket.endpoint,
            Place::Azure(container) => &container.endpoint,
        };
        match storage.proxy.as_ref().map(|proxy| &proxy.url).or(endpoint.as_ref()) {
            Some(url) => Self::parse(url),
            None => Some(Self { host: None, port: HTTPS_PORT }),
        }
    }

    fn parse(text: &str) -> Option<Self> {
        let uri: Uri = text.parse().ok()?;
        let default_port = if uri.scheme_str() == Some("http") { HTTP_PORT } else { HTTPS_PORT };
        Some(Self { host: Some(uri.host()?.to_owned()), port: uri.port_u16().unwrap_or(default_port) })
    }

    pub(crate) fn ip(&self) -> Option<IpAddr> {
        self.host.as_ref()?.trim_matches(['[', ']']).parse().ok()
    }

    /// Returns the Service that the host may refer to, if it has the form `NAME`, `NAME.NAMESPACE` or
    /// `NAME.NAMESPACE.svc`.
    pub(crate) fn service(&self) -> Option<ServiceName<'_>> {
        if self.ip().is_some() {
            return None;
        }
        match *self.host.as_ref()?.split('.').collect::<Vec<_>>() {
            [name] => Some(ServiceName { name, namespace: None, may_be_public: false }),
            [name, namespace] => Some(ServiceName { name, namespace: Some(namespace), may_be_public: true }),
            [name, namespace, "svc", ..] => {
                Some(ServiceName { name, namespace: Some(namespace), may_be_public: false })
            }
            _ => None,
        }
    }
}

/// The Kubernetes Service that a hostname may refer to.
pub(crate) struct ServiceName<'a> {
    pub(crate) name: &'a str,
    /// `None` means the cluster's own namespace.
    pub(crate) namespace: Option<&'a str>,
    /// Whether the host could also be a public domain, such as `example.com`.
    pub(crate) may_be_public: bool,
}
