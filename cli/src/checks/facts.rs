//! Gathers the input for the checks. If a fact cannot be read, the reason is stored in its place, such as a missing
//! permission.

use std::collections::BTreeMap;
use valkey_cluster_core::model::transfer::RestoreReason;

use futures::future::join_all;
use k8s_openapi::api::admissionregistration::v1::ValidatingAdmissionPolicyBinding;
use k8s_openapi::api::authorization::v1::SubjectAccessReview;
use k8s_openapi::api::core::v1::{Node, Pod, Secret, Service};
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use k8s_openapi::jiff::Timestamp;
use kube::api::{ListParams, PostParams};
use kube::{Api, CustomResourceExt as _, ResourceExt as _};

use valkey_cluster_core::api::{ShardTopology, State, ValkeyCluster, ValkeyClusterStatus};
use valkey_cluster_core::installation::rbac;
use valkey_cluster_core::model::advice::Advice;
use valkey_cluster_core::model::deletion_policy::DELETION_POLICY;
use valkey_cluster_core::model::{Desired, Memory, Moment, Slots};
use valkey_cluster_core::resources::labels;
use valkey_cluster_core::resources::tls::certificates;
use valkey_cluster_core::resources::valkey_conf::CLIENT_PORT;

use super::Finding;
use super::foreign_selectors::find_foreign_selectors;
use crate::check_result::{self, CheckResult, EvictionResult, WriteResult};
use crate::client_path::{ClientPath, test_client_path};
pub use crate::connection::Known;
use crate::connection::{Connection, describe_error, lacks_permission, value_or_reason};
use crate::effective_spec::spec_to_check;
use crate::in_pod::Nodes;
use crate::logins::{AppUser, app_users};
use crate::memory_loans::{LoanFacts, read_loan_facts};
use crate::namespace_cache::NamespaceCache;
use crate::needs;
use crate::network_policies::{PolicyFacts, read_policy_facts};
use crate::operator::{self, OperatorState};

/// Facts about the operator installation.
pub struct Installation {
    /// The operator's Deployments and Lease.
    pub operator: OperatorState,
    /// The CRD, if there is one.
    pub definition: Known<Option<CustomResourceDefinition>>,
    /// The operator's Pods.
    pub pods: Known<Vec<Pod>>,
    /// Permissions that the operator needs and does not have.
    pub missing_permissions: Known<Vec<String>>,
    /// The worker nodes.
    pub workers: Known<Vec<Node>>,
}

/// Facts about a cluster.
pub struct ClusterFacts {
    /// The cluster.
    pub cluster: ValkeyCluster,
    /// Why no operator is managing the cluster; `None` if an operator is active.
    pub inactive_reason: Option<String>,
    /// The member Pods.
    pub pods: Known<Vec<Pod>>,
    /// The number of ready endpoints behind the client Service.
    pub endpoints: Known<usize>,
    /// The primaries listed in the status.
    pub primaries: Vec<Primary>,
    /// Whether one more Pod would be admitted.
    pub new_pod: CheckResult,
    /// Whether a member could be evicted; `None` if the cluster is not Ready, since evictions are
    /// blocked then anyway.
    pub eviction: Option<EvictionResult>,
    /// The certificate in the TLS Secret; `None` without TLS.
    pub certificate: Option<Result<Certificate, CertificateError>>,
    /// Whether the API server enforces `spec.deletionProtection`; `None` if protection is not enabled.
    pub is_protected: Option<Known<bool>>,
    /// One result per prerequisite of the next backup.
    pub backup_needs: Vec<CheckResult<Advice>>,
    /// When each backup Secret was last updated, if known.
    pub backup_secrets: BTreeMap<String, Timestamp>,
    /// One result per object that the member Pods refer to, such as a Secret.
    pub member_needs: Vec<CheckResult<Advice>>,
    /// One result per prerequisite of `spec.restore`; empty once the data is loaded.
    pub restore_needs: Vec<CheckResult<Advice>>,
    /// The cluster's Services.
    pub services: Known<Vec<Service>>,
    /// The name of a required Service that is missing, and whether it could be created.
    pub missing_service: Option<(String, CheckResult)>,
    /// Whether the Pods can borrow memory; `None` if the cluster does not borrow.
    pub loan: Option<LoanFacts>,
    /// How network policies affect the member Pods.
    pub policies: PolicyFacts,
    /// Findings about third-party objects that select the member Pods.
    pub foreign_selectors: Vec<Finding>,
    /// The results of the client connection tests; `None` while the cluster cannot serve clients.
    pub client_path: Option<ClientPath>,
}

/// The certificate properties that clients verify.
pub struct Certificate {
    /// The earliest expiry of the certificate and its CAs.
    pub expires: Timestamp,
    /// The DNS names that the certificate covers.
    pub names: Vec<String>,
}

