//! Valkey users: their `ACL SETUSER` rules and their `ACL LIST` lines.
//!
//! A node lists a user's rules in a normalized order (measured on Valkey 8.0.1, 8.1.1 and 9.1.2). For
//! simple rules, the operator computes the expected line. For other rules, it reads the line back right
//! after setting them and stores it for later comparison.

use std::collections::{BTreeMap, BTreeSet};

use super::ids::{Moment, NodeId};

/// The journal Pod's user, which exists on shards that are open to clients if `spec.backup.continuous` is set.
pub const JOURNAL_USER: &str = "_journal";

/// A hex-encoded SHA-256 password hash, as Valkey stores it.
pub type Digest = String;

/// An entry in `spec.users`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct User {
    /// Whether the user may log in.
    pub enabled: bool,
    /// The passwords that are accepted.
    pub passwords: Passwords,
    /// Permissions for keys, channels and commands, in the syntax of `ACL SETUSER`.
    pub rules: Vec<String>,
    /// The databases that the user is limited to; `None` allows all.
    pub databases: Option<BTreeSet<u32>>,
}

impl User {
    /// Returns the name of the Secret that the operator generates for this user.
    pub fn generated_secret(&self) -> Option<&str> {
        match &self.passwords {
            Passwords::Generated { secret } => Some(secret),
            Passwords::None | Passwords::Any | Passwords::In { .. } => None,
        }
    }

    /// Whether the user can log in with any password, through either `passwords` or a `nopass` rule.
    pub fn is_open(&self) -> bool {
        self.passwords == Passwords::Any || needs_no_password(self.rules.iter().map(String::as_str))
    }
}

/// Whether the rules include `nopass`.
fn needs_no_password<'a>(mut rules: impl Iterator<Item = &'a str>) -> bool {
    rules.any(|rule| rule.eq_ignore_ascii_case("nopass"))
}

/// The passwords that a user can log in with.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Passwords {
    /// No password is accepted.
    None,
    /// Any password is accepted (`nopass`).
    Any,
    /// The passwords stored under these keys in a Secret.
    In {
        /// Name of the Secret, in the cluster's namespace.
        secret: String,
        /// Keys of the Secret.
        keys: Vec<String>,
    },
    /// The passwords that the operator generates.
    Generated {
        /// Name of the Secret that stores the passwords.
        secret: String,
    },
}

/// Password hashes of the system users, which the operator creates for its own components.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SystemUserHashes {
    /// Password of the operator's user.
    pub operator: Digest,
    /// Whether the Secret also holds the operator's previous password, which some nodes may still require.
    pub former: bool,
    /// Password of the replication user.
    pub replication: Digest,
    /// Password of the exporter's user.
    pub exporter: Digest,
    /// Password of the backup and restore users.
    pub transfer: Digest,
    /// When the exporter's password was last changed. Exporters in older Pods still use a previous
    /// password.
    pub exporter_since: Moment,
    /// Why the Secret must be rewritten: a rotation was requested, a password is missing, or a file that the Secret
    /// provides to the Pods is outdated. `None` if it is up to date.
    pub renew: Option<String>,
}

/// Users of one node: name → the rest of the user's line in `ACL LIST`.
pub type AclList = BTreeMap<String, String>;

/// Returns the key for this user's rules in [`AppliedValues`]. The prefix distinguishes it from a setting's name.
pub fn applied_key(user: &str) -> String {
    format!("user {user}")
}

/// A user's rules in `ACL SETUSER` syntax, with the expected `ACL LIST` line if it can be computed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AclRules {
    /// The `ACL SETUSER` arguments, one rule per element.
    pub words: Vec<String>,
    /// The expected `ACL LIST` line after the username; `None` if it cannot be computed.
    line: Option<String>,
}

impl AclRules {
    /// Creates the rules and computes the expected line.
    pub fn new(words: Vec<String>) -> Self {
        Self { line: expected_line(&words), words }
    }
}

