//! Tests what the status says about external access.

use testkit::plan_world;
use testkit::report::report;
use valkey_cluster_core::api::{OperationKind, State, ValkeyClusterStatus};
use valkey_cluster_core::model::{FailureBackoff, Snapshot};
use valkey_cluster_core::plan::plan;
use valkey_cluster_core::plan::record::recorded_state;
use valkey_cluster_core::resources::addresses::ServiceSummary;
use valkey_cluster_core::resources::effective_spec::{LiveCluster, effective_spec};
use valkey_cluster_core::resources::objects::is_default_user_open;

const TLS: &str = "tls given=a/l wanted=a/l";
const NODE_PORTS: &str = "external closed NodePort served used";

fn world(lines: &[&str]) -> Snapshot {
    plan_world::parse_world(&[&["cluster 2x1 healthy", "names used"], lines].concat()).unwrap()
}

fn status(lines: &[&str], previous: Option<&ValkeyClusterStatus>) -> ValkeyClusterStatus {
    let s = world(lines);
    report(&s, &plan(&s, &FailureBackoff::default()), &[], previous).status
}

#[test]
fn reports_endpoint_for_each_mode() {
    for (line, endpoint) in [
        ("external closed SNI=443 used", "valkey-c.example.com:443"),
        (NODE_PORTS, "valkey-c.example.com:31000"),
        ("external closed LoadBalancer served used", "valkey-c.example.com:6379"),
    ] {
        let status = status(&[TLS, line], None);
        assert_eq!((status.state, status.endpoints), (Some(State::Ready), vec![endpoint.to_owned()]));
    }
}

#[test]
fn endpoint_appears_when_ready_until_disabled() {
    let switching = status(
        &[NODE_PORTS, "peer 0-0 1-1 named=valkey-c-1-1.internal-c-nodes.default.svc.cluster.local"],
        None,
    );
    assert_eq!((switching.state, switching.endpoints.len()), (Some(State::Reconciling), 0));
    assert_eq!(switching.operation.unwrap().kind, OperationKind::SwitchingEndpoints);
    let enabled = status(&[NODE_PORTS], None);
    assert_eq!(status(&[NODE_PORTS, "service 0-1 absent"], Some(&enabled)).endpoints, enabled.endpoints);
    assert_eq!(status(&[NODE_PORTS, "external off observed"], Some(&enabled)).endpoints, [""; 0]);
}

#[test]
fn rejected_external_access_keeps_cluster_ready() {
    for (lines, reason) in [
        ([TLS, "external SNI"], "ExternalRefused"),
        (["tls given=a/l wanted=a/l inside-only", "external closed SNI"], "CertificateRefused"),
    ] {
        let status = status(&lines, None);
        assert_eq!((status.state, status.reason.as_str()), (Some(State::Ready), reason));
        assert_eq!(status.endpoints, [""; 0]);
    }
}

#[test]
fn exposed_cluster_restarts_with_default_user_locked() {
    let mut s = world(&[TLS, "external closed SNI used opened"]);
    s.valkey.nodes.clear();
    let starts_open = |s: &Snapshot| {
        let live = LiveCluster {
            pods: &s.kubernetes.pods,
            valkey: &s.valkey,
            recorded: &s.recorded,
            services: ServiceSummary::default(),
            config_file: None,
            system_secret: None,
            network_policy: None,
            has_usable_certificate: true,
        };
        is_default_user_open(&effective_spec(s.desired.spec.clone(), &live))
    };
    assert!(starts_open(&s), "the default user should stay open if the cluster was never exposed");
    s.recorded = recorded_state(&status(&[TLS, "external closed SNI used"], None));
    assert!(!starts_open(&s));
}