/// Why a certificate could not be read.
#[derive(Clone, Debug)]
pub enum CertificateError {
    /// The user lacks permission to read the Secret.
    MissingPermission(String),
    /// The Secret is missing or invalid.
    Unusable(String),
}

/// Facts about the primary of a shard.
pub struct Primary {
    /// Index of the shard.
    pub shard: i32,
    /// Name of the primary's Pod.
    pub pod: String,
    /// Memory usage; `None` if the node could not be queried.
    pub memory: Option<Memory>,
    /// The result of the test write.
    pub write: WriteResult,
}

/// Reads the facts about the installation.
pub async fn read_installation(connection: &Connection) -> Installation {
    let client = || connection.client.clone();
    let params = ListParams::default();
    let definitions = Api::<CustomResourceDefinition>::all(client());
    let (definition, operator, workers) = tokio::join!(
        definitions.get_opt(ValkeyCluster::crd_name()),
        OperatorState::read(connection),
        connection.workers()
    );
    let operator_ns = operator.operator_namespace();
    let pods =
        Api::<Pod>::namespaced(client(), &operator_ns).list(&params.labels(&operator::pod_selector())).await;
    Installation {
        definition: value_or_reason(definition, "get customresourcedefinitions"),
        pods: value_or_reason(pods.map(|list| list.items), &format!("list pods in {operator_ns}")),
        missing_permissions: match &operator.deployments {
            Ok(_) => missing_permissions(connection, &operator_ns).await,
            // Without the Deployments, it is unknown which service account to check.
            Err(why) => Err(why.clone()),
        },
        workers,
        operator,
    }
}

/// Runs an access review for each permission that the operator needs, and returns the denied ones.
async fn missing_permissions(connection: &Connection, operator_ns: &str) -> Known<Vec<String>> {
    let reviews: Api<SubjectAccessReview> = Api::all(connection.client.clone());
    let permissions =
        rbac::NAMESPACED.iter().flat_map(|rbac::Permission { group, resources, verbs, .. }| {
            resources
                .iter()
                .flat_map(move |resource| verbs.iter().map(move |verb| (*group, *resource, *verb)))
        });
    let review_permission = |(group, resource, verb): (&str, &str, &str)| {
        let review =
            operator::access_review(operator_ns, Some(&connection.namespace), (group, resource, verb));
        let (reviews, name) = (reviews.clone(), format!("{verb} {resource}"));
        async move {
            let response = reviews.create(&PostParams::default(), &review).await;
            let response = value_or_reason(response, "create subjectaccessreviews")?;
            Ok::<_, String>((!response.status.is_some_and(|status| status.allowed)).then_some(name))
        }
    };
    let responses: Known<Vec<Option<String>>> =
        join_all(permissions.map(review_permission)).await.into_iter().collect();
    Ok(responses?.into_iter().flatten().collect())
}

/// Reads the facts about a cluster. `inactive_reason` says why no operator is active for it.
pub async fn read_cluster_facts(
    cache: &NamespaceCache,
    operator: &OperatorState,
    cluster: ValkeyCluster,
    inactive_reason: Option<String>,
) -> ClusterFacts {
    let connection = &cache.connection;
    let name = cluster.name_any();
    let status = cluster.status.clone().unwrap_or_default();
    let certificate = match certificate_secret(&cluster) {
        Some(secret) => Some(read_certificate(cache, secret).await),
        None => None,
    };
    let is_ready = inactive_reason.is_none() && status.state == Some(State::Ready);
    let eviction = match status.topology.iter().find_map(|shard| shard.primary.as_ref()).filter(|_| is_ready)
    {
        Some(member) => Some(check_result::try_eviction(connection, &name, &member.pod).await),
        None => None,
    };
    let is_protected = match cluster.spec.deletion_protection {
        Some(true) => Some(has_deletion_policy(connection).await),
        _ => None,
    };
    let mut facts = ClusterFacts {
        pods: connection.members(&name).await.map_err(|error| format!("{error:#}")),
        services: connection.services(&name).await.map_err(|error| format!("{error:#}")),
        endpoints: connection
            .count_ready_endpoints(&connection.namespace, &labels::common_name(&name), Some(CLIENT_PORT))
            .await,
        cluster,
        inactive_reason,
        eviction,
        certificate,
        is_protected,
        primaries: Vec::new(),
        new_pod: CheckResult::Skipped("the spec is invalid".to_owned()),
        member_needs: Vec::new(),
        backup_needs: Vec::new(),
        backup_secrets: BTreeMap::new(),
        restore_needs: Vec::new(),
        missing_service: None,
        loan: None,
        policies: PolicyFacts::default(),
        foreign_selectors: Vec::new(),
        client_path: None,
    };
    let mut users = Vec::new();
    let nodes = Nodes::of(connection, &facts.cluster).await;
    if let Ok(desired) = spec_to_check(&facts.cluster, facts.services.as_deref().unwrap_or_default()) {
        Box::pin(add_prerequisites(cache, operator, &desired, &status, &mut facts)).await;
        users = app_users(cache, &desired).await;
        // Skip the client tests during a restore, when shards deliberately reject clients.
        if status.formed && status.restore.is_none() {
            let objects =
                (facts.pods.as_deref().unwrap_or_default(), facts.services.as_deref().unwrap_or_default());
            facts.client_path = test_client_path(&nodes, (&desired, &status), objects, &users).await;
        }
    }
    let primaries = join_all(status.topology.iter().map(|shard| read_primary(&nodes, &users, shard))).await;
    ClusterFacts { primaries: primaries.into_iter().flatten().collect(), ..facts }
}

