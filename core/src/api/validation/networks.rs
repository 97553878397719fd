//! Validation rules for CIDR blocks and ports that Kubernetes would otherwise reject later, in a
//! Service or `NetworkPolicy`.

use super::rule::{Placed, rule_at};

const EGRESS: &[&str] = &["spec", "networking", "egress"];
const CIDR_ADVICE: &str = "such as 192.0.2.0/24, with a prefix length up to 32, or up to 128 for IPv6";

/// Returns each rule with the schema path that it is placed at.
pub(super) fn all() -> [Placed; 4] {
    [
        rule_at(
            "external-source-range-values",
            &["spec", "networking", "external", "loadBalancerSourceRanges"],
            &format!("self.all(r, {})", is_cidr("r")),
            &format!("networking.external.loadBalancerSourceRanges must be CIDR blocks {CIDR_ADVICE}"),
        ),
        rule_at(
            "client-networks",
            &["spec", "networking", "allowedClients"],
            &have_valid_cidrs("self"),
            &format!("networking.allowedClients: ipBlock.cidr must be a CIDR block {CIDR_ADVICE}"),
        ),
        rule_at(
            "egress-networks",
            EGRESS,
            &in_each_egress_rule(&have_valid_cidrs("r.to")),
            &format!("networking.egress: ipBlock.cidr must be a CIDR block {CIDR_ADVICE}"),
        ),
        rule_at(
            "egress-port-ranges",
            EGRESS,
            &in_each_egress_rule("r.ports.all(p, !has(p.endPort) || p.endPort >= p.port)"),
            "networking.egress: endPort is the end of the range and must not be less than port; swap them",
        ),
    ]
}

/// Returns a CEL check for a CIDR block. It uses a regular expression because Kubernetes 1.29 lacks
/// `isCIDR`.
fn is_cidr(text: &str) -> String {
    let octet = "(25[0-5]|2[0-4][0-9]|[01]?[0-9]?[0-9])";
    let ipv4 = format!("({octet}[.]){{3}}{octet}/(3[0-2]|[12]?[0-9])");
    let ipv6 = "[0-9a-fA-F]{0,4}(:[0-9a-fA-F.]*){2,8}/(12[0-8]|1[01][0-9]|[0-9]?[0-9])";
    format!("{text}.matches('^({ipv4}|{ipv6})$')")
}

fn have_valid_cidrs(peers: &str) -> String {
    format!("{peers}.all(p, !has(p.ipBlock) || (has(p.ipBlock.cidr) && {}))", is_cidr("p.ipBlock.cidr"))
}

/// Returns a CEL check that `condition` holds for every egress rule, which is bound to `r`.
fn in_each_egress_rule(condition: &str) -> String {
    ["members", "transfers"]
        .map(|list| format!("(!has(self.{list}) || self.{list}.all(r, {condition}))"))
        .join(" && ")
}
