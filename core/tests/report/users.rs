//! Tests how problems with users and their passwords are reported.

use testkit::plan_world;
use valkey_cluster_core::api::ValkeyClusterStatus;
use valkey_cluster_core::model::advice::Warning;
use valkey_cluster_core::report::types::Report;

use super::clusters::report_for;

/// A problem with one user's password does not affect the other users' clients.
#[test]
fn invalid_user_keeps_cluster_ready() {
    let world = ["cluster 3x1 healthy", "all nodes has=app has=eve", "user app missing", "user eve"];
    let status = report_for(&plan_world::parse_world(&world).unwrap(), None).status;
    let find = |type_: &str| status.conditions.iter().find(|c| c.type_ == type_).unwrap();
    assert_eq!((find("Ready").status.as_str(), find("UsersReady").status.as_str()), ("True", "False"));
    assert_eq!(
        (status.state.unwrap().to_string().as_str(), status.reason.as_str()),
        ("Ready", "UserRefused")
    );
    assert_eq!(
        (status.message.as_str(), &find("UsersReady").message),
        ("app has no password", &status.message)
    );
}

#[test]
fn warns_once_about_password_newline() {
    let mut s = plan_world::parse_world(&["cluster 3x1 healthy", "all nodes has=app", "user app"]).unwrap();
    s.secrets.password_warnings =
        [Warning { advice: "spec.users: it ends with a newline".into(), id: "app/logins/a".into() }].into();
    let first = report_for(&s, None);
    let users = first.status.conditions.iter().find(|c| c.type_ == "UsersReady").unwrap();
    assert!(
        users.status == "True" && users.message.ends_with("; spec.users: it ends with a newline"),
        "{users:?}"
    );
    let warnings =
        |report: &Report| report.events.iter().filter(|e| e.reason == "PasswordEndsWithNewline").count();
    assert_eq!((warnings(&first), warnings(&report_for(&s, Some(&first.status)))), (1, 0));
    assert_eq!(first.status.state.unwrap().to_string(), "Ready");
}

#[test]
fn rejected_user_always_emits_event() {
    let reported = |lines: &[&str], previous: Option<&ValkeyClusterStatus>| {
        let world = [&["cluster 3x1 healthy", "all nodes has=app"], lines].concat();
        let report = report_for(&plan_world::parse_world(&world).unwrap(), previous);
        let warnings = report.events.iter().filter(|e| e.warning && e.reason != "KnownFault");
        let notes: Vec<String> = warnings.map(|e| format!("{}: {}", e.reason, e.note)).collect();
        (notes, report.status)
    };
    let (nothing, baseline) = reported(&["user app"], None);
    assert_eq!(nothing, [""; 0]);
    let no_password = "UserRefused: app has no password";
    let (first, refused) = reported(&["user app missing"], Some(&baseline));
    assert_eq!(first, [no_password], "the Degraded event should not duplicate the warning");
    assert_eq!(
        reported(&["user app missing"], Some(&refused)).0,
        [""; 0],
        "the warning should not be repeated"
    );
    let (after_loss, lost) = reported(&["user app missing", "dead 1-0 Refused"], Some(&baseline));
    assert_eq!(after_loss.len(), 2, "{after_loss:?}");
    assert!(after_loss[0].starts_with("PrimaryLost: ") && after_loss[1] == no_password, "{after_loss:?}");
    let both = reported(&["user app missing", "user eve missing", "dead 1-0 Refused"], Some(&lost)).0;
    assert_eq!(
        both,
        ["UserRefused: app has no password; eve has no password"],
        "a changed message should emit a new event"
    );
    let slow = reported(&["user app", "node 1-0 lacks=app"], Some(&baseline)).0;
    assert_eq!(slow, [""; 0], "pending users should not cause a warning");
    assert_eq!(reported(&["user app"], Some(&refused)).0, [""; 0]);
}
