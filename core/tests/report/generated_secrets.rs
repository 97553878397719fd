//! Tests the lifecycle of a generated Secret over several reconciliation passes.

use k8s_openapi::api::core::v1::Secret;
use valkey_cluster_core::model::acl::{Passwords, User, password_digests};
use valkey_cluster_core::model::generated_secret::GeneratedSecret;
use valkey_cluster_core::model::{ApiStep, Observed, Step};
use valkey_cluster_core::resources::generated_secret::{Binding, valid_passwords};
use valkey_cluster_core::resources::system_users::password_digest;

use super::passes::SimulatedCluster;

const USER: &str = "app@shop";

/// A cluster and the generated Secret of its user `USER`, if that exists.
struct Namespace {
    cluster: SimulatedCluster,
    secret: Option<Secret>,
}

impl Namespace {
    fn with_secret(secret: Option<Secret>) -> Self {
        let mut cluster = SimulatedCluster::new(&["cluster 2x1 healthy"]);
        let passwords = Passwords::Generated { secret: "valkey-c-app".to_owned() };
        let user = User { enabled: true, passwords, rules: Vec::new(), databases: None };
        cluster.snapshot.desired.users.insert(USER.to_owned(), user);
        let mut this = Self { cluster, secret };
        this.settle("first");
        this
    }

    /// Reconciles until stable, using `password` whenever a new password is generated.
    fn settle(&mut self, password: &str) {
        let desired = self.cluster.snapshot.desired.clone();
        let binding = Binding { desired: &desired, user: USER, ca: None };
        for _ in 0..6 {
            let (live, observed) = (self.secret.as_ref(), &mut self.cluster.snapshot.secrets);
            observed.generated.insert(
                USER.to_owned(),
                live.map_or(GeneratedSecret::Missing, |live| binding.state_of(live)),
            );
            observed.user_passwords = live
                .and_then(valid_passwords)
                .map(|passwords| (USER.to_owned(), Ok(passwords)))
                .into_iter()
                .collect();
            for step in self.cluster.pass() {
                if let Step::Api(ApiStep::WriteUserSecret { change, .. }) = step {
                    let request = &self.cluster.snapshot.requests.password_rotation;
                    self.secret =
                        Some(binding.changed(self.secret.as_ref(), &change, request, password).unwrap());
                }
            }
        }
    }

    /// Requests a rotation and settles. `password` is both the request value and the next generated password.
    fn rotate(&mut self, password: &str) {
        password.clone_into(&mut self.cluster.snapshot.requests.password_rotation);
        self.settle(password);
    }

    fn secret_value(&self, key: &str) -> &str {
        str::from_utf8(&self.secret.as_ref().unwrap().data.as_ref().unwrap()[key].0).unwrap()
    }

    /// Whether every node accepts this password for the user.
    fn accepts(&self, password: &str) -> bool {
        let mut nodes = self.cluster.snapshot.valkey.nodes.values().filter_map(Observed::reported);
        let digest = password_digest(password.as_bytes());
        nodes.all(|node| password_digests(&node.users.as_ref().unwrap()[USER]).any(|known| known == digest))
    }
}

#[test]
fn rotation_keeps_previous_password() {
    let mut namespace = Namespace::with_secret(None);
    assert_eq!(
        namespace.secret_value("uri"),
        format!("redis://app%40shop:first@{}:6379", namespace.secret_value("host"))
    );
    namespace.rotate("second");
    assert!(
        namespace.secret_value("uri").contains(":second@")
            && namespace.accepts("first")
            && namespace.accepts("second")
    );
    namespace.secret.as_mut().unwrap().data.as_mut().unwrap().remove("previous-password");
    namespace.rotate("");
    assert!(namespace.secret_value("password") == "second" && !namespace.accepts("first"));
}

#[test]
fn reverted_request_does_not_rotate() {
    let mut namespace = Namespace::with_secret(None);
    for request in ["2026-q4", "2027-q1", "2026-q4", "2027-q1"] {
        namespace.rotate(request);
    }
    assert!(namespace.accepts("2026-q4"), "applications that have not restarted should keep their access");
    assert_eq!(namespace.secret_value("password"), "2027-q1");
    namespace.rotate("2026-q4");
    assert_eq!(namespace.secret_value("password"), "2027-q1");
    assert_eq!(namespace.cluster.status.generated_secrets["valkey-c-app"], "2026-q4");
}

#[test]
fn secret_switches_to_tls_with_the_nodes() {
    let mut namespace = Namespace::with_secret(None);
    namespace.cluster.change(&["tls wanted=a/l given=a/l", "all nodes speaks=plain", "all pods bare"]);
    namespace.settle("unused");
    assert!(namespace.secret_value("ssl") == "false" && namespace.secret_value("uri").starts_with("redis:"));
    namespace.cluster.snapshot.kubernetes.pods.values_mut().for_each(|pod| pod.has_certificates = true);
    namespace.cluster.change(&["all nodes speaks=tls"]);
    namespace.settle("unused");
    assert!(namespace.secret_value("ssl") == "true" && namespace.secret_value("uri").starts_with("rediss:"));
}

#[test]
fn secret_keeps_cluster_address_until_there_is_one_primary() {
    let mut namespace = Namespace::with_secret(None);
    let host = namespace.secret_value("host").to_owned();
    namespace.cluster.snapshot.desired.access.has_standalone_clients = true;
    namespace.settle("unused");
    assert_eq!(namespace.secret_value("host"), host);
}

#[test]
fn reports_that_deleted_password_is_lost() {
    let mut namespace = Namespace::with_secret(None);
    namespace.secret = None;
    namespace.settle("unused");
    assert!(namespace.cluster.condition("UsersReady").contains("still accept its password"));
    namespace.cluster.change(&[&format!("all nodes lacks={USER}")]);
    namespace.settle("unused");
    assert!(namespace.cluster.condition("UsersReady").contains("so logins fail"));
}

#[test]
fn deleted_secret_is_replaced_only_on_request() {
    let mut namespace = Namespace::with_secret(None);
    namespace.secret = None;
    namespace.cluster.restart_operator();
    namespace.settle("second");
    assert!(namespace.secret.is_none() && namespace.accepts("first"));
    assert!(namespace.cluster.condition("UsersReady").contains("was deleted"));
    namespace.rotate("third");
    assert!(namespace.accepts("third") && namespace.cluster.status.reason == "ClusterHealthy");
}

#[test]
fn foreign_secret_is_left_alone() {
    let mut namespace = Namespace::with_secret(Some(Secret::default()));
    namespace.rotate("second");
    assert_eq!(namespace.secret, Some(Secret::default()));
    assert!(namespace.cluster.condition("UsersReady").contains("was not generated for"));
}
