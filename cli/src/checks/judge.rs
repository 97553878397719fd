//! Judges the facts about an installation and a cluster. Pure.

use std::collections::BTreeMap;

use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    CustomResourceDefinition, JSONSchemaProps,
};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use valkey_cluster_core::api::{ValkeyClusterStatus, crd};
use valkey_cluster_core::resources::labels::MANAGED_BY;

use super::facts::{ClusterFacts, Installation, Known};
use super::{Finding, Level};
use crate::operator;
use crate::remedies::remedy;
use crate::render::status::problems;
use crate::render::text::{age, counted, duration};

/// What the findings about the installation are about.
const OPERATOR: &str = "operator";
/// The manifests of an operator for one namespace, which begin with the command that applies them.
const FOR_ONE: &str = "the top of manifests/namespaced.yaml";
/// Use of `maxmemory` from which there is a warning, in percent.
const FULL: u64 = 90;
/// Time before the end of a certificate from which there is a warning, in seconds.
const SOON: i64 = 14 * 86_400;
/// Reasons that a blocked network can cause.
const NETWORK: [&str; 5] = ["NodeSilent", "NodeRefuses", "NodeResets", "NodeClusterDown", "Unseen"];

/// Returns the findings about the installation.
pub fn installation(found: &Installation, now: Timestamp) -> Vec<Finding> {
    let finding = |level, text: String| Finding::new(OPERATOR, level, text);
    let unchecked = |what: &str, why: &String| finding(Level::Unchecked, format!("{what}: {why}"));
    let install = installing(found);
    let mut all = vec![match &found.definition {
        Ok(found) => definition(found.as_ref(), &install),
        Err(why) => unchecked("CustomResourceDefinition", why),
    }];
    all.push(match &found.deployments {
        Ok(deployments) => operators(deployments, &found.namespace, &install),
        Err(why) => unchecked("Deployment of the operator", why),
    });
    all.push(match &found.lease {
        Ok(lease) => match lease.as_ref().and_then(|lease| Some((lease.0.as_str(), lease.1?))) {
            Some((holder, renewed)) if now.as_second() - renewed.as_second() <= found.lease_seconds => {
                finding(Level::Ok, format!("{holder} is the leader"))
            }
            Some((_, renewed)) => {
                finding(Level::Failure, format!("no leader: the Lease was renewed {} ago", age(renewed, now)))
                    .next(reading_log(found))
            }
            None => finding(Level::Failure, "no leader: the Lease has no holder".to_owned()).next(&install),
        },
        Err(why) => unchecked("leader", why),
    });
    all.push(match &found.denied {
        Ok(denied) if denied.is_empty() => finding(Level::Ok, "the operator has all rights".to_owned()),
        Ok(denied) => finding(Level::Failure, format!("the operator lacks rights: {}", denied.join(", ")))
            .next(&install),
        Err(why) => unchecked("rights of the operator", why),
    });
    all
}

/// Returns how to install or update the operator of the namespace, in the way in which it was
/// installed. Another way would add a second operator, or conflict with the first.
fn installing(found: &Installation) -> String {
    let Ok(deployments) = &found.deployments else {
        return "update the operator as it was installed, by helm upgrade or kubectl apply".to_owned();
    };
    let namespace = &found.namespace;
    match operator::managers(deployments, namespace).first() {
        Some(operator) if operator.labels().get(MANAGED_BY).is_some_and(|manager| manager == "Helm") => {
            let release = operator.annotations().get("meta.helm.sh/release-name");
            format!(
                "update the operator: helm upgrade {} manifests/charts/valkey-cluster-operator -n {} \
                 --reset-then-reuse-values",
                release.map_or("RELEASE", String::as_str),
                operator.namespace().unwrap_or_default()
            )
        }
        None if !deployments.is_empty() => {
            format!("add {namespace} to the namespaces of an operator, or install one as {FOR_ONE} says")
        }
        Some(operator) if operator::selected(operator).is_some() => {
            format!("update the operator as {FOR_ONE} says")
        }
        _ => "apply the manifests of the operator: kubectl apply --server-side -k manifests".to_owned(),
    }
}

