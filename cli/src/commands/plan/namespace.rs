//! Checks that the namespace meets the cluster's prerequisites after a change, and adds the results to
//! the forecast.

use std::fmt::Display;

use k8s_openapi::jiff::Timestamp;
use valkey_cluster_core::api::ValkeyCluster;
use valkey_cluster_core::model::FailureKind;
use valkey_cluster_core::model::deletion_policy::PolicyProblem;
use valkey_cluster_core::model::generated_secret::GeneratedSecret;
use valkey_cluster_core::model::{Desired, known_faults};
use valkey_cluster_core::protocol::rdb::unknown_release_warning;
use valkey_cluster_core::resources::generated_secret::Binding;
use valkey_cluster_core::resources::needs::{Needs, Purpose};

use crate::advice::blocked_workers_advice;
use crate::check_result::CheckResult;
use crate::checks::clients::check_peers;
use crate::checks::facts::has_deletion_policy;
use crate::checks::foreign_selectors::find_foreign_selectors;
use crate::checks::{Finding, Level};
use crate::connection::Connection;
use crate::effective_spec::spec_to_check;
use crate::forecast::manifest::PlannedObjects;
use crate::forecast::{Forecast, obstacles};
use crate::namespace_cache::NamespaceCache;
use crate::needs;
use crate::needs::quota::{Footprint, check_quotas};
use crate::network_policies::match_peers;
use crate::operator::OperatorState;

/// A spec and its prerequisites, either before or after the change.
struct SpecWithNeeds {
    desired: Desired,
    needs: Needs,
}

impl SpecWithNeeds {
    async fn read(cache: &NamespaceCache, operator: &OperatorState, cluster: &ValkeyCluster) -> Option<Self> {
        let desired =
            spec_to_check(cluster, cache.services().await.as_deref().unwrap_or_default()).ok()?.spec;
        Some(Self { needs: needs::read_needs(cache, operator, &desired).await, desired })
    }
}

/// Checks the prerequisites of `new`. One that was already unmet is only reported as an error if the change depends
/// on it. For example, a missing Secret matters if the change creates Pods that use it.
pub(super) async fn check_namespace_prerequisites(
    connection: &Connection,
    old: Option<&ValkeyCluster>,
    new: &ValkeyCluster,
    planned: &PlannedObjects,
    forecast: &mut Forecast,
) {
    let mut cache = NamespaceCache::new(connection);
    cache.planned.clone_from(planned);
    let cache = &cache;
    let operator = OperatorState::read(connection).await;
    let Some(after) = SpecWithNeeds::read(cache, &operator, new).await else { return };
    let before = match old {
        Some(old) => SpecWithNeeds::read(cache, &operator, old).await,
        None => None,
    };
    let before = before.as_ref();
    if forecast.resized > 0 {
        check_resize_support(connection, forecast).await;
    }
    if new.spec.deletion_protection == Some(true) {
        check_deletion_policy(connection, old, forecast).await;
    }
    check_member_pods(cache, before, &after, forecast).await;
    check_new_certificate(cache, before, &after.desired, forecast).await;
    check_network_changes(connection, before, &after, forecast).await;
    add_findings(forecast, find_foreign_selectors(cache, &after.desired, &after.needs).await);
    check_quota_headroom(connection, before, &after, forecast).await;
    check_backup_prerequisites(cache, before, &after, forecast).await;
    check_generated_secrets(cache, &after.desired, forecast).await;
    if old.is_none() {
        add_results(forecast, needs::try_restore(cache, &after.needs).await, None);
    }
}

/// Adds the results to the forecast. If `note_prefix` is set, rejections are downgraded to notes with that
/// prefix.
fn add_results(forecast: &mut Forecast, results: Vec<CheckResult<impl Display>>, note_prefix: Option<&str>) {
    for outcome in results {
        let (list, text) = match (outcome, note_prefix) {
            (CheckResult::Allowed, _) => continue,
            (CheckResult::Refused(why), None) => (&mut forecast.refused, why.to_string()),
            (CheckResult::Refused(why), Some(prefix)) => (&mut forecast.notes, format!("{prefix}: {why}")),
            (CheckResult::Doubtful(why), _) => (&mut forecast.notes, why.to_string()),
            (CheckResult::Skipped(why), _) => (&mut forecast.unchecked, why),
        };
        if !list.contains(&text) {
            list.push(text);
        }
    }
}

