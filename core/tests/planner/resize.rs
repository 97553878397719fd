//! Tests when Pods are resized in place, and when a rolling update takes over.

use testkit::plan_world::{change_world, parse_world};
use valkey_cluster_core::model::memory_loan::{Loan, LoanState};
use valkey_cluster_core::model::rollout::{PodResources, Resize, ResizeAttempt, ResizeCondition, Resources};
use valkey_cluster_core::model::{DataLayout, FailureBackoff, PodName, Snapshot, SpecSource, StepKind};
use valkey_cluster_core::plan::plan;
use valkey_cluster_core::resources::pod_revision;
use valkey_cluster_core::resources::rollout::add_rollout;

const SMALL_LIMIT: &str = "limits.memory=256Mi";
const LARGE_LIMIT: &str = "limits.memory=1Gi";
const PRIMARY: &str = "valkey-c-0-0";
const REPLICA: &str = "valkey-c-0-1";

/// Parses text such as `limits.memory=1Gi requests.cpu=1`.
fn resources(text: &str) -> Resources {
    let mut parsed = Resources::default();
    for (path, amount) in text.split(' ').filter_map(|word| word.split_once('=')) {
        let (kind, name) = path.split_once('.').unwrap();
        let amounts = if kind == "limits" { &mut parsed.limits } else { &mut parsed.requests };
        amounts.insert(name.to_owned(), amount.to_owned());
    }
    parsed
}

fn set_spec(s: &mut Snapshot, text: &str) {
    s.desired.template.resources = (&resources(text)).into();
    s.revision = pod_revision(&s.desired);
}

/// Returns a cluster with one shard and one replica whose `spec.resources` has just changed. Like Pods from release
/// 0.3.0, its Pods lack the annotation that records their original `spec.resources`.
fn with_changed_resources(before: &str, after: &str) -> Snapshot {
    let mut s = parse_world(&["cluster 1x1 healthy"]).unwrap();
    set_spec(&mut s, before);
    s.recorded.shape = Some(DataLayout { shards: 1, revision: s.revision.clone() });
    for pod in s.kubernetes.pods.values_mut() {
        let requested = resources(before).with_default_requests();
        pod.revision = s.revision.clone();
        pod.resources =
            PodResources { applied: Some(requested.clone()), requested, ..PodResources::default() };
    }
    set_spec(&mut s, after);
    s
}

fn pod<'a>(s: &'a mut Snapshot, name: &str) -> &'a mut PodResources {
    &mut s.kubernetes.pods.get_mut(&PodName::new(name)).unwrap().resources
}

/// Marks a Pod's resize from `SMALL_LIMIT` to `LARGE_LIMIT` as requested but not yet applied.
fn request_resize<'a>(s: &'a mut Snapshot, name: &str) -> &'a mut PodResources {
    let attempt = ResizeAttempt { to: resources(LARGE_LIMIT), since: s.now, rejection: None };
    let pod = pod(s, name);
    pod.recorded = Some(resources(SMALL_LIMIT));
    pod.requested = attempt.to.with_default_requests();
    pod.attempt = Some(attempt);
    pod
}

/// Acts as the kubelet, and applies the requested resources.
fn apply_resize(pod: &mut PodResources) {
    pod.applied = Some(pod.requested.clone());
}

fn plan_text(s: &mut Snapshot) -> String {
    add_rollout(s);
    plan(s, &FailureBackoff::default()).to_string()
}

fn steps(s: &mut Snapshot) -> Vec<StepKind> {
    add_rollout(s);
    plan(s, &FailureBackoff::default()).steps.iter().map(|proposal| proposal.step.kind()).collect()
}

fn resize_failure(s: &mut Snapshot, name: &str) -> Option<String> {
    add_rollout(s);
    match &s.rollout.resizes[&s.kubernetes.pods[&PodName::new(name)].uid] {
        Resize::Failed(why) => Some(why.clone()),
        _ => None,
    }
}

#[test]
fn changes_in_place() {
    for (before, after) in [
        (SMALL_LIMIT, LARGE_LIMIT),
        (SMALL_LIMIT, "limits.memory=1Gi requests.memory=256Mi requests.cpu=100m"),
        ("limits.memory=256Mi requests.memory=64Mi", LARGE_LIMIT),
        ("requests.cpu=2", "requests.cpu=0.5"),
        ("limits.memory=1Gi limits.cpu=1", "limits.memory=1.1Gi limits.cpu=2"),
    ] {
        assert_eq!(
            steps(&mut with_changed_resources(before, after)),
            [StepKind::ResizePod],
            "{before} to {after}"
        );
    }
}

