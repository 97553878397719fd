//! Reconciliation errors and their metric labels.

use std::error::Error as StdError;

/// Why a reconciliation failed. It is retried from scratch, with exponential backoff.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The API server rejected a request or was unreachable.
    #[error("Kubernetes: {0}")]
    Kube(#[source] Box<kube::Error>),
    /// A Valkey node rejected a command or was unreachable.
    #[error("Valkey: {0}")]
    Valkey(#[source] Box<dyn StdError + Send + Sync>),
    /// The object lacks a field that the API server always sets.
    #[error("the object has no {0}: it was not read from the API server")]
    Incomplete(&'static str),
    /// One of the cluster's Pods cannot be parsed. No members are changed while its state is unknown.
    #[error("Pod {0} cannot be read, so no Pod is created or deleted; the operator's log shows why")]
    Unreadable(String),
    /// This process may not make changes because it does not hold a valid lease.
    #[error("the lease is not valid: changes are suspended")]
    NotLeading,
    /// The code that reconciles this object panicked, which is a bug. Other objects are not
    /// affected.
    #[error("panic in the operator: {0}")]
    Panicked(String),
    /// Any other error, with its own message.
    #[error("{0:#}")]
    Other(#[from] anyhow::Error),
}

/// Result with [`Error`] as its default error.
pub type Result<T, E = Error> = std::result::Result<T, E>;

impl From<kube::Error> for Error {
    fn from(error: kube::Error) -> Self {
        Self::Kube(Box::new(error))
    }
}

impl Error {
    /// Wraps a Valkey connection error.
    pub fn valkey(error: impl Into<Box<dyn StdError + Send + Sync>>) -> Self {
        Self::Valkey(error.into())
    }

    /// Returns the metric label, one of a small fixed set.
    pub fn reason(&self) -> &'static str {
        match self {
            Self::Kube(error) => kube_reason(error),
            Self::Valkey(_) => "valkey",
            Self::Incomplete(_) => "incomplete_object",
            Self::Unreadable(_) => "unreadable_object",
            Self::NotLeading => "not_leading",
            Self::Panicked(_) => "panic",
            Self::Other(_) => "other",
        }
    }
}

fn kube_reason(error: &kube::Error) -> &'static str {
    match error {
        kube::Error::Api(status) => match status.code {
            401 => "api_unauthorized",
            403 => "api_forbidden",
            404 => "api_not_found",
            409 => "api_conflict",
            422 => "api_invalid",
            429 => "api_throttled",
            500.. => "api_server",
            _ => "api_other",
        },
        kube::Error::HyperError(_) | kube::Error::Service(_) | kube::Error::ReadEvents(_) => {
            "api_unreachable"
        }
        _ => "api_client",
    }
}

#[cfg(test)]
mod tests {
    use kube::core::Status;

    use super::*;

    #[test]
    fn maps_errors_to_metric_labels() {
        let api_error =
            |code| Error::from(kube::Error::Api(Box::new(Status::failure("no", "No").with_code(code))));
        assert_eq!(api_error(409).reason(), "api_conflict");
        assert_eq!(api_error(503).reason(), "api_server");
        assert_eq!(api_error(418).reason(), "api_other");
        assert_eq!(Error::from(kube::Error::Service("connect".into())).reason(), "api_unreachable");
        assert_eq!(Error::valkey("closed").reason(), "valkey");
        assert_eq!(Error::from(anyhow::anyhow!("x").context("y")).to_string(), "y: x");
    }
}