/// Returns the command that shows the log of the operator.
fn reading_log(found: &Installation) -> String {
    let home = operator::home(found.deployments.as_deref().unwrap_or_default(), &found.namespace);
    format!(
        "read the log of the operator: kubectl logs -n {home} -l app.kubernetes.io/name=valkey-cluster-operator"
    )
}

fn definition(found: Option<&CustomResourceDefinition>, install: &str) -> Finding {
    let finding = |level, text: String| Finding::new(OPERATOR, level, text);
    let Some(found) = found else {
        return finding(Level::Failure, "there is no kind ValkeyCluster".to_owned()).next(install);
    };
    if !crd::is_ours(found) {
        let text = "the kind ValkeyCluster belongs to another operator".to_owned();
        return finding(Level::Failure, text).next("do not install this operator over it");
    }
    let schema = |crd: &CustomResourceDefinition| {
        crd.spec
            .versions
            .first()
            .and_then(|v| v.schema.as_ref()?.open_api_v3_schema.clone())
            .unwrap_or_default()
    };
    match missing_fields(&schema(found), &schema(&crd())).as_slice() {
        [] => finding(Level::Ok, "the CustomResourceDefinition has all fields".to_owned()),
        fields => {
            let text = format!("the CustomResourceDefinition is too old: it lacks {}", fields.join(", "));
            finding(Level::Failure, text).next(install)
        }
    }
}

/// Returns the fields that the first schema lacks, without those below a field that is missing.
fn missing_fields(found: &JSONSchemaProps, wanted: &JSONSchemaProps) -> Vec<String> {
    let none = BTreeMap::new();
    let there = found.properties.as_ref().unwrap_or(&none);
    let below = |(name, wanted): (&String, &JSONSchemaProps)| match there.get(name) {
        None => vec![name.clone()],
        Some(found) => {
            missing_fields(found, wanted).into_iter().map(|rest| format!("{name}.{rest}")).collect()
        }
    };
    wanted.properties.iter().flatten().flat_map(below).collect()
}

/// Judges the operators that manage the namespace.
fn operators(deployments: &[Deployment], namespace: &str, install: &str) -> Finding {
    let finding = |level, text: String| Finding::new(OPERATOR, level, text);
    let name = |d: &Deployment| format!("{}/{}", d.namespace().unwrap_or_default(), d.name_any());
    let available = |d: &Deployment| d.status.as_ref().and_then(|s| s.available_replicas).unwrap_or(0);
    match operator::managers(deployments, namespace).as_slice() {
        [] if deployments.is_empty() => {
            finding(Level::Failure, "no operator is installed".to_owned()).next(install)
        }
        [] => finding(Level::Failure, format!("no operator manages namespace {namespace}")).next(install),
        [only] if available(only) == 0 => {
            finding(Level::Failure, format!("no Pod of {} is available", name(only)))
                .next(format!("kubectl describe pods -n {}", only.namespace().unwrap_or_default()))
        }
        [only] => finding(Level::Ok, format!("{} is available", name(only))),
        several => {
            let names: Vec<String> = several.iter().map(|d| name(d)).collect();
            let text = format!("{} operators manage the same clusters: {}", names.len(), names.join(", "));
            finding(Level::Failure, text).next("delete the Deployment of one of them")
        }
    }
}

/// Returns the findings about a cluster.
pub fn cluster(found: &ClusterFacts, workers: &Known<Vec<Node>>, now: Timestamp) -> Vec<Finding> {
    let name = found.cluster.name_any();
    let finding = |level, text: String| Finding::new(&name, level, text);
    let Some(status) = &found.cluster.status else {
        let text = "the operator has not reported on this cluster".to_owned();
        return vec![finding(Level::Failure, text).next("check the log and the namespaces of the operator")];
    };
    let mut all = state(&name, status);
    all.push(spread(&name, status));
    match workers {
        Ok(workers) => all.extend(cordoned(&name, status, workers)),
        Err(why) => all.push(finding(Level::Unchecked, format!("workers: {why}"))),
    }
    match &found.memory {
        Ok(memory) => {
            let full = memory.iter().filter(|(_, m)| m.limit > 0 && m.used * 100 >= m.limit * FULL);
            let full: Vec<&str> = full.map(|(pod, _)| pod.as_str()).collect();
            let text = format!("{FULL} % of maxmemory or more are in use on {}", full.join(", "));
            all.push(match full.as_slice() {
                [] => finding(Level::Ok, "memory is free on all primaries".to_owned()),
                _ => finding(Level::Warning, text).next("add memory or shards"),
            });
        }
        Err(why) => all.push(finding(Level::Unchecked, format!("use of memory: {why}"))),
    }
    all.extend(found.certificate.as_ref().map(|expires| certificate(&name, expires, now)));
    all
}

