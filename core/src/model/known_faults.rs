//! Known Valkey bugs, both in running versions and in upgrades or downgrades that can lose data or
//! crash nodes.
//!
//! Whether a cluster is affected depends on its data and clients, which the operator cannot know. These
//! bugs therefore only produce warnings and never block a change.
//!
//! "Fault" in a name here always means such a bug in Valkey, not a failure in the cluster.

use super::advice::{Advice, Warning};
use super::ids::Version;
use super::modules::BUNDLE;

/// A bug that can occur when a cluster changes from one version to another.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Fault {
    /// A stable name, recorded in `status.reported` once the warning has been issued.
    pub id: &'static str,
    /// The affected source versions.
    from: VersionRange,
    /// The affected target versions.
    to: VersionRange,
    /// What happens, and what to do about it.
    pub warning: &'static str,
}

/// A half-open range of versions.
type VersionRange = (Version, Version);

const MIN_VERSION: Version = Version::new(0, 0, 0);
const MAX_VERSION: Version = Version::new(u16::MAX, u16::MAX, u16::MAX);
/// The first version that encodes the lengths 16383, 2097151 and 268435455 with one byte fewer. A stream with an
/// entry of such a length cannot be copied safely between this version and earlier ones.
const LENGTH_ENCODING_CHANGED: Version = Version::new(9, 1, 0);
/// The first version that fixes the length encoding incompatibility, according to its release notes.
const LENGTH_ENCODING_FIXED: Version = Version::new(9, 1, 3);

/// A bug in a running version.
struct RunningVersionFault {
    /// A stable name, used in the warning's ID in `status.reported`.
    id: &'static str,
    /// The first affected release.
    since: Version,
    /// The first fixed release in each affected release line.
    fixed: &'static [Version],
    /// The setting that enables the bug, and the value that turns it off.
    trigger_setting: Option<(&'static str, &'static str)>,
    /// The effect, worded to follow "Valkey 1.2.3" in a message.
    effect: &'static str,
}

/// Bugs in running versions, taken from the release notes of their fixes and their CVE records.
const RUNNING_FAULTS: [RunningVersionFault; 5] = [
    RunningVersionFault {
        id: "publish",
        since: MIN_VERSION,
        fixed: &[
            Version::new(8, 0, 12),
            Version::new(8, 1, 11),
            Version::new(9, 0, 7),
            Version::new(9, 1, 3),
        ],
        trigger_setting: None,
        effect: "has a heap overflow that any client with PUBLISH can trigger (GHSA-f4q9-j22m-xqq9)",
    },
    RunningVersionFault {
        id: "maxmemory-clients",
        since: MIN_VERSION,
        fixed: &[
            Version::new(8, 0, 13),
            Version::new(8, 1, 12),
            Version::new(9, 0, 8),
            Version::new(9, 1, 4),
        ],
        trigger_setting: Some(("maxmemory-clients", "0")),
        effect: "has a vulnerability involving maxmemory-clients, which is set when there is a memory limit \
             (CVE-2026-130822)",
    },
    // The same releases fix a heap overflow in the debugger of 9.1 and 9.2 (CVE-2026-125943).
    RunningVersionFault {
        id: "script-debug",
        since: MIN_VERSION,
        fixed: &[
            Version::new(8, 0, 14),
            Version::new(8, 1, 13),
            Version::new(9, 0, 9),
            Version::new(9, 1, 5),
            Version::new(9, 2, 2),
        ],
        trigger_setting: None,
        effect: "has a use-after-free in SCRIPT DEBUG (CVE-2026-125939)",
    },
    RunningVersionFault {
        id: "hsetex",
        since: Version::new(9, 0, 2),
        fixed: &[Version::new(9, 0, 9), Version::new(9, 1, 5), Version::new(9, 2, 2)],
        trigger_setting: None,
        effect: "has an integer overflow in HSETEX (CVE-2026-125946)",
    },
    STATISTICS_CRASH,
];

/// A crash caused by per-slot statistics, reproduced with Valkey 8.0.1.
const STATISTICS_CRASH: RunningVersionFault = RunningVersionFault {
    id: "slot-stats",
    since: MIN_VERSION,
    fixed: &[Version::new(8, 0, 3), Version::new(8, 1, 1)],
    trigger_setting: Some(("cluster-slot-stats-enabled", "no")),
    effect: "crashes on the first write after a failover while cluster-slot-stats-enabled is yes",
};

impl RunningVersionFault {
    /// Returns the release with the fix if `version` is affected.
    fn fixed_in(&self, version: Version) -> Option<Version> {
        let fixed = self.fixed.iter().copied().find(|fixed| fixed.line() == version.line())?;
        (self.since <= version && version < fixed).then_some(fixed)
    }
}

/// Returns the first fixed release if `cluster-slot-stats-enabled` can crash this version.
pub fn statistics_crash_fixed_in(version: Version) -> Option<Version> {
    STATISTICS_CRASH.fixed_in(version)
}

