//! Reads what the checks judge. Each part that cannot be read names the right that it needs.

use std::collections::BTreeMap;

use futures::future::join_all;
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::authorization::v1::{ResourceAttributes, SubjectAccessReview, SubjectAccessReviewSpec};
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::{Node, Secret};
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use k8s_openapi::jiff::Timestamp;
use kube::api::{ListParams, PostParams};
use kube::{Api, CustomResourceExt as _};
use valkey_cluster_core::api::ValkeyCluster;
use valkey_cluster_core::install::rbac;
use valkey_cluster_core::model::{Memory, Moment};
use valkey_cluster_core::resources::labels;
use valkey_cluster_core::resources::tls::certificates;

use crate::connection::{Connection, sentence};
use crate::in_pod::Nodes;
use crate::operator;

/// A fact, or why it is not known.
pub type Known<T> = Result<T, String>;

/// Facts about the installation of the operator.
pub struct Installation {
    /// The namespace whose operator is checked.
    pub namespace: String,
    /// The CRD, if there is one.
    pub definition: Known<Option<CustomResourceDefinition>>,
    /// Deployments of operators of this kind.
    pub deployments: Known<Vec<Deployment>>,
    /// Holder of the Lease, and when it was renewed.
    pub lease: Known<Option<(String, Option<Timestamp>)>>,
    /// Seconds after which a Lease that is not renewed has no holder.
    pub lease_seconds: i64,
    /// Rights that the operator needs and does not have.
    pub denied: Known<Vec<String>>,
    /// The workers.
    pub workers: Known<Vec<Node>>,
}

/// Facts about a cluster.
pub struct ClusterFacts {
    /// The cluster.
    pub cluster: ValkeyCluster,
    /// Memory of the primaries, by Pod.
    pub memory: Known<BTreeMap<String, Memory>>,
    /// When the certificate expires; `None` without TLS.
    pub certificate: Option<Known<Timestamp>>,
}

/// Returns the result, or the right that the request needs.
fn known<T>(result: kube::Result<T>, right: &str) -> Known<T> {
    result.map_err(|error| sentence(&error, right))
}

/// Reads the facts about the installation.
pub async fn installation(connection: &Connection) -> Installation {
    let client = || connection.client.clone();
    let all = ListParams::default();
    let definitions = Api::<CustomResourceDefinition>::all(client());
    let workers = Api::<Node>::all(client());
    let (definition, deployments, workers) = tokio::join!(
        definitions.get_opt(ValkeyCluster::crd_name()),
        operator::deployments(client()),
        workers.list(&all)
    );
    let deployments = known(deployments, "list deployments of all namespaces");
    let home = operator::home(deployments.as_deref().unwrap_or_default(), &connection.namespace);
    let leases: Api<Lease> = Api::namespaced(client(), &home);
    let lease = leases.get_opt(labels::OPERATOR).await;
    let lease =
        known(lease, &format!("get leases in {home}")).map(|lease| lease.and_then(|lease| lease.spec));
    let seconds = lease.as_ref().ok().and_then(|spec| spec.as_ref()?.lease_duration_seconds).unwrap_or(15);
    let holder = |spec: k8s_openapi::api::coordination::v1::LeaseSpec| {
        Some((spec.holder_identity.filter(|holder| !holder.is_empty())?, spec.renew_time.map(|time| time.0)))
    };
    Installation {
        namespace: connection.namespace.clone(),
        definition: known(definition, "get customresourcedefinitions"),
        lease: lease.map(|spec| spec.and_then(holder)),
        lease_seconds: seconds.into(),
        denied: match &deployments {
            Ok(_) => denied(connection, &home).await,
            // The account of the operator is not known.
            Err(why) => Err(why.clone()),
        },
        workers: known(workers.map(|list| list.items), "list nodes"),
        deployments,
    }
}

/// Asks the API server for each right of the operator, and returns those that it does not have.
async fn denied(connection: &Connection, home: &str) -> Known<Vec<String>> {
    let reviews: Api<SubjectAccessReview> = Api::all(connection.client.clone());
    let rights = rbac::NAMESPACED.iter().flat_map(|(group, resources, verbs, _)| {
        resources.iter().flat_map(move |resource| verbs.iter().map(move |verb| (*group, *resource, *verb)))
    });
    let ask = |(group, resource, verb): (&str, &str, &str)| {
        let (name, below) =
            resource.split_once('/').map_or((resource, None), |(name, below)| (name, Some(below)));
        let attributes = ResourceAttributes {
            namespace: Some(connection.namespace.clone()),
            group: Some(group.to_owned()),
            resource: Some(name.to_owned()),
            subresource: below.map(str::to_owned),
            verb: Some(verb.to_owned()),
            ..ResourceAttributes::default()
        };
        let user = format!("system:serviceaccount:{home}:{}", labels::OPERATOR);
        let spec = SubjectAccessReviewSpec {
            user: Some(user),
            resource_attributes: Some(attributes),
            ..SubjectAccessReviewSpec::default()
        };
        let review = SubjectAccessReview { spec, ..SubjectAccessReview::default() };
        let (reviews, name) = (reviews.clone(), format!("{verb} {resource}"));
        async move {
            let answer = reviews.create(&PostParams::default(), &review).await;
            let answer = known(answer, "create subjectaccessreviews")?;
            Ok::<_, String>((!answer.status.is_some_and(|status| status.allowed)).then_some(name))
        }
    };
    let answers: Known<Vec<Option<String>>> = join_all(rights.map(ask)).await.into_iter().collect();
    Ok(answers?.into_iter().flatten().collect())
}

/// Reads the facts about a cluster.
pub async fn cluster(connection: &Connection, cluster: ValkeyCluster) -> ClusterFacts {
    let memory = Nodes::of(connection, &cluster).await.memory(&cluster).await;
    let memory = memory.map_err(|error| format!("{error:#}"));
    let certificate = match certificate_secret(&cluster) {
        Some(secret) => Some(expiry(connection, secret).await),
        None => None,
    };
    ClusterFacts { cluster, memory, certificate }
}

/// Returns when the certificate of a Secret expires, or why it cannot be used.
async fn expiry(connection: &Connection, name: &str) -> Known<Timestamp> {
    let secrets: Api<Secret> = Api::namespaced(connection.client.clone(), &connection.namespace);
    let secret = known(secrets.get(name).await, "get secrets")?;
    let now = Moment(Timestamp::now().as_millisecond());
    let (store, trust) = certificates::wanted(&secret, None, now)?;
    let end = store.expires(&trust).ok_or("the certificate has no end")?;
    Timestamp::from_millisecond(end.0).map_err(|error| error.to_string())
}

/// Whether a cluster of this name has a certificate to check.
pub fn certificate_secret(cluster: &ValkeyCluster) -> Option<&str> {
    let tls = cluster.spec.networking.as_ref()?.tls.as_ref()?;
    Some(&tls.certificates.server.secret_name)
}