/// Joins the rules into a single string, as stored in [`AppliedValues`].
pub fn rules_text(rules: &[String]) -> String {
    rules.join(" ")
}

/// The outcome of each `CONFIG SET` or `ACL SETUSER`: `(node, key) → (value set, value read back or error)`.
/// The key is a setting's name or a user's `applied_key`.
pub type AppliedValues = BTreeMap<(NodeId, String), (String, Result<String, String>)>;

/// Returns the node's error message if it rejected exactly these rules.
pub fn stored_refusal<'a>(
    node: &NodeId,
    user: &str,
    rules: &AclRules,
    applied: &'a AppliedValues,
) -> Option<&'a str> {
    let (set, reply) = applied.get(&(node.clone(), applied_key(user)))?;
    reply.as_ref().err().filter(|_| *set == rules_text(&rules.words)).map(String::as_str)
}

/// Whether the user's `ACL LIST` line on this node matches the rules: it equals either the computed line or the
/// line that was read back after these rules were set.
pub fn is_in_effect(
    node: &NodeId,
    user: &str,
    acl_line: Option<&String>,
    rules: &AclRules,
    applied: &AppliedValues,
) -> bool {
    let Some(acl_line) = acl_line else { return false };
    if rules
        .line
        .as_ref()
        .is_some_and(|line| acl_line == line || comparable_words(acl_line).eq(line.split(' ')))
    {
        return true;
    }
    let last_applied = applied.get(&(node.clone(), applied_key(user)));
    last_applied.is_some_and(|(set, read_back)| {
        *set == rules_text(&rules.words) && read_back.as_ref() == Ok(acl_line)
    })
}

/// Returns the password hashes in a user's line, in the node's order.
pub fn password_digests(acl_line: &str) -> impl Iterator<Item = &str> {
    acl_line.split_whitespace().filter_map(|w| w.strip_prefix('#'))
}

/// Whether a user's line shows that the user may log in.
pub fn is_on(acl_line: &str) -> bool {
    acl_line.split_whitespace().next() == Some("on")
}

/// Whether a user's line shows that the user may log in with any password.
pub fn is_open(acl_line: &str) -> bool {
    is_on(acl_line) && needs_no_password(acl_line.split_whitespace())
}

/// Returns the rules that reproduce this `ACL LIST` line on another node.
pub fn rules_from_line(acl_line: &str) -> AclRules {
    let line: Vec<&str> = comparable_words(acl_line).collect();
    let words = ["reset"].iter().chain(&line).map(|word| (*word).to_owned()).collect();
    AclRules { words, line: Some(line.join(" ")) }
}

/// Returns the words of a user's line without the defaults that only some versions show:
/// `sanitize-payload` in Valkey 8.0 and 8.1, and `alldbs` in 9.1.0.
fn comparable_words(acl_line: &str) -> impl Iterator<Item = &str> {
    acl_line.split_whitespace().filter(|w| !["sanitize-payload", "alldbs"].contains(w))
}

/// Parses the lines of `ACL LIST`: `user NAME …`.
pub fn parse_user_lines<'a>(lines: impl IntoIterator<Item = &'a str>) -> AclList {
    let parse_line = |line: &'a str| line.strip_prefix("user ")?.split_once(' ');
    lines.into_iter().filter_map(parse_line).map(|(name, rest)| (name.to_owned(), rest.to_owned())).collect()
}

/// Returns the expected `ACL LIST` line for these rules. Returns `None` if it cannot be computed,
/// because the rules contain a selector or override each other.
pub fn expected_line(rules: &[String]) -> Option<String> {
    let mut user = ParsedUser::default();
    rules.iter().try_for_each(|rule| user.apply_rule(rule))?;
    Some(user.line())
}

/// State of a user while its rules are parsed.
#[derive(Default)]
struct ParsedUser {
    on: bool,
    nopass: bool,
    passwords: Vec<String>,
    keys: Patterns,
    channels: Patterns,
    databases: Option<String>,
    all_commands: bool,
    commands: Vec<String>,
}