/// Returns the problems of the status with their remedies, or that there are none.
fn state(name: &str, status: &ValkeyClusterStatus) -> Vec<Finding> {
    let found = problems(status).map(|condition| {
        let network = if NETWORK.contains(&condition.reason.as_str()) { "network: " } else { "" };
        let level = if condition.type_ == "Degraded" { Level::Failure } else { Level::Warning };
        let text = format!("{network}{} ({})", condition.message, condition.reason);
        Finding::new(name, level, text).next(remedy(&condition.reason).unwrap_or_default())
    });
    let mut all: Vec<Finding> = found.collect();
    if status.conditions.iter().any(|c| c.type_ == "Paused" && c.status == "True") {
        let text = "the cluster is paused: nothing is repaired";
        all.push(Finding::new(name, Level::Warning, text).next(format!("kubectl valkey resume {name}")));
    }
    if all.is_empty() {
        let state = status.state.map(|state| state.to_string()).unwrap_or_default();
        all.push(Finding::new(name, Level::Ok, format!("{state}, without a problem")));
    }
    all
}

/// Judges whether the copies of each shard are on different workers.
fn spread(name: &str, status: &ValkeyClusterStatus) -> Finding {
    let together = status.topology.iter().filter(|shard| {
        let primary = shard.primary.iter().map(|p| &p.worker);
        let mut workers: Vec<&String> = primary.chain(shard.replicas.iter().map(|r| &r.worker)).collect();
        let copies = workers.len();
        workers.sort();
        workers.dedup();
        workers.len() < copies
    });
    let shards: Vec<String> = together.map(|shard| shard.shard.to_string()).collect();
    if shards.is_empty() {
        return Finding::new(name, Level::Ok, "the copies of each shard are on different workers");
    }
    let text = format!(
        "copies are on the same worker in {} ({})",
        counted(shards.len(), "shard"),
        shards.join(", ")
    );
    Finding::new(name, Level::Warning, text).next("add workers; the operator then spreads the copies")
}

/// Returns a warning for members on cordoned workers.
fn cordoned(name: &str, status: &ValkeyClusterStatus, workers: &[Node]) -> Option<Finding> {
    let closed = |n: &&Node| n.spec.as_ref().is_some_and(|spec| spec.unschedulable == Some(true));
    let closed: Vec<String> = workers.iter().filter(closed).map(kube::ResourceExt::name_any).collect();
    let shards = || status.topology.iter();
    let used = shards()
        .flat_map(|s| s.primary.iter().map(|p| &p.worker).chain(s.replicas.iter().map(|r| &r.worker)));
    let mut names: Vec<&String> = used.filter(|worker| closed.contains(worker)).collect();
    names.sort();
    names.dedup();
    let names: Vec<&str> = names.into_iter().map(String::as_str).collect();
    (!names.is_empty()).then(|| {
        let text = format!("members are on cordoned workers: {}", names.join(", "));
        Finding::new(name, Level::Warning, text).next("wait until they have moved, or uncordon the workers")
    })
}

fn certificate(name: &str, expires: &Known<Timestamp>, now: Timestamp) -> Finding {
    let next = "renew the certificate in its Secret";
    match expires {
        Err(why) if why.starts_with("needs ") => {
            Finding::new(name, Level::Unchecked, format!("certificate: {why}"))
        }
        Err(why) => Finding::new(name, Level::Failure, why.clone()).next(next),
        Ok(end) => match end.as_second() - now.as_second() {
            ..=0 => Finding::new(name, Level::Failure, "the certificate has expired").next(next),
            left @ ..SOON => {
                Finding::new(name, Level::Warning, format!("the certificate expires in {}", duration(left)))
                    .next(next)
            }
            left => Finding::new(name, Level::Ok, format!("the certificate is valid for {}", duration(left))),
        },
    }
}