/// Returns a warning about the known bugs in a running version, naming the release that fixes them all.
/// `setting` looks up a setting's value on the node, if known.
pub fn running_version_warning<'a>(
    version: Version,
    setting: impl Fn(&str) -> Option<&'a str>,
) -> Option<Warning> {
    let fixed = |fault: &RunningVersionFault| fault.fixed_in(version);
    let is_enabled = |fault: &&RunningVersionFault| {
        fault.trigger_setting.is_none_or(|(key, off)| setting(key).is_some_and(|v| v != off))
    };
    let applicable = RUNNING_FAULTS.iter().filter(is_enabled).filter(|fault| fixed(fault).is_some());
    let (ids, effects): (Vec<&str>, Vec<&str>) = applicable.map(|fault| (fault.id, fault.effect)).unzip();
    let newest_fix = RUNNING_FAULTS.iter().filter_map(fixed).max().filter(|_| !effects.is_empty())?;
    let advice = upgrade_advice(
        format!("Valkey {version} {}", effects.join(", and ")),
        &format!("Valkey {newest_fix}"),
    );
    Some(Warning { advice, id: format!("{version}/{}", ids.join("+")) })
}

fn upgrade_advice(fault: impl Into<String>, fixed_in: &str) -> Advice {
    Advice::new(fault, format!("set spec.image to an image with {fixed_in} or newer")).joined_by(": ")
}

/// valkey-search 1.2.1 as `INFO modules` encodes it, with one byte per component (`ValkeyVersion` in
/// the module's source).
const SEARCH_WITH_DEADLOCK: u32 = 0x01_02_01;

/// Returns a warning if this valkey-search version has a known deadlock (upstream issue 1260).
pub fn search_warning(version: u32) -> Option<Warning> {
    let fault = "valkey-search 1.2.1 can hang forever if FT.SEARCH arrives during a full sync or backup, after \
         indexed writes in MULTI or Lua";
    (version == SEARCH_WITH_DEADLOCK).then(|| Warning {
        advice: upgrade_advice(fault, "valkey-search 1.3.0"),
        id: "search-deadlock".to_owned(),
    })
}

/// Bugs triggered by an upgrade or downgrade.
const UPGRADE_FAULTS: [Fault; 3] = [
    // https://github.com/valkey-io/valkey/pull/3601, measured with Valkey 8.1.1 and 9.1.2.
    Fault {
        id: "stream-upgrade",
        from: (MIN_VERSION, LENGTH_ENCODING_CHANGED),
        to: (LENGTH_ENCODING_CHANGED, LENGTH_ENCODING_FIXED),
        warning: "Valkey 9.1.0 to 9.1.2 crashes when it copies a stream with a field or value of exactly 16378, 2097146 or 268435450 bytes from \
               an earlier version: the upgrade then stops at the first new Pod and nothing is lost; use 9.1.3 or newer",
    },
    Fault {
        id: "stream-downgrade",
        from: (LENGTH_ENCODING_CHANGED, LENGTH_ENCODING_FIXED),
        to: (MIN_VERSION, LENGTH_ENCODING_CHANGED),
        warning: "Valkey older than 9.1 crashes when it reads a stream with a field or value of exactly \
             16378, 2097146 or 268435450 bytes written by 9.1.0 to 9.1.2, and its data is lost: remove such \
             entries first, or stay on 9.1 or newer",
    },
    // https://github.com/valkey-io/valkey/issues/4103, fixed in 9.1.1.
    Fault {
        id: "hexpire",
        from: (MIN_VERSION, MAX_VERSION),
        to: (LENGTH_ENCODING_CHANGED, Version::new(9, 1, 1)),
        warning: "replicas running Valkey 9.1.0 cannot sync a hash that uses HEXPIRE: use 9.1.1 or newer",
    },
];

/// Returns the bugs that a change between these versions can trigger.
pub fn upgrade_faults_between(from: Version, to: Version) -> impl Iterator<Item = &'static Fault> {
    let within = |(first, end): VersionRange, v: Version| first <= v && v < end;
    UPGRADE_FAULTS.iter().filter(move |f| from != to && within(f.from, from) && within(f.to, to))
}

/// Parses the version from an image tag such as `9.1.2-alpine`. A tag like `9.1` means the newest patch
/// release. So does any `valkey-bundle` tag, because the bundle numbers its patch releases
/// independently (bundle 9.0.3 contains Valkey 9.0.4). Returns `None` if the image has only a digest, or a
/// tag that is not a version.
pub fn parse_image_version(image: &str) -> Option<Version> {
    parse_tag_version(image, u16::MAX - 1)
}

/// Returns the oldest version that an image tag can refer to, such as 9.0.0 for `9`.
pub fn oldest_image_version(image: &str) -> Option<Version> {
    parse_tag_version(image, 0)
}

