use ::certificates::{Ca, CertificateParams, ExtendedKeyUsagePurpose, Issued, date_time_ymd, request};

use super::*;

/// 2026-06-01, within the validity of the certificates that are issued here.
pub(crate) const NOW: Moment = Moment(1_780_272_000_000);

/// A certificate of `openssl x509 -req` without extensions.
const VERSION_1: &str = "-----BEGIN CERTIFICATE-----
MIIBHDCBwwIUWAgVG48zutQ+nU5MjoEcXtERrk8wCgYIKoZIzj0EAwIwETEPMA0G
A1UEAwwGdmFsa2V5MB4XDTI2MTIyNjA1MjIyM1oXDTI3MDEyNTA1MjIyM1owETEP
MA0GA1UEAwwGdmFsa2V5MFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAE4ZqvsA0/
F9j+rNLPCdfvfbBawWWuUHweW3tSOtULpyq/AZpxjuBJnPdZXGSjSTmkGn59SkEF
0SDHyZzk+lFe9zAKBggqhkjOPQQDAgNIADBFAiEA4unHVSG02MlLf8Eo25vgEElC
yE4gF8kYOHsTUUipRzgCIFekVY0rcirXHJAplczRekr4TcZNVBmhpjwUe2WVpHlN
-----END CERTIFICATE-----
";

/// Returns a request for a certificate that is valid in 2026.
fn params(name: &str) -> CertificateParams {
    let mut params = request(name, &[format!("{name}.ns.svc"), format!("*.{name}.ns.svc")]).unwrap();
    (params.not_before, params.not_after) = (date_time_ymd(2026, 1, 1), date_time_ymd(2027, 1, 1));
    params
}

pub(crate) fn issue(ca: &Ca, name: &str) -> Issued {
    ca.issue(&params(name)).unwrap()
}

/// Returns a Secret as cert-manager writes it.
pub(crate) fn secret(ca: &str, certificate: &str, key: &str) -> Secret {
    let data = [(CA, ca), (CERTIFICATE, certificate), (KEY, key)];
    let mut secret = Secret::default();
    secret.metadata.name = Some("certs".to_owned());
    let bytes = |(k, text): (&str, &str)| (k.to_owned(), ByteString(text.as_bytes().to_vec()));
    secret.data = Some(data.into_iter().filter(|(_, text)| !text.is_empty()).map(bytes).collect());
    secret
}

#[test]
fn what_cert_manager_writes_is_taken() {
    let ca = Ca::new("ca").unwrap();
    let issued = issue(&ca, "valkey-c");
    let (stock, trust) =
        read_wanted_certificates(&secret(&ca.pem, &issued.pem, &issued.key), None, NOW).unwrap();
    let leaf = stock.leaves.get(&trust.leaf).unwrap();
    assert_eq!(leaf.names, ["valkey-c.ns.svc", "*.valkey-c.ns.svc"]);
    assert_eq!(trust.authorities.len(), 1);
    // 2027-01-01, before the CA expires.
    assert_eq!(stock.earliest_expiry(&trust), Some(Moment(1_798_761_600_000)));
    assert!(!format!("{stock:?}").contains("PRIVATE"), "the key is never printed");
}

#[test]
fn a_chain_may_lie_in_either_file() {
    let root = Ca::new("root").unwrap();
    let between = root.below("between").unwrap();
    let issued = issue(&between, "valkey-c");
    let whole = format!("{}{}", issued.pem, between.pem);
    read_wanted_certificates(&secret(&root.pem, &whole, &issued.key), None, NOW).unwrap();
    read_wanted_certificates(
        &secret(&format!("{}{}", between.pem, root.pem), &issued.pem, &issued.key),
        None,
        NOW,
    )
    .unwrap();
    let why =
        read_wanted_certificates(&secret(&between.pem, &issued.pem, &issued.key), None, NOW).unwrap_err();
    assert!(why.contains("add the root"), "{why}");
    let why = read_wanted_certificates(&secret(&root.pem, &issued.pem, &issued.key), None, NOW).unwrap_err();
    assert!(why.contains("was not signed by a CA in ca.crt"), "{why}");
}