/// Checks the cluster's prerequisites, such as referenced objects and Pod admission, and adds the results to `facts`.
/// Also adds the network policies and other objects that select its Pods.
async fn add_prerequisites(
    cache: &NamespaceCache,
    operator: &OperatorState,
    desired: &Desired,
    status: &ValkeyClusterStatus,
    facts: &mut ClusterFacts,
) {
    let prerequisites = needs::read_needs(cache, operator, desired).await;
    facts.new_pod = needs::try_new_member(&cache.connection, &prerequisites).await;
    facts.member_needs = needs::try_member_references(cache, &prerequisites).await;
    facts.backup_needs = needs::try_backup(cache, desired, &prerequisites).await;
    facts.backup_secrets = needs::read_backup_secrets(cache, &prerequisites).await;
    if !status.formed
        || status.restore.as_ref().is_some_and(|restore| restore.reason == RestoreReason::Create)
    {
        facts.restore_needs = needs::try_restore(cache, &prerequisites).await;
    }
    if let Ok(live) = &facts.services {
        facts.missing_service = needs::try_missing_service(&cache.connection, &prerequisites, live).await;
    }
    facts.foreign_selectors = find_foreign_selectors(cache, desired, &prerequisites).await;
    let members = facts.pods.as_deref().unwrap_or_default();
    facts.loan = read_loan_facts(&cache.connection, &operator.operator_namespace(), desired, members).await;
    facts.policies = read_policy_facts(cache, desired, &prerequisites).await;
}

/// Whether the deletion protection policy has a binding. Kubernetes 1.29 does not serve this API.
pub(crate) async fn has_deletion_policy(connection: &Connection) -> Known<bool> {
    let bindings: Api<ValidatingAdmissionPolicyBinding> = Api::all(connection.client.clone());
    match bindings.list_metadata(&ListParams::default()).await {
        Ok(list) => Ok(list.iter().any(|binding| binding.name_any().starts_with(DELETION_POLICY))),
        Err(kube::Error::Api(status)) if status.code == 404 => Ok(false),
        Err(error) => Err(describe_error(&error, "list validatingadmissionpolicybindings")),
    }
}

async fn read_primary(nodes: &Nodes, users: &[AppUser], shard: &ShardTopology) -> Option<Primary> {
    let pod = shard.primary.as_ref()?.pod.clone();
    let slot = shard.slots.parse::<Slots>().ok()?.iter().next()?;
    let (info, write) = check_result::try_write(nodes, users, &pod, slot).await;
    Some(Primary { shard: shard.shard, pod, memory: info.and_then(|info| info.memory()), write })
}

async fn read_certificate(cache: &NamespaceCache, name: &str) -> Result<Certificate, CertificateError> {
    let secret = cache.secret(name).await.map_err(|error| {
        let why = describe_error(&error, "get secrets");
        match &*error {
            kube::Error::Api(status) if lacks_permission(status) => CertificateError::MissingPermission(why),
            _ => CertificateError::Unusable(why),
        }
    })?;
    parse_certificate(&secret).map_err(CertificateError::Unusable)
}

fn parse_certificate(secret: &Secret) -> Result<Certificate, String> {
    let now = Moment(Timestamp::now().as_millisecond());
    let (store, trust) = certificates::read_desired_certificates(secret, None, now)?;
    let expiry = store.earliest_expiry(&trust).ok_or("the certificate has no expiry date")?;
    let expires = Timestamp::from_millisecond(expiry.0).map_err(|error| error.to_string())?;
    Ok(Certificate { expires, names: certificates::leaf_dns_names(&store, &trust.leaf).to_vec() })
}

/// Returns the name of the cluster's TLS Secret, if TLS is enabled.
fn certificate_secret(cluster: &ValkeyCluster) -> Option<&str> {
    let tls = cluster.spec.networking.as_ref()?.tls.as_ref()?;
    Some(&tls.certificates.server.secret_name)
}

/// Returns the worker of each member.
pub(super) fn member_workers(status: &ValkeyClusterStatus) -> impl Iterator<Item = &String> {
    let shards = status.topology.iter();
    shards.flat_map(|s| s.primary.iter().map(|p| &p.worker).chain(s.replicas.iter().map(|r| &r.worker)))
}
