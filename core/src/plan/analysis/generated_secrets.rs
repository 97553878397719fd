//! Decides what generated Secrets should say and when they are rotated. Distinguishes a Secret that has not been
//! generated yet from one that was deleted while applications still use its password.

use std::collections::{BTreeMap, BTreeSet};

use crate::model::acl::password_digests;
use crate::model::addresses::external::ServiceTarget;
use crate::model::generated_secret::{ConnectionDetails, GeneratedSecret};
use crate::model::{Advice, Snapshot, TlsMode};
use crate::view::ClusterView;

/// Returns how applications can connect now. While the slot owners do not tell, the `published` details stand, or
/// else those of the spec.
pub(crate) fn current_details(
    v: &ClusterView<'_>,
    published: Option<ConnectionDetails>,
) -> ConnectionDetails {
    let s = v.snapshot;
    let owners = v.responding().filter(|(_, node)| !node.slots().is_empty());
    let modes: BTreeSet<Option<TlsMode>> = owners
        .map(|(m, node)| if m.pod.has_certificates { TlsMode::of(node) } else { Some(TlsMode::Plain) })
        .collect();
    let running = modes.first().copied().flatten().filter(|_| modes.len() == 1);
    let requested = if s.desired.template.tls.is_some() { TlsMode::Tls } else { TlsMode::Plain };
    let has_single_primary = !s.recorded.formation_complete
        || published.is_some_and(|published| published.is_standalone)
        || (s.recorded.shards_with_slots.len() == 1
            && s.kubernetes.service(ServiceTarget::Primary).is_some());
    ConnectionDetails {
        tls: running.or(published.map(|published| published.tls)).unwrap_or(requested),
        is_standalone: s.desired.access.has_standalone_clients && has_single_primary,
    }
}

/// Whether the rotation annotation differs from `last_rotation`, the value last applied to a Secret, and from the
/// `earlier` ones. So neither reverting nor removing the annotation triggers a rotation.
pub(crate) fn is_rotation_requested(s: &Snapshot, last_rotation: &str, earlier: &[String]) -> bool {
    let request = &s.requests.password_rotation;
    !request.is_empty() && request != last_rotation && !earlier.contains(request)
}

/// Whether this user's missing Secret may be created: it never existed, or a password rotation was requested after
/// the last one that the status records for it.
pub(crate) fn may_create_secret(s: &Snapshot, user: &str) -> bool {
    let recorded = generated_secret_name(s, user).and_then(|name| s.recorded.generated_secrets.get(name));
    recorded.is_none_or(|last_rotation| is_rotation_requested(s, last_rotation, &[]))
}

fn generated_secret_name<'a>(s: &'a Snapshot, user: &str) -> Option<&'a str> {
    s.desired.users.get(user)?.generated_secret()
}

/// Returns a message for each generated Secret that needs the user's attention.
pub(crate) fn problems(v: &ClusterView<'_>) -> Vec<Advice> {
    let s = v.snapshot;
    let (key, mut problems) = (&s.desired.key, Vec::new());
    for (user, state) in &s.secrets.generated {
        let name = generated_secret_name(s, user).unwrap_or_default();
        match state {
            GeneratedSecret::Foreign => problems.push(Advice::new(
                format!("spec.users: the Secret {name} was not generated for {user}, so it is left unchanged and unused"),
                "choose another passwordSecret.name, or remove generate and list its keys",
            )),
            GeneratedSecret::Missing if !may_create_secret(s, user) => problems.push(Advice::new(
                format!("spec.users: the generated Secret {name} was deleted, and {}", describe_logins(v, user)),
                format!(
                    "restore it, or replace the password and restart the applications: kubectl valkey \
                     rotate-passwords {} -n {} --generated",
                    key.name, key.namespace
                ),
            )),
            GeneratedSecret::Missing | GeneratedSecret::Present { .. } => {}
        }
    }
    problems
}

/// Says whether the slot owners still have a password for the user whose Secret was deleted.
fn describe_logins(v: &ClusterView<'_>, user: &str) -> &'static str {
    let mut acls = v.responding_owners().filter_map(|node| node.users.as_ref()).peekable();
    let has_password = acls.peek().is_some()
        && acls.all(|acl| acl.get(user).is_some_and(|line| password_digests(line).next().is_some()));
    if has_password {
        "the nodes still accept its password"
    } else {
        "not every node has its password any more, so logins fail"
    }
}

/// Returns `status.generatedSecrets`: for each Secret name, the value of the rotation annotation that was last
/// handled for it. While a rotation is in progress or the Secret is missing, the recorded value is kept.
pub(crate) fn rotations_to_record(s: &Snapshot) -> BTreeMap<String, String> {
    let mut rotations = BTreeMap::new();
    for user in s.desired.users.keys() {
        let Some(name) = generated_secret_name(s, user) else { continue };
        let last_rotation = match s.secrets.generated.get(user) {
            Some(GeneratedSecret::Present { rotation, earlier_rotations, next: None, .. }) => {
                earlier_rotations
                    .iter()
                    .find(|used| **used == s.requests.password_rotation)
                    .or(Some(rotation))
            }
            Some(_) | None => s.recorded.generated_secrets.get(name),
        };
        rotations.extend(last_rotation.map(|last_rotation| (name.to_owned(), last_rotation.clone())));
    }
    rotations
}
