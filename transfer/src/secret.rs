//! A Secret that the Pod has mounted.

use std::collections::BTreeMap;

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use valkey_cluster_core::model::transfer::secret_keys::CA;

use crate::error::{Error, Result};

/// A Secret's entries. A missing Secret has no entries.
pub(crate) struct Secret<'a> {
    pub(crate) name: &'a str,
    pub(crate) entries: BTreeMap<String, Vec<u8>>,
}

impl Secret<'_> {
    /// Whether the entry exists and is not blank.
    pub(crate) fn has(&self, key: &str) -> bool {
        self.bytes(key).is_ok()
    }

    pub(crate) fn bytes(&self, key: &str) -> Result<&[u8]> {
        let entry = self.entries.get(key).filter(|bytes| !bytes.trim_ascii().is_empty());
        entry.map(Vec::as_slice).ok_or_else(|| Error::Refused(self.describe_missing(key)))
    }

    /// Returns the error message for a missing or empty Secret, listing the required keys.
    pub(crate) fn describe_absence(&self, keys: &str) -> String {
        format!("the Secret {} does not exist or is empty; create it with {keys}", self.name)
    }

    fn describe_missing(&self, key: &str) -> String {
        let name = self.name;
        if self.entries.is_empty() {
            return self.describe_absence(&format!("the key {key}"));
        }
        if self.entries.contains_key(key) {
            return format!("the key {key} in the Secret {name} is empty; set it");
        }
        let present: Vec<&str> = self.entries.keys().map(String::as_str).collect();
        format!("the Secret {name} has no key {key}, only {}; add it", present.join(", "))
    }

    /// Returns an entry without the newline that editors and `echo` add.
    pub(crate) fn text(&self, key: &str) -> Result<String> {
        Ok(String::from_utf8_lossy(self.bytes(key)?).trim_end_matches(['\r', '\n']).to_owned())
    }

    /// Returns an entry after checking that it is valid in an HTTP header.
    pub(crate) fn header_value(&self, key: &str) -> Result<String> {
        let text = self.text(key)?;
        if text.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Ok(text);
        }
        Err(Error::Refused(format!(
            "{key} in the Secret {} contains whitespace or invalid characters; correct it",
            self.name
        )))
    }

    /// Returns all entries that are not empty.
    pub(crate) fn values(&self) -> Vec<String> {
        self.entries.keys().filter_map(|key| self.text(key).ok()).collect()
    }

    pub(crate) fn ca_certificates(&self) -> Result<Vec<CertificateDer<'static>>> {
        let certificates: Vec<_> = CertificateDer::pem_slice_iter(self.bytes(CA)?).flatten().collect();
        if certificates.is_empty() {
            return Err(Error::Refused(format!(
                "{CA} in the Secret {} contains no PEM certificate; correct it",
                self.name
            )));
        }
        Ok(certificates)
    }
}
