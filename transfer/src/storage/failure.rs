//! Why a request to a storage has failed: whether that may pass, and one sentence for users.

use std::error::Error as StdError;
use std::io;

use object_store::client::HttpError;
use reqwest::StatusCode;

use crate::error::{Error, without_number};

/// How many characters of a storage's own explanation a sentence has.
const QUOTED: usize = 160;

const API_ADVICE: &str = "check that the endpoint uses the scheme and port of the API, not of a web console";

/// A response that is no success.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{status}")]
pub(super) struct Refusal {
    /// Who has sent it.
    pub(super) host: String,
    /// Whether that is the storage, and not a token service.
    pub(super) is_of_storage: bool,
    pub(super) status: StatusCode,
    /// The name of the error, such as `NoSuchBucket`; empty if the body has none.
    pub(super) code: String,
    /// The explanation in the body; empty if it has none.
    pub(super) message: String,
    /// The region of the bucket, if Amazon S3 names it.
    pub(super) region: Option<String>,
}

/// A request without a response.
#[derive(Debug, thiserror::Error)]
#[error("{host} is not responding")]
pub(super) struct NoAnswer {
    pub(super) host: String,
    pub(super) source: HttpError,
}

/// A request that has failed.
#[derive(Debug)]
pub(super) enum Failure {
    /// The storage or its token service has answered with an error.
    Refused(Box<Refusal>),
    /// No complete response has arrived from this host.
    NoAnswer { host: String, cause: String, is_of_tls: bool },
    /// This host has answered a TLS handshake with something else.
    NoTls { host: String },
    /// A successful response is not the XML of a storage, but a web page, for example.
    OtherApi,
    /// The file does not exist.
    Missing,
    /// The operating system has refused.
    OnVolume { kind: io::ErrorKind, cause: String },
    /// The library has refused a setting or a response.
    Other(String),
}

fn causes<'a>(error: &'a (dyn StdError + 'static)) -> impl Iterator<Item = &'a (dyn StdError + 'static)> {
    std::iter::successors(Some(error), |error| (*error).source())
}

fn find_cause<T: StdError + 'static>(error: &object_store::Error) -> Option<&T> {
    causes(error).find_map(|cause| cause.downcast_ref())
}

impl Failure {
    pub(super) fn of(error: &object_store::Error) -> Self {
        if let Some(refusal) = find_cause::<Refusal>(error) {
            return Self::Refused(Box::new(refusal.clone()));
        }
        if matches!(error, object_store::Error::NotFound { .. }) {
            return Self::Missing;
        }
        let (io_error, cause) = (find_cause::<io::Error>(error), causes(error).last());
        let cause = cause.map(without_number).unwrap_or_default();
        if find_cause::<HttpError>(error).is_some() {
            let host =
                find_cause::<NoAnswer>(error).map_or("the storage", |request| &request.host).to_owned();
            return match io_error.and_then(tls_error) {
                Some(rustls::Error::InvalidMessage(rustls::InvalidMessage::InvalidContentType)) => {
                    Self::NoTls { host }
                }
                of_tls => Self::NoAnswer { host, cause, is_of_tls: of_tls.is_some() },
            };
        }
        if find_cause::<quick_xml::DeError>(error).is_some() {
            return Self::OtherApi;
        }
        io_error.map_or(Self::Other(cause), Self::on_volume)
    }

    pub(super) fn on_volume(error: &io::Error) -> Self {
        Self::OnVolume { kind: error.kind(), cause: without_number(error) }
    }

    /// Returns the failure of a request to which nothing has happened at all.
    pub(super) fn silence() -> Self {
        Self::NoAnswer { host: "the storage".to_owned(), cause: "no response".to_owned(), is_of_tls: false }
    }

    /// Whether the same request may succeed later. A failure of TLS at the first contact is a wrong CA.
    pub(super) fn may_pass(&self, has_answered: bool) -> bool {
        match self {
            Self::Refused(refusal) => {
                matches!(refusal.status.as_u16(), 408 | 429 | 500 | 502..=599)
                    || matches!(
                        refusal.code.as_str(),
                        "RequestTimeout" | "OperationAborted" | "IncompleteBody"
                    )
            }
            Self::NoAnswer { is_of_tls, .. } => has_answered || !is_of_tls,
            Self::NoTls { .. } => has_answered,
            Self::Missing | Self::OnVolume { .. } | Self::OtherApi | Self::Other(_) => false,
        }
    }

    /// Whether only the file is missing, and not its bucket.
    pub(super) fn is_missing_file(&self) -> bool {
        match self {
            Self::Refused(refusal) => {
                refusal.is_of_storage && refusal.status == 404 && !is_without_bucket(refusal)
            }
            other => matches!(other, Self::Missing),
        }
    }

    /// Whether this is surely the word of the storage itself, and not of a gateway before it.
    pub(super) fn is_of_storage(&self) -> bool {
        match self {
            Self::Refused(refusal) => refusal.is_of_storage && !refusal.code.is_empty(),
            Self::Missing | Self::OnVolume { .. } => true,
            Self::NoAnswer { .. } | Self::NoTls { .. } | Self::OtherApi | Self::Other(_) => false,
        }
    }

    /// Whether the storage may have refused the request for a header that it does not know.
    pub(super) fn may_reject_header(&self) -> bool {
        let Self::Refused(refusal) = self else { return false };
        matches!(refusal.status.as_u16(), 400 | 501) || refusal.code == "SignatureDoesNotMatch"
    }

