//! Tests the plans of small clusters as text: a few lines describe a cluster, below them is the
//! plan that the rules make (`cases/*.txt`). Also tests how many evictions such clusters
//! allow.
//!
//! `UPDATE_EXPECTED=1 cargo test -p valkey-cluster-core --test planner` rewrites the plans: read
//! the difference before you commit it.

use std::fmt::Write as _;

use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use testkit::{cases, plan_world};
use valkey_cluster_core::model::{ApiStep, FailureBackoff, NodeStep, Observed, PodUid, Snapshot, Step};
use valkey_cluster_core::plan::analysis::evictions;
use valkey_cluster_core::plan::plan;
use valkey_cluster_core::resources;
use valkey_cluster_core::view::ClusterView;

/// Separates a case from its plan.
const RULER: &str = "----\n";

#[test]
fn every_case_gives_its_plan() {
    cases::compare_with_generated("core/tests/planner/cases", |file, text| {
        let mut parts = text.split("\ncase ");
        let mut out = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let question = part.split_once(RULER).map_or(part, |(question, _)| question).trim_end();
            let mut lines = question.lines().map(|l| l.split('#').next().unwrap_or_default().trim());
            let title = lines.next().unwrap_or_default();
            let lines: Vec<&str> = lines.filter(|l| !l.is_empty()).collect();
            let snapshot = plan_world::parse_world(&lines).map_err(|why| format!("case {title}: {why}"))?;
            let got = plan(&snapshot, &FailureBackoff::default());
            if let Some(harm) = got.steps.iter().find(|p| file == LIES && !is_harmless(&p.step, &snapshot)) {
                return Err(format!("case {title}: {} is done because of a lie", harm.step));
            }
            write!(out, "\ncase {question}\n{RULER}{got}").unwrap();
        }
        Ok(out)
    });
}

/// The cases with nodes that report false data.
const LIES: &str = "lies";

/// Whether a step is acceptable as the result of a false report: introductions and labels that can
/// be undone, and `CLUSTER FORGET` of an id that its own node no longer uses.
fn is_harmless(step: &Step, s: &Snapshot) -> bool {
    match step {
        Step::Node(NodeStep::Meet { .. }) | Step::Api(ApiStep::SetGate { .. } | ApiStep::SetRole { .. }) => {
            true
        }
        Step::Node(NodeStep::Forget { id, .. }) => {
            let its_pod = PodUid::new(id.as_str().replacen('n', "u", 1));
            s.valkey.nodes.get(&its_pod).and_then(Observed::reported).is_some_and(|report| report.id != *id)
        }
        _ => false,
    }
}

/// A cluster, the lines that change it, and how many Pods may be evicted at once.
type Allowed = (&'static str, &'static [&'static str], usize);

/// One serving member may be evicted while every shard is whole, and none while a shard has a
/// stopping member or lacks a copy. A drain goes on with the members of whole shards, unless a
/// shard is about to get its second copy.
#[test]
fn evictions_wait_for_the_data() {
    let cases: &[Allowed] = &[
        ("cluster 3x1 healthy", &[], 1),
        ("cluster 1x0 healthy", &[], 1),
        ("cluster 3x1 healthy", &["member 0-2"], 1),
        ("cluster 3x1 healthy", &["member 0-2", "pod 0-1 terminating"], 0),
        (
            "cluster 3x1 healthy",
            &[
                "member 0-2",
                "pod 0-1 terminating",
                "node 0-1 config.cluster-announce-human-nodename=released:u0-1",
            ],
            1,
        ),
        ("cluster 1x1 healthy", &["pod 0-1 terminating"], 0),
        ("cluster 3x1 healthy", &["pod 0-1 disrupted"], 0),
        ("cluster 3x1 healthy", &["pod 0-1 gate=false", "node 0-1 link=syncing"], 0),
        ("cluster 3x1 healthy", &["pod 0-1 absent"], 0),
        ("cluster 3x1 healthy", &["node 0-0 silent=Timeout"], 0),
        (
            "cluster 3x1 healthy",
            &["pod 0-1 absent", "pod 0-0 worker=w1", "pod 1-1 worker=w2", "worker w2 cordoned"],
            0,
        ),
        (
            "cluster 3x1 healthy",
            &[
                "pod 0-1 pending",
                "pod 0-1 worker=none trouble=Unschedulable",
                "pod 0-0 worker=w1",
                "pod 1-1 worker=w2",
                "worker w2 cordoned",
            ],
            1,
        ),
        (
            "cluster 3x2 healthy",
            &[
                "pod 0-2 absent",
                "pod 0-0 worker=w1",
                "pod 0-1 worker=w3",
                "pod 1-1 worker=w2",
                "worker w2 cordoned",
            ],
            1,
        ),
        (
            "cluster 3x1 healthy",
            &["pod 0-1 absent", "pod 0-0 worker=w2", "pod 1-1 worker=w2", "worker w2 cordoned"],
            0,
        ),
        ("cluster 3x2 healthy", &["spec shards=2", "pod 2-2 absent"], 1),
        ("cluster 3x1 healthy", &["spec shards=2", "pod 2-1 absent"], 0),
        ("cluster 1x0 healthy", &["pod 0-0 modules=/a.so", "spec modules=/a.so"], 1),
        ("cluster 1x0 healthy", &["pod 0-0 modules=/a.so"], 0),
        ("cluster 1x0 healthy", &["spec grace=30", "node 0-0 data=1000", "past sync 1000 10000"], 1),
        ("cluster 1x0 healthy", &["spec grace=30", "node 0-0 data=2000", "past sync 1000 10000"], 0),
    ];
    for (cluster, lines, allowed) in cases {
        let world: Vec<&str> = [*cluster].into_iter().chain(lines.iter().copied()).collect();
        let s = plan_world::parse_world(&world).unwrap();
        let budget = resources::build_disruption_budget(
            &s.desired,
            evictions::allowed_evictions(&ClusterView::new(&s)),
        )
        .spec
        .unwrap();
        let Some(IntOrString::Int(least)) = budget.min_available else { panic!("{budget:?}") };
        assert_eq!(s.serving().saturating_sub(usize::try_from(least).unwrap()), *allowed, "{world:?}");
        let spares_unready = budget.unhealthy_pod_eviction_policy.as_deref() == Some("IfHealthyBudget");
        assert_eq!(spares_unready, *allowed == 0, "{world:?}");
    }
}