/// Key or channel patterns.
#[derive(Default)]
struct Patterns {
    all: bool,
    list: Vec<String>,
}

impl Patterns {
    fn all() -> Self {
        Self { all: true, list: Vec::new() }
    }

    /// Adds a pattern. Returns `None` if it follows `*`, which Valkey rejects, or if an earlier entry ends with it.
    /// It may then be a duplicate, which Valkey merges in ways that are not modeled here.
    fn add(&mut self, prefix: &str, pattern: &str) -> Option<()> {
        let is_repeated = |existing: &String| existing.ends_with(pattern);
        if self.all || self.list.iter().any(is_repeated) {
            return None;
        }
        self.list.push(format!("{prefix}{pattern}"));
        Some(())
    }
}

impl ParsedUser {
    fn apply_rule(&mut self, rule: &str) -> Option<()> {
        match rule.to_ascii_lowercase().as_str() {
            "reset" => *self = Self::default(),
            "on" => self.on = true,
            "off" => self.on = false,
            "nopass" => (self.nopass, self.passwords) = (true, Vec::new()),
            "resetpass" => (self.nopass, self.passwords) = (false, Vec::new()),
            "allkeys" | "~*" => self.keys = Patterns::all(),
            "resetkeys" => self.keys = Patterns::default(),
            "allchannels" | "&*" => self.channels = Patterns::all(),
            "resetchannels" => self.channels = Patterns::default(),
            "allcommands" | "+@all" => (self.all_commands, self.commands) = (true, Vec::new()),
            "nocommands" | "-@all" => (self.all_commands, self.commands) = (false, Vec::new()),
            lower if lower == "resetdbs" || lower.starts_with("db=") => {
                self.databases = Some(lower.to_owned());
            }
            lower => return self.apply_pattern_or_command(rule, lower),
        }
        Some(())
    }

    fn apply_pattern_or_command(&mut self, rule: &str, lower: &str) -> Option<()> {
        let key = ["~", "%R~", "%W~"].iter().find_map(|p| Some((*p, rule.strip_prefix(p)?)));
        if let Some((prefix, pattern)) = key {
            return self.keys.add(prefix, pattern);
        }
        if let Some(pattern) = rule.strip_prefix('&') {
            return self.channels.add("&", pattern);
        }
        if let Some(digest) = rule.strip_prefix('#') {
            self.nopass = false;
            if !self.passwords.iter().any(|p| p == digest) {
                self.passwords.push(digest.to_owned());
            }
            return Some(());
        }
        let name = lower.strip_prefix(['+', '-'])?;
        if self.commands.iter().any(|existing| overlaps_command(existing, name)) {
            return None;
        }
        self.commands.push(lower.to_owned());
        Some(())
    }

    fn line(&self) -> String {
        let mut words: Vec<String> = vec![if self.on { "on" } else { "off" }.to_owned()];
        words.extend(self.nopass.then(|| "nopass".to_owned()));
        words.extend(self.passwords.iter().map(|p| format!("#{p}")));
        words.extend(self.keys.all.then(|| "~*".to_owned()));
        words.extend(self.keys.list.iter().cloned());
        words.push(if self.channels.all { "&*" } else { "resetchannels" }.to_owned());
        words.extend(self.channels.list.iter().cloned());
        words.extend(self.databases.clone());
        words.push(if self.all_commands { "+@all" } else { "-@all" }.to_owned());
        words.extend(self.commands.iter().cloned());
        words.join(" ")
    }
}