    /// Returns some words for the log, without text from the storage.
    pub(super) fn summary(&self) -> String {
        match self {
            Self::Refused(refusal) => refusal.status.to_string(),
            Self::NoAnswer { cause, .. } | Self::OnVolume { cause, .. } | Self::Other(cause) => cause.clone(),
            Self::NoTls { .. } => "no TLS".to_owned(),
            Self::OtherApi => "not a storage API response".to_owned(),
            Self::Missing => "not found".to_owned(),
        }
    }

    /// Returns the sentence about the attempt to `verb` `what`, without any of these secrets.
    pub(super) fn into_error(self, verb: &str, what: &str, secrets: &[String]) -> Error {
        let quoted = |text: &str| {
            let text = secrets.iter().fold(text.to_owned(), |text, secret| text.replace(secret, "…"));
            text.lines()
                .next()
                .unwrap_or_default()
                .trim()
                .trim_end_matches('.')
                .chars()
                .take(QUOTED)
                .collect::<String>()
        };
        let sentence = match &self {
            Self::Refused(refusal) => {
                let words = [refusal.status.to_string(), quoted(&refusal.code), quoted(&refusal.message)];
                let words: Vec<String> = words.into_iter().filter(|words| !words.is_empty()).collect();
                let subject = if refusal.is_of_storage {
                    format!("to {verb} {what}")
                } else {
                    "for a token".to_owned()
                };
                format!(
                    "{} rejected the request {subject} ({}); {}",
                    refusal.host,
                    words.join(", "),
                    advice_for(refusal, verb)
                )
            }
            Self::NoAnswer { host, cause, is_of_tls: true } => format!(
                "the TLS connection to {host} failed ({}); check the endpoint and the CA in caSecretName",
                quoted(cause)
            ),
            Self::NoAnswer { host, cause, .. } => format!(
                "{host} cannot be reached to {verb} {what} ({}); check the endpoint, the proxy, and that the \
                 Pod is allowed to connect to them",
                quoted(cause)
            ),
            Self::NoTls { host } => format!(
                "{host} did not respond with TLS; specify its TLS port in the endpoint, or use http://"
            ),
            Self::OtherApi => {
                format!(
                    "the Pod cannot {verb} {what} because the response is not from a storage API; \
                     {API_ADVICE}"
                )
            }
            Self::OnVolume { kind, cause } => {
                format!("the Pod cannot {verb} {what} on the volume ({cause}); {}", advice_for_volume(*kind))
            }
            Self::Missing => format!("the Pod cannot {verb} {what} because its directory does not exist"),
            Self::Other(cause) => {
                format!("the Pod cannot {verb} {what} ({}); check the endpoint and the Secret", quoted(cause))
            }
        };
        let is_of_gateway = self.is_missing_file() && !self.is_of_storage();
        if self.may_pass(false) || is_of_gateway {
            Error::Unreachable(sentence)
        } else {
            Error::Refused(sentence)
        }
    }
}

/// Returns the error of `rustls`, which is wrapped in one or two of `std::io`.
fn tls_error(error: &io::Error) -> Option<&rustls::Error> {
    let inner = error.get_ref()?;
    inner.downcast_ref().or_else(|| tls_error(inner.downcast_ref()?))
}

fn is_without_bucket(refusal: &Refusal) -> bool {
    matches!(refusal.code.as_str(), "NoSuchBucket" | "ContainerNotFound")
}

fn advice_for(refusal: &Refusal, verb: &str) -> String {
    let advice = match (refusal.status.as_u16(), refusal.code.as_str(), &refusal.region) {
        (407, ..) => "check the credentials in storage.proxy.secretName",
        _ if !refusal.is_of_storage => "check the ServiceAccount and the identity that it is bound to",
        _ if is_without_bucket(refusal) => "create the bucket or container, or correct its name",
        (301 | 400, _, Some(region)) => return format!("set storage.s3.region to {region}"),
        (301, ..) | (_, "AuthorizationHeaderMalformed", _) => "check storage.s3.region",
        (_, "RequestTimeTooSkewed", _) => "correct the clock on the worker or the storage",
        (_, "SecondLevelDomainForbidden" | "PathStyleDomainForbidden", _) => {
            "set storage.s3.addressingStyle to VirtualHosted"
        }
        (401, ..)
        | (_, "SignatureDoesNotMatch" | "InvalidAccessKeyId" | "ExpiredToken" | "AuthenticationFailed", _) => {
            "check the credentials in the Secret"
        }
        (403, ..) if verb == "write" => {
            "allow the credentials to write objects, and check whether a policy requires server-side \
             encryption"
        }
        (403, ..) => return format!("allow the credentials to {verb} objects"),
        (408 | 429 | 500.., ..) => "check the storage service's health and limits",
        (_, "", _) => API_ADVICE,
        _ => "check the endpoint and the bucket settings",
    };
    advice.to_owned()
}

fn advice_for_volume(kind: io::ErrorKind) -> &'static str {
    match kind {
        io::ErrorKind::PermissionDenied => {
            "make it writable by the Pod's user (999 by default), since NFS and most ReadWriteMany volumes \
             ignore fsGroup"
        }
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
            "expand it, or delete backup directories that you no longer need"
        }
        _ => "check the volume",
    }
}