fn add_findings(forecast: &mut Forecast, findings: Vec<Finding>) {
    for Finding { level, text, next, .. } in findings {
        let list = if level == Level::Unchecked { &mut forecast.unchecked } else { &mut forecast.notes };
        list.push(if next.is_empty() { text } else { format!("{text}: {next}") });
    }
}

/// Checks that the names of the generated Secrets are not taken.
async fn check_generated_secrets(cache: &NamespaceCache, desired: &Desired, forecast: &mut Forecast) {
    for (user, spec) in &desired.users {
        let Some(name) = spec.generated_secret() else { continue };
        let binding = Binding { desired, user, ca: None };
        if cache.secret(name).await.is_ok_and(|live| binding.state_of(&live) == GeneratedSecret::Foreign) {
            forecast.refused.push(format!(
                "the Secret {name} exists and was not generated for {user}; choose another passwordSecret.name"
            ));
        }
    }
}

/// Checks that the policy for `spec.deletionProtection` is installed. Only a cluster that has not formed waits for it.
async fn check_deletion_policy(
    connection: &Connection,
    old: Option<&ValkeyCluster>,
    forecast: &mut Forecast,
) {
    let has_formed = old.and_then(|old| old.status.as_ref()).is_some_and(|status| status.formed);
    match has_deletion_policy(connection).await {
        Ok(true) => {}
        Ok(false) if has_formed => forecast.notes.push(
            "spec.deletionProtection has no effect without its policy; kubectl valkey check shows how to install it"
                .to_owned(),
        ),
        Ok(false) => forecast.refused.push(PolicyProblem::Missing.advice().to_string()),
        Err(why) => forecast.unchecked.push(format!("whether spec.deletionProtection is enforced: {why}")),
    }
}

/// Checks that Kubernetes can resize Pods.
async fn check_resize_support(connection: &Connection, forecast: &mut Forecast) {
    match connection.client.list_core_api_resources("v1").await {
        Ok(served) if served.resources.iter().any(|resource| resource.name == "pods/resize") => {
            forecast.unchecked.push(
                "whether each worker has room for the resize; if not, its Pods are replaced".to_owned(),
            );
        }
        Ok(_) => forecast.fall_back_to_rolling_update("resizing requires Kubernetes 1.33 or newer"),
        Err(why) => forecast.unchecked.push(format!("whether Kubernetes can resize Pods: {why}")),
    }
}

/// Checks that the objects referenced by member Pods exist, and that new Pods would be admitted and
/// scheduled.
async fn check_member_pods(
    cache: &NamespaceCache,
    before: Option<&SpecWithNeeds>,
    after: &SpecWithNeeds,
    forecast: &mut Forecast,
) {
    let references = |state: &SpecWithNeeds| {
        let member = state.needs.pods.iter().find(|needed| needed.purpose == Purpose::Member);
        member.map(|member| member.references.clone())
    };
    let creates_pods = forecast.replaced + forecast.added > 0;
    if creates_pods || before.is_none_or(|before| references(before) != references(after)) {
        add_results(forecast, needs::try_member_references(cache, &after.needs).await, None);
    }
    if !creates_pods && forecast.resized == 0 {
        return;
    }
    match needs::try_new_member(&cache.connection, &after.needs).await {
        CheckResult::Allowed => {}
        // The dry run creates a Pod even if the change only resizes Pods. The same admission policies apply, but ignore
        // a quota error, because a resize adds no Pod.
        CheckResult::Refused(why)
            if !creates_pods && FailureKind::of_api_error(&why) == FailureKind::QuotaExceeded => {}
        CheckResult::Refused(why) | CheckResult::Doubtful(why) => {
            forecast.refused.push(format!("a new Pod cannot be created: {why}"));
        }
        CheckResult::Skipped(why) => {
            forecast.unchecked.push(format!("whether a new Pod can be created: {why}"));
        }
    }
    match cache.connection.workers().await {
        Ok(workers) => forecast.refused.extend(obstacles::worker_obstacle(&after.desired, &workers)),
        Err(why) => forecast.unchecked.push(format!("whether the Pods can be scheduled: {why}")),
    }
}

