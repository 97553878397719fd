//! Certificate authorities for tests. They issue certificates as cert-manager does for a cluster.
//!
//! Certificates effectively never expire unless a test sets an expiry date, so tests do not depend on
//! the current date.

pub use rcgen::{BasicConstraints, CertificateParams, ExtendedKeyUsagePurpose, IsCa, date_time_ymd};
use rcgen::{DnType, Error, Issuer, KeyPair, KeyUsagePurpose};

/// A certificate authority.
pub struct Ca {
    issuer: Issuer<'static, KeyPair>,
    /// The CA certificate in PEM format.
    pub pem: String,
}

/// An issued certificate.
pub struct Issued {
    /// The certificate in PEM format.
    pub pem: String,
    /// The private key in PEM format.
    pub key: String,
}

/// Returns a certificate request for the given DNS names, valid for both server and client
/// authentication.
///
/// # Errors
/// If a name is not a DNS name.
pub fn request(common_name: &str, dns: &[String]) -> Result<CertificateParams, Error> {
    let mut params = CertificateParams::new(dns)?;
    params.distinguished_name.push(DnType::CommonName, common_name);
    params.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    // Python 3.13 and later reject certificates without this extension.
    params.use_authority_key_identifier_extension = true;
    Ok(params)
}

/// Signs the requested certificate with a new key of its own.
///
/// # Errors
/// If a key cannot be generated.
pub fn self_signed(request: &CertificateParams) -> Result<Issued, Error> {
    let key = KeyPair::generate()?;
    Ok(Issued { pem: request.self_signed(&key)?.pem(), key: key.serialize_pem() })
}

impl Ca {
    /// Creates a root CA.
    ///
    /// # Errors
    /// If a key cannot be generated.
    pub fn new(name: &str) -> Result<Self, Error> {
        Self::root(Self::params(name))
    }

    /// Creates a root CA that expires on 1 January of `year`.
    ///
    /// # Errors
    /// If a key cannot be generated.
    pub fn expiring_in_year(name: &str, year: i32) -> Result<Self, Error> {
        let mut params = Self::params(name);
        params.not_after = date_time_ymd(year, 1, 1);
        Self::root(params)
    }

    /// Creates an intermediate CA signed by this CA.
    ///
    /// # Errors
    /// If a key cannot be generated.
    pub fn intermediate_ca(&self, name: &str) -> Result<Self, Error> {
        let (params, key) = (Self::params(name), KeyPair::generate()?);
        let pem = params.signed_by(&key, &self.issuer)?.pem();
        Ok(Self { issuer: Issuer::new(params, key), pem })
    }

    /// Issues the requested certificate for a new key.
    ///
    /// # Errors
    /// If a key cannot be generated.
    pub fn issue(&self, request: &CertificateParams) -> Result<Issued, Error> {
        let key = KeyPair::generate()?;
        Ok(Issued { pem: request.signed_by(&key, &self.issuer)?.pem(), key: key.serialize_pem() })
    }

    fn root(params: CertificateParams) -> Result<Self, Error> {
        let key = KeyPair::generate()?;
        let pem = params.self_signed(&key)?.pem();
        Ok(Self { issuer: Issuer::new(params, key), pem })
    }

    fn params(name: &str) -> CertificateParams {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        params
    }
}
