//! Parses the test case lines for users and passwords.

use valkey_cluster_core::model::acl::{Passwords, User, expected_line};
use valkey_cluster_core::model::generated_secret::GeneratedSecret;
use valkey_cluster_core::model::{Moment, NodeReport, Observed, Snapshot};
use valkey_cluster_core::plan::analysis::users;

use super::base::NOW;
use super::words::ParseResult;

/// Adds a user to the spec and to every node. With `missing`, the user's passwords cannot be found. A
/// trailing `databases=0,1` restricts the user to those databases in the spec, but not yet on the
/// nodes.
pub(super) fn add_user(s: &mut Snapshot, name: &str, words: &[&str]) {
    let ids = words.last().and_then(|word| word.strip_prefix("databases="));
    let databases = ids.map(|ids| ids.split(',').filter_map(|id| id.parse().ok()).collect());
    let words = words.iter().filter(|word| !word.starts_with("databases="));
    let words: Vec<String> = words.map(|w| (*w).to_owned()).collect();
    if words == ["missing"] {
        let passwords = Passwords::In { secret: "c-users".into(), keys: vec![name.into()] };
        s.desired
            .users
            .insert(name.into(), User { enabled: true, passwords, rules: Vec::new(), databases: None });
        s.secrets.user_passwords.insert(name.into(), Err(format!("{name} has no password").into()));
        return;
    }
    if words == ["generated"] {
        let passwords = Passwords::Generated { secret: format!("valkey-c-{name}") };
        s.desired
            .users
            .insert(name.into(), User { enabled: true, passwords, rules: Vec::new(), databases: None });
        s.secrets.generated.insert(name.into(), GeneratedSecret::Missing);
        return;
    }
    let user_spec = User { enabled: true, passwords: Passwords::Any, rules: words, databases };
    let line = expected_line(&users::user_acl_rules(&user_spec, &[])).unwrap_or_default();
    s.desired.users.insert(name.into(), user_spec);
    for observed in s.valkey.nodes.values_mut() {
        if let Observed::Reported(node) = observed {
            node.users.get_or_insert_default().insert(name.into(), line.clone());
        }
    }
}

/// Changes the system users' Secret. `former` keeps a previous password, `asked` requests a rotation, and
/// `exporters-since` dates the exporter's password to now. Any other word names a new set of passwords.
pub(super) fn apply_passwords(s: &mut Snapshot, word: &str) {
    let hashes = s.secrets.system_users.get_or_insert_default();
    match word {
        "former" => hashes.former = true,
        "asked" => hashes.renew = Some("a user asks".into()),
        "exporters-since" => hashes.exporter_since = Moment(NOW),
        generation => *hashes = super::base::password_hashes(generation),
    }
}

/// Changes the users that a node reports. `lacks=app` removes a user, `has=eve` adds one, and
/// `users=hidden` leaves the users unknown. `takes=old,new` sets the system passwords that the node
/// accepts, and `login=new` the one that it replicates with.
pub(super) fn apply_node_users(n: &mut NodeReport, key: &str, value: &str) -> ParseResult {
    let (version, replication_enabled) = (n.version, n.replication_enabled);
    let acl_users = n.users.get_or_insert_default();
    match key {
        "lacks" => drop(acl_users.remove(value)),
        "has" => drop(acl_users.insert(value.into(), "on nopass resetchannels -@all".into())),
        "takes" => {
            let generations: Vec<&str> = value.split(',').collect();
            acl_users.extend(super::base::acl_list(&generations, version, replication_enabled));
        }
        "login" => n.primary_password = Some(format!("replication-{value}")),
        "users" => n.users = None,
        _ => return Err(format!("unknown word {key:?}")),
    }
    Ok(())
}