#[test]
fn changes_that_replace_pods() {
    for (before, after) in [
        (LARGE_LIMIT, SMALL_LIMIT),
        (SMALL_LIMIT, "limits.memory=1Gi requests.memory=64Mi"),
        ("requests.cpu=1", "requests.cpu=1 limits.memory=1Gi"),
        ("", "requests.cpu=1"),
        (SMALL_LIMIT, "limits.memory=1Gi limits.cpu=1"),
        ("limits.memory=256Mi requests.cpu=1", LARGE_LIMIT),
        (SMALL_LIMIT, "limits.memory=1Gi limits.ephemeral-storage=1Gi"),
    ] {
        assert_eq!(
            steps(&mut with_changed_resources(before, after)),
            [StepKind::CreatePod],
            "{before} to {after}"
        );
    }
    let mut s = with_changed_resources(SMALL_LIMIT, LARGE_LIMIT);
    s.desired.template.restarted_at = Some("now".to_owned());
    set_spec(&mut s, LARGE_LIMIT);
    assert_eq!(steps(&mut s), [StepKind::CreatePod]);
}

#[test]
fn limit_range_defaults_are_ignored() {
    let mut s = with_changed_resources(SMALL_LIMIT, LARGE_LIMIT);
    for name in [PRIMARY, REPLICA] {
        let pod = pod(&mut s, name);
        pod.requested = resources("limits.memory=256Mi requests.memory=256Mi limits.cpu=1 requests.cpu=10m");
        apply_resize(pod);
    }
    assert_eq!(steps(&mut s), [StepKind::ResizePod]);
}

#[test]
fn primary_follows_its_replica() {
    let mut s = with_changed_resources(SMALL_LIMIT, LARGE_LIMIT);
    assert!(plan_text(&mut s).starts_with(&format!("resize {REPLICA}")));
    request_resize(&mut s, REPLICA);
    assert_eq!(steps(&mut s), []);
    apply_resize(pod(&mut s, REPLICA));
    assert_eq!(steps(&mut s), [StepKind::ResizePod], "the resize can be undone until all members have it");
    apply_resize(request_resize(&mut s, PRIMARY));
    assert_eq!(steps(&mut s), [StepKind::CompleteResize; 2]);
}

#[test]
fn resize_waits_for_a_loan() {
    let mut s = with_changed_resources(SMALL_LIMIT, "limits.memory=320Mi");
    let (since, replica) = (s.now, pod(&mut s, REPLICA));
    let own = replica.requested.memory().unwrap();
    let loan = Loan { own, bytes: 200 << 20, state: LoanState::Open, since };
    (replica.loan, replica.requested) = (Some(loan), replica.requested.with_memory(loan.grown()));
    apply_resize(replica);
    assert_eq!(resize_failure(&mut s, REPLICA), None, "the loan should not count as a larger limit");
    assert!(!steps(&mut s).contains(&StepKind::ResizePod));
}

#[test]
fn retries_request_after_operator_crash() {
    let mut s = with_changed_resources(SMALL_LIMIT, LARGE_LIMIT);
    request_resize(&mut s, REPLICA).requested = resources(SMALL_LIMIT).with_default_requests();
    s.now = s.now.plus_ms(600_000);
    assert!(plan_text(&mut s).starts_with(&format!("resize {REPLICA}")));
}

#[test]
fn fallback_names_its_cause() {
    let mut s = with_changed_resources(SMALL_LIMIT, LARGE_LIMIT);
    let condition = |is_infeasible| Some(ResizeCondition { is_infeasible, message: "no room".to_owned() });
    request_resize(&mut s, REPLICA).condition = condition(true);
    assert!(resize_failure(&mut s, REPLICA).unwrap().ends_with("Infeasible: no room"));
    pod(&mut s, REPLICA).condition = condition(false);
    assert_eq!(resize_failure(&mut s, REPLICA), None);
    s.now = s.now.plus_ms(30_000);
    assert!(resize_failure(&mut s, REPLICA).unwrap().ends_with("30 s: no room"));
    pod(&mut s, PRIMARY).applied = None;
    assert!(resize_failure(&mut s, PRIMARY).unwrap().contains("Kubernetes 1.33"));
    assert_eq!(steps(&mut s), [StepKind::CreatePod]);
}