#[test]
fn unusable_certificates_are_refused_with_a_remedy() {
    let (ca, other) = (Ca::new("ca").unwrap(), Ca::new("other").unwrap());
    let good = issue(&ca, "valkey-c");
    let with = |change: fn(&mut CertificateParams)| {
        let mut params = params("valkey-c");
        change(&mut params);
        ca.issue(&params).unwrap()
    };
    let expired = with(|p| p.not_after = date_time_ymd(2026, 2, 1));
    let early = with(|p| p.not_before = date_time_ymd(2026, 12, 1));
    let server = with(|p| p.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth]);
    let client = with(|p| p.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth]);
    let old = Ca::until("old", 2026).unwrap();
    let of_old = issue(&old, "valkey-c");
    let cut: String = good.pem.chars().take(200).collect();
    let sealed = good
        .key
        .replace("BEGIN PRIVATE", "BEGIN ENCRYPTED PRIVATE")
        .replace("END PRIVATE", "END ENCRYPTED PRIVATE");
    for (ca_crt, crt, key, part) in [
        ("", good.pem.as_str(), good.key.as_str(), "it has no ca.crt; add the CA"),
        (&ca.pem, "", &good.key, "it has no tls.crt"),
        (&ca.pem, &good.pem, "", "it has no tls.key"),
        (&ca.pem, &cut, &good.key, "tls.crt or tls.key: it is truncated"),
        (&ca.pem, "garbage", &good.key, "not a PEM certificate"),
        (&ca.pem, &good.pem, "garbage", "not a PEM private key"),
        (&ca.pem, &good.pem, &sealed, "without a passphrase"),
        (&ca.pem, &good.pem, &expired.key, "tls.key does not match tls.crt"),
        (&ca.pem, &expired.pem, &expired.key, "expired on 2026-02-01T00:00:00Z: renew it"),
        (&ca.pem, &early.pem, &early.key, "is not valid until 2026-12-01T00:00:00Z"),
        (&other.pem, &good.pem, &good.key, "was not signed by a CA in ca.crt"),
        (&ca.pem, &server.pem, &server.key, "is not valid for a client (client auth)"),
        (&ca.pem, &client.pem, &client.key, "is not valid for a server (server auth)"),
        (
            &ca.pem,
            &ca.pem,
            &good.key,
            "is a CA certificate (CA:TRUE), not a server certificate; to issue a usable one from the CA in ca.crt",
        ),
        (
            &ca.pem,
            VERSION_1,
            &good.key,
            "version 1 certificate without extensions; to issue a usable one from the CA in ca.crt",
        ),
        (&old.pem, &of_old.pem, &of_old.key, "no self-signed CA that is still valid"),
    ] {
        let why = read_wanted_certificates(&secret(ca_crt, crt, key), None, NOW).unwrap_err();
        assert!(why.starts_with("the Secret certs cannot be used for TLS: ") && why.contains(part), "{why}");
    }
}

#[test]
fn names_that_clients_connect_to_have_to_be_covered() {
    let ca = Ca::new("ca").unwrap();
    let issued = issue(&ca, "valkey-c");
    let read =
        |domain| read_wanted_certificates(&secret(&ca.pem, &issued.pem, &issued.key), Some(domain), NOW);
    assert!(read("valkey-c.ns.svc").is_ok() && read("VALKEY-c.ns.svc").is_ok());
    let why = read("internal-c-nodes.ns.svc.cluster.local").unwrap_err();
    assert!(why.contains("is missing the DNS name *.internal-c-nodes.ns.svc.cluster.local"), "{why}");
}

#[test]
fn further_authorities_are_for_clients() {
    let (own, more) = (Ca::new("own").unwrap(), Ca::new("more").unwrap());
    let issued = issue(&own, "valkey-c");
    let held = || read_wanted_certificates(&secret(&own.pem, &issued.pem, &issued.key), None, NOW).unwrap();
    let source = AuthoritySource { name: "spire".into(), is_config_map: true, key: "bundle.spiffe".into() };
    let base64: String = more.pem.lines().filter(|line| !line.starts_with("---")).collect();
    let bundle = serde_json::json!({"keys": [{"use": "jwt-svid"}, {"use": "x509-svid", "x5c": [base64]}]});
    for text in [more.pem.clone(), bundle.to_string()] {
        let (mut store, mut trust) = held();
        let added = add_client_authorities((&mut store, &mut trust), &source, &text).unwrap();
        assert_eq!((added.len(), trust.authorities.len()), (1, 2), "{text}");
        let again = add_client_authorities((&mut store, &mut trust), &source, &own.pem).unwrap();
        assert!(again.is_empty(), "it is that of the nodes");
    }
    for text in ["", "{}", "{"] {
        let (mut store, mut trust) = held();
        let why = add_client_authorities((&mut store, &mut trust), &source, text).unwrap_err();
        assert!(why.starts_with("bundle.spiffe in the ConfigMap spire cannot be used"), "{why}");
    }
}