/// Parses an image tag, substituting `default_component` for omitted version components.
fn parse_tag_version(image: &str, default_component: u16) -> Option<Version> {
    let name = image.split('@').next()?.rsplit('/').next()?;
    let (repository, tag) = name.split_once(':')?;
    let component_count = if repository == BUNDLE { 2 } else { 3 };
    let version = tag.trim_start_matches('v').split(['-', '+']).next()?;
    let mut numbers = version.split('.').take(component_count).map(str::parse::<u16>);
    let major = numbers.next()?.ok()?;
    let mut next = || numbers.next().map_or(Some(default_component), Result::ok);
    Some(Version::new(major, next()?, next()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_version_from_image_tag() {
        let newest = u16::MAX - 1;
        for (image, version) in [
            ("docker.io/valkey/valkey:9.1.2", Some((9, 1, 2))),
            ("registry:5000/valkey:v8.0.1-bookworm", Some((8, 0, 1))),
            ("valkey:9.1-alpine", Some((9, 1, newest))),
            ("valkey:9", Some((9, newest, newest))),
            ("valkey:9.1.2@sha256:0123", Some((9, 1, 2))),
            ("valkey/valkey-bundle:9.0.3", Some((9, 0, newest))),
            ("registry:5000/valkey", None),
            ("valkey:latest", None),
            ("valkey:9.x", None),
        ] {
            assert_eq!(parse_image_version(image), version.map(|(a, b, c)| Version::new(a, b, c)), "{image}");
        }
    }

    #[test]
    fn reports_only_applicable_upgrade_faults() {
        let count =
            |from: &str, to: &str| upgrade_faults_between(from.parse().unwrap(), to.parse().unwrap()).count();
        assert_eq!((count("8.1.1", "9.1.2"), count("9.1.2", "8.1.1")), (1, 1));
        assert_eq!((count("9.0.7", "9.1.2"), count("9.1.2", "9.0.7")), (1, 1));
        assert_eq!((count("8.0.1", "9.0.7"), count("9.1.2", "9.1.3"), count("9.1.0", "9.1.0")), (0, 0, 0));
        assert_eq!((count("8.1.1", "9.1.0"), count("9.1.2", "9.1.0")), (2, 1));
        assert_eq!((count("8.1.1", "9.1.3"), count("9.0.7", "9.2.1"), count("9.1.4", "9.0.8")), (0, 0, 0));
    }

    #[test]
    fn every_release_line_reports_its_vulnerabilities() {
        let warning = |version: &str| running_version_warning(version.parse().unwrap(), |_| Some("1"));
        for (faulty, ids, fixed) in [
            ("8.0.13", "script-debug", "8.0.14"),
            ("8.1.12", "script-debug", "8.1.13"),
            ("9.0.1", "publish+maxmemory-clients+script-debug", "9.0.9"),
            ("9.0.2", "publish+maxmemory-clients+script-debug+hsetex", "9.0.9"),
            ("9.0.8", "script-debug+hsetex", "9.0.9"),
            ("9.1.4", "script-debug+hsetex", "9.1.5"),
            ("9.2.1", "script-debug+hsetex", "9.2.2"),
        ] {
            let Warning { id, advice } = warning(faulty).unwrap();
            let message = advice.to_string();
            assert_eq!(id, format!("{faulty}/{ids}"));
            assert!(message.ends_with(&format!("Valkey {fixed} or newer")), "{message}");
            assert!(warning(fixed).is_none(), "{fixed}");
        }
    }

    #[test]
    fn warns_until_fixed_version() {
        let warning = |version: &str, enabled_setting: &str| {
            running_version_warning(version.parse().unwrap(), |key| (key == enabled_setting).then_some("1"))
                .map_or_default(|warning| warning.advice.to_string())
        };
        for (faulty, fixed) in
            [("8.0.11", "8.0.12"), ("8.1.10", "8.1.11"), ("9.0.6", "9.0.7"), ("9.1.2", "9.1.3")]
        {
            assert!(warning(faulty, "").contains("GHSA-f4q9-j22m-xqq9"), "{faulty}");
            assert!(!warning(fixed, "").contains("GHSA-f4q9-j22m-xqq9"), "{fixed}");
            assert!(!warning(fixed, "").contains("CVE-2026-130822"), "{fixed}");
            assert!(warning(fixed, "maxmemory-clients").contains("CVE-2026-130822"), "{fixed}");
        }
        assert!(warning("9.1.2", "").ends_with("an image with Valkey 9.1.5 or newer"));
        assert!(!warning("9.1.4", "maxmemory-clients").contains("CVE-2026-130822"));
        assert!(warning("8.0.1", "cluster-slot-stats-enabled").contains("after a failover"));
        assert!(!warning("8.0.3", "cluster-slot-stats-enabled").contains("after a failover"));
    }
}