#[test]
fn revert_cancels_request_or_returns_memory() {
    let mut s = with_changed_resources(SMALL_LIMIT, SMALL_LIMIT);
    request_resize(&mut s, REPLICA);
    assert_eq!(steps(&mut s), [StepKind::ResizePod]);
    apply_resize(pod(&mut s, REPLICA));
    assert_eq!(steps(&mut s), [StepKind::ReturnMemory]);
}

#[test]
fn pod_with_added_request_shrinks_before_it_is_replaced() {
    let mut s = with_changed_resources(SMALL_LIMIT, SMALL_LIMIT);
    let replica = request_resize(&mut s, REPLICA);
    let to = resources("limits.memory=1Gi requests.cpu=1");
    replica.requested = to.with_default_requests();
    replica.attempt.as_mut().unwrap().to = to;
    apply_resize(replica);
    assert_eq!(steps(&mut s), [StepKind::ReturnMemory]);
    pod(&mut s, REPLICA).requested = resources("limits.memory=256Mi requests.cpu=1").with_default_requests();
    apply_resize(pod(&mut s, REPLICA));
    assert_eq!(steps(&mut s), [StepKind::CreatePod]);
}

#[test]
fn revert_replaces_pod_that_cannot_shrink() {
    for (lines, why) in [
        (["pod 0-1 memory=1073741824", "worker w1 old"], "Kubernetes 1.34"),
        (["pod 0-1 memory=1073741824", "node 0-1 used=500000000 config.maxmemory=600000000"], "outgrown"),
    ] {
        let mut s = with_changed_resources(SMALL_LIMIT, SMALL_LIMIT);
        change_world(&mut s, &["pod 0-1 worker=w1"]).unwrap();
        change_world(&mut s, &lines).unwrap();
        apply_resize(request_resize(&mut s, REPLICA));
        assert!(resize_failure(&mut s, REPLICA).unwrap().contains(why));
        assert!(!steps(&mut s).contains(&StepKind::ReturnMemory));
    }
}

#[test]
fn repair_never_uses_template_that_is_too_small() {
    let plan_with = |primary: &str| {
        let mut s = with_changed_resources(LARGE_LIMIT, SMALL_LIMIT);
        s.desired.source = SpecSource::PreviousTemplate;
        change_world(&mut s, &["pod 0-0 memory=1073741824", "pod 0-1 absent", primary]).unwrap();
        plan_text(&mut s)
    };
    assert!(plan_with("node 0-0 used=1000000 config.maxmemory=600000000").contains("create valkey-c-0-"));
    let outgrown = plan_with("node 0-0 used=500000000 config.maxmemory=600000000");
    assert!(!outgrown.contains("create valkey-c-0-") && outgrown.contains("has outgrown"), "{outgrown}");
}

#[test]
fn growth_never_purges() {
    let mut s = with_changed_resources(SMALL_LIMIT, LARGE_LIMIT);
    s.desired.purge = true;
    assert_eq!(steps(&mut s), [StepKind::ResizePod]);
    pod(&mut s, PRIMARY).applied = None;
    pod(&mut s, REPLICA).applied = None;
    assert_eq!(steps(&mut s), [StepKind::CreatePod]);
    set_spec(&mut s, "limits.memory=128Mi");
    assert_eq!(steps(&mut s), [StepKind::PurgeKeys]);
}

#[test]
fn backlog_growth_waits_for_maxmemory() {
    let mut s = with_changed_resources(LARGE_LIMIT, LARGE_LIMIT);
    let full = "node 0-0 config.maxmemory=174483046 config.repl-backlog-size=8388608 used=174000000";
    change_world(&mut s, &["pod 0-0 memory=1073741824", "pod 0-1 memory=268435456", full]).unwrap();
    assert!(!plan_text(&mut s).contains("repl-backlog-size"));
    change_world(&mut s, &["pod 0-1 memory=1073741824"]).unwrap();
    assert!(plan_text(&mut s).contains("repl-backlog-size"));
}

#[test]
fn backlog_fits_smallest_member() {
    let mut s = with_changed_resources(LARGE_LIMIT, LARGE_LIMIT);
    let replacement = "node 0-1 config.repl-backlog-size=33554432";
    change_world(&mut s, &["pod 0-0 memory=268435456", "pod 0-1 memory=1073741824", replacement]).unwrap();
    let plan = plan_text(&mut s);
    assert!(plan.lines().any(|step| step.contains(REPLICA) && step.contains("repl-backlog-size")), "{plan}");
}
