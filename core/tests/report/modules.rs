//! Tests the module warnings, none of which affects readiness.

use valkey_cluster_core::api::State;
use valkey_cluster_core::model::Snapshot;
use valkey_cluster_core::model::modules::{Module, ModuleOptions};

use super::clusters::{change_node, formed, healthy_status, member_positions, report_for};

/// Returns a notice's message, if present. Asserts that the cluster is Ready and that the notice comes
/// with an event.
fn condition_message(s: &Snapshot, type_: &str) -> Option<String> {
    let report = report_for(s, Some(&healthy_status()));
    assert_eq!(report.status.state, Some(State::Ready));
    let condition = report.status.conditions.into_iter().find(|c| c.type_ == type_);
    assert_eq!(report.events.iter().any(|event| event.reason == type_), condition.is_some());
    condition.map(|c| c.message)
}

fn with_module(name: &str, handles_io_errors: bool, args: &[&str]) -> Snapshot {
    let mut s = formed(1);
    let args = args.iter().map(ToString::to_string).collect();
    s.desired.template.modules = vec![Module { path: "/a.so".to_owned(), args }];
    for (shard, index) in member_positions(1) {
        let options = ModuleOptions { handles_io_errors, handles_async_load: true };
        change_node(&mut s, shard, index, |n| n.modules.options = [(name.to_owned(), options)].into());
    }
    s
}

#[test]
fn warns_about_bundle_without_modules() {
    let warns = |image: &str, mut s: Snapshot| {
        image.clone_into(&mut s.desired.template.image);
        condition_message(&s, "ModulesNotLoaded").is_some()
    };
    for image in ["valkey/valkey-bundle", "mirror:5000/valkey-bundle:9.1", "valkey-bundle@sha256:00"] {
        assert!(warns(image, formed(1)), "{image}");
        assert!(!warns(image, with_module("json", true, &[])), "{image}");
    }
    assert!(!warns("valkey-bundle/valkey:9.1", formed(1)));
}

#[test]
fn reports_module_limitations() {
    let limit = |s: Snapshot| condition_message(&s, "ModuleLimited");
    assert_eq!(limit(with_module("json", true, &[])), None);
    assert!(limit(with_module("old", false, &[])).unwrap().contains("Module old does not declare"));
    assert!(limit(with_module("search", true, &[])).unwrap().contains("add --use-coordinator"));
    assert_eq!(limit(with_module("search", true, &["--use-coordinator"])), None);
}

#[test]
fn reports_search_module_deadlock_bug() {
    let warns = |version: u32| {
        let mut s = with_module("search", true, &["--use-coordinator"]);
        change_node(&mut s, 0, 0, |n| n.modules.search_version = version);
        let conditions = report_for(&s, Some(&healthy_status())).status.conditions;
        conditions
            .iter()
            .any(|c| c.type_ == "KnownFault" && c.message.contains("valkey-search 1.2.1 can hang"))
    };
    assert_eq!([0x01_02_01, 0x01_03_00, 10_000].map(warns), [true, false, false]);
}