/// Checks the certificate if it is new or must cover different names. An unreadable Secret is already
/// reported by the reference check.
async fn check_new_certificate(
    cache: &NamespaceCache,
    before: Option<&SpecWithNeeds>,
    after: &Desired,
    forecast: &mut Forecast,
) {
    let requirements = |desired: &Desired| {
        let domain = desired.access.external.as_ref().map(|external| external.domain.clone());
        (desired.template.tls.as_ref().and_then(|tls| tls.secret.clone()), desired.host_names.clone(), domain)
    };
    let Some(name) = requirements(after).0 else { return };
    if before.is_some_and(|before| requirements(&before.desired) == requirements(after)) {
        return;
    }
    if let Ok(secret) = cache.secret(&name).await {
        forecast.refused.extend(obstacles::certificate_obstacle(after, &secret, Timestamp::now()));
        forecast.notes.extend(obstacles::certificate_warning(&secret, Timestamp::now()));
    }
}

/// If the Services or network policies change, checks that they would be admitted and that clients could connect.
async fn check_network_changes(
    connection: &Connection,
    before: Option<&SpecWithNeeds>,
    after: &SpecWithNeeds,
    forecast: &mut Forecast,
) {
    let is_same = |before: &SpecWithNeeds| {
        before.needs.services == after.needs.services && before.needs.policies == after.needs.policies
    };
    if before.is_some_and(is_same) {
        return;
    }
    add_results(forecast, needs::try_network_objects(connection, &after.needs).await, None);
    if after.desired.allowed_clients.is_empty() {
        return;
    }
    add_findings(
        forecast,
        check_peers(&after.desired, &match_peers(connection, &after.desired.allowed_clients).await),
    );
    if after.desired.access.external.is_none() {
        return;
    }
    match connection.workers().await {
        Ok(workers) => {
            let advice = blocked_workers_advice(&after.desired, &after.desired.allowed_clients, &workers);
            forecast.notes.extend(advice.map(|advice| advice.to_string()));
        }
        Err(why) => forecast.unchecked.push(format!("whether allowedClients allows the workers: {why}")),
    }
}

async fn check_quota_headroom(
    connection: &Connection,
    before: Option<&SpecWithNeeds>,
    after: &SpecWithNeeds,
    forecast: &mut Forecast,
) {
    let footprint = |state: &SpecWithNeeds| Footprint::of(&state.desired, &state.needs);
    match needs::read_quotas(connection).await {
        Ok(quotas) => {
            let before = before.map_or_default(footprint);
            let verdict = check_quotas(&quotas, &before, &footprint(after), forecast.replaced > 0);
            forecast.refused.extend(verdict.refused);
            forecast.notes.extend(verdict.notes);
        }
        Err(why) => forecast.unchecked.push(format!("whether there is enough quota: {why}")),
    }
}

/// Checks the prerequisites for backups. Problems only reject the change if it modifies the backup settings.
async fn check_backup_prerequisites(
    cache: &NamespaceCache,
    before: Option<&SpecWithNeeds>,
    after: &SpecWithNeeds,
    forecast: &mut Forecast,
) {
    let Some(backup) = &after.desired.backup else { return };
    let is_changed = before.is_none_or(|before| before.desired.backup != after.desired.backup);
    let results = needs::try_backup(cache, &after.desired, &after.needs).await;
    add_results(forecast, results, (!is_changed).then_some("the next backup will fail"));
    let version = known_faults::oldest_image_version(&after.desired.template.image);
    forecast.notes.extend(version.and_then(unknown_release_warning).map(|warning| warning.to_string()));
    if is_changed {
        forecast.unchecked.push(format!("whether {} accepts a backup", backup.storage));
    }
}