/// Whether an earlier rule, such as `+config|get`, overlaps with the command or subcommand `name`.
/// Different subcommands of the same command are independent.
fn overlaps_command(rule: &str, name: &str) -> bool {
    let Some(earlier) = rule.get(1..) else { return false };
    let are_distinct_subcommands = earlier.contains('|') && name.contains('|') && earlier != name;
    earlier.split('|').next() == name.split('|').next() && !are_distinct_subcommands
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rules(text: &str) -> Vec<String> {
        text.split_whitespace().map(str::to_owned).collect()
    }

    /// The expected lines were captured from Valkey 8.0.1. They are identical on 8.1.1, while 9.1.2
    /// omits `sanitize-payload`.
    #[test]
    fn predicts_line_for_simple_rules() {
        let (a, b) = ("a".repeat(64), "b".repeat(64));
        let rules_with_patterns = format!(
            "reset on #{a} #{b} ~k:* %R~r:* %W~w:* resetchannels &c:* +@read +set -get +CLIENT|setname -@dangerous"
        );
        let acl_line = format!(
            "on sanitize-payload #{a} #{b} ~k:* %R~r:* %W~w:* resetchannels &c:* -@all +@read +set -get +client|setname -@dangerous"
        );
        for (input, acl_line) in [
            (rules_with_patterns.as_str(), acl_line.as_str()),
            ("reset off nopass allkeys allchannels allcommands", "off nopass sanitize-payload ~* &* +@all"),
            ("reset on nopass +@all resetchannels", "on nopass sanitize-payload resetchannels +@all"),
            ("reset on nopass ~* +@all -debug", "on nopass sanitize-payload ~* resetchannels +@all -debug"),
            (
                "reset on nopass +select|0 +config|get +config|set",
                "on nopass sanitize-payload resetchannels -@all +select|0 +config|get +config|set",
            ),
        ] {
            let acl_line: Vec<&str> = comparable_words(acl_line).collect();
            assert_eq!(expected_line(&rules(input)), Some(acl_line.join(" ")), "{input}");
        }
    }

    /// The expected lines were captured from Valkey 9.1.2.
    #[test]
    fn last_database_rule_wins() {
        for (input, acl_line) in [
            ("reset on nopass ~* +@all db=0 db=1,2", "on nopass ~* resetchannels db=1,2 +@all"),
            ("reset on nopass ~* +@all resetdbs", "on nopass ~* resetchannels resetdbs +@all"),
        ] {
            assert_eq!(expected_line(&rules(input)).as_deref(), Some(acl_line));
        }
    }

    #[test]
    fn does_not_predict_merged_rules() {
        for complex_rules in [
            "reset on (+get ~x)",
            "reset on +get -get",
            "reset on +config +config|get",
            "reset on ~* ~a",
            "reset on %R~z %W~z",
        ] {
            assert_eq!(expected_line(&rules(complex_rules)), None, "{complex_rules}");
        }
    }

    #[test]
    fn falls_back_to_read_back_line() {
        let (node, complex_rules) = (NodeId::new("n"), AclRules::new(rules("reset on (+get ~x)")));
        let line = "on resetchannels -@all (~x resetchannels -@all +get)".to_owned();
        let mut applied = AppliedValues::new();
        assert!(!is_in_effect(&node, "u", Some(&line), &complex_rules, &applied));
        applied
            .insert((node.clone(), applied_key("u")), (rules_text(&complex_rules.words), Ok(line.clone())));
        assert!(is_in_effect(&node, "u", Some(&line), &complex_rules, &applied));
        assert!(!is_in_effect(&node, "u", Some(&"off -@all".to_owned()), &complex_rules, &applied));
        assert!(!is_in_effect(&node, "u", None, &complex_rules, &applied));
        applied.insert(
            (node.clone(), applied_key("u")),
            (rules_text(&complex_rules.words), Err("ERR no".to_owned())),
        );
        assert_eq!(stored_refusal(&node, "u", &complex_rules, &applied), Some("ERR no"));
        assert_eq!(stored_refusal(&node, "u", &AclRules::new(rules("reset on")), &applied), None);
    }

    #[test]
    fn parses_acl_list() {
        let users =
            parse_user_lines(["user default on nopass ~* &* +@all", "user a off #1 #2 -@all", "nonsense"]);
        assert_eq!(users.keys().collect::<Vec<_>>(), ["a", "default"]);
        assert_eq!(password_digests(&users["a"]).collect::<Vec<_>>(), ["1", "2"]);
        assert!(is_on(&users["default"]) && !is_on(&users["a"]));
    }
}
