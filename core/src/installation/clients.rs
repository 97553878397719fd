//! Reads the default for `spec.networking.allowedClients`.

use k8s_openapi::api::networking::v1::NetworkPolicyPeer;
use serde_json::Value;

/// Parses a JSON list of `NetworkPolicy` peers.
///
/// # Errors
/// Fails if the text is not a list of peers. A misspelled field is an error too, because ignoring it
/// would make a selector admit more Pods.
pub fn parse_default_clients(text: &str) -> Result<Vec<NetworkPolicyPeer>, String> {
    let advice =
        || r#"specify a JSON list of NetworkPolicy peers, such as [{"podSelector": {}}], or []"#.to_owned();
    let raw: Value = serde_json::from_str(text).map_err(|_| advice())?;
    let peers: Vec<NetworkPolicyPeer> = serde_json::from_value(raw.clone()).map_err(|_| advice())?;
    let round_trips = serde_json::to_value(&peers).is_ok_and(|reserialized| reserialized == raw);
    if !round_trips || peers.contains(&NetworkPolicyPeer::default()) {
        return Err(format!("a peer is empty or has an unknown field; {}", advice()));
    }
    Ok(peers)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_only_valid_peer_lists() {
        assert_eq!(parse_default_clients("[]"), Ok(Vec::new()));
        let two_peers = r#"[{"podSelector": {}}, {"ipBlock": {"cidr": "10.0.0.0/8"}}]"#;
        assert_eq!(parse_default_clients(two_peers).unwrap().len(), 2);
        for invalid in ["", "none", "{}", "[{}]", r#"[{"podSelector": {"matchLabel": {"a": "b"}}}]"#] {
            assert!(parse_default_clients(invalid).unwrap_err().contains("specify a JSON list"), "{invalid}");
        }
    }
}
