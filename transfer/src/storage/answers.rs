//! Reads the refusals of a storage before the library turns them into text, and notices that it has
//! answered.

use std::sync::Arc;

use async_trait::async_trait;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
    ReqwestConnector,
};
use reqwest::StatusCode;
use reqwest::header::CONTENT_RANGE;
use serde::Deserialize;

use super::failure::{NoAnswer, Refusal};
use super::retry::Contact;

/// The body of an error: XML of S3, Google, Azure and AWS STS, or the JSON of OAuth.
#[derive(Default, Deserialize)]
#[serde(default)]
struct ErrorBody {
    #[serde(rename = "Code", alias = "error")]
    code: String,
    #[serde(rename = "Message", alias = "error_description")]
    message: String,
    #[serde(rename = "Error")]
    inner: Option<Box<ErrorBody>>,
}

impl ErrorBody {
    fn parse(text: &str) -> Self {
        let text = text.trim_start_matches('\u{feff}');
        let mut body: Self =
            serde_json::from_str(text).or_else(|_| quick_xml::de::from_str(text)).unwrap_or_default();
        body.inner.take().map_or(body, |inner| *inner)
    }
}

/// Makes the HTTP clients for one storage.
#[derive(Clone, Debug)]
pub(super) struct Connector {
    /// The URL with which all requests to the storage itself begin.
    pub(super) base_url: String,
    pub(super) contact: Arc<Contact>,
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let client = ReqwestConnector::default().connect(options)?;
        Ok(HttpClient::new(Client { client, storage: self.clone() }))
    }
}

#[derive(Debug)]
struct Client {
    client: HttpClient,
    storage: Connector,
}

#[async_trait]
impl HttpService for Client {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let host = request.uri().authority().map(ToString::to_string).unwrap_or_default();
        let is_of_storage = request.uri().to_string().starts_with(&self.storage.base_url);
        let mut response = match self.client.execute(request).await {
            Ok(response) => response,
            Err(source) => return Err(HttpError::new(source.kind(), NoAnswer { host, source })),
        };
        let status = response.status();
        if status.is_success() {
            if is_of_storage {
                self.storage.contact.establish();
            }
            // `rclone serve s3` sends a range with the status 200 (1.73), which the library would refuse.
            if response.headers().contains_key(CONTENT_RANGE) {
                *response.status_mut() = StatusCode::PARTIAL_CONTENT;
            }
            return Ok(response);
        }
        let region = response.headers().get("x-amz-bucket-region").and_then(|value| value.to_str().ok());
        let region = region.map(str::to_owned);
        let body = response.into_body().bytes().await.unwrap_or_default();
        let ErrorBody { code, message, .. } = ErrorBody::parse(&String::from_utf8_lossy(&body));
        // Any web server can send a 503, but only a storage calls it SlowDown or ServerBusy.
        if is_of_storage && !code.is_empty() {
            self.storage.contact.establish();
        }
        Err(HttpError::new(
            HttpErrorKind::Unknown,
            Refusal { host, is_of_storage, status, code, message, region },
        ))
    }
}
