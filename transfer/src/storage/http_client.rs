//! Builds the HTTP client for a storage service and its token service.

use std::sync::Arc;
use std::time::Duration;

use object_store::client::{HttpClient, HttpConnector as _, ReqwestConnector};
use object_store::{ClientConfigKey, ClientOptions};
use reqwest::{NoProxy, Proxy};
use rustls::ClientConfig;

/// Request timeout. If an upload hangs, the backup stops reading its snapshot, and the node disconnects it after 20
/// s. This timeout is longer, so a temporary storage hang ends in a retried snapshot rather than in a storage
/// error.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_mins(2);
/// The default of `object_store`.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// All that is needed to open new connections.
#[derive(Clone, Debug)]
pub(super) struct ClientSettings {
    pub(super) options: ClientOptions,
    /// The TLS settings for a storage with `caSecretName`, which `options` cannot express.
    pub(super) tls: Option<Arc<ClientConfig>>,
}

impl ClientSettings {
    pub(super) fn connect(&self) -> object_store::Result<HttpClient> {
        let Some(tls) = &self.tls else { return ReqwestConnector::default().connect(&self.options) };
        let client = self
            .client_with(tls)
            .map_err(|error| object_store::Error::Generic { store: "HTTP client", source: error.into() })?;
        Ok(HttpClient::new(client))
    }

    fn client_with(&self, tls: &ClientConfig) -> reqwest::Result<reqwest::Client> {
        let option = |key| self.options.get_config_value(&key);
        let mut builder = reqwest::Client::builder()
            .tls_backend_preconfigured(tls.clone())
            .user_agent(concat!("valkey-cluster-operator/", env!("CARGO_PKG_VERSION")))
            .timeout(REQUEST_TIMEOUT)
            .connect_timeout(CONNECT_TIMEOUT)
            .http1_only()
            .https_only(option(ClientConfigKey::AllowHttp).as_deref() != Some("true"));
        if let Some(url) = option(ClientConfigKey::ProxyUrl) {
            let excluded =
                option(ClientConfigKey::ProxyExcludes).and_then(|hosts| NoProxy::from_string(&hosts));
            builder = builder.proxy(Proxy::all(url)?.no_proxy(excluded));
        }
        builder.build()
    }
}
