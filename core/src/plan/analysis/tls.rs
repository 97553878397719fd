//! TLS: which nodes use which mode and which certificates.

use std::time::Duration;

use crate::model::quantity::format_count;
use crate::model::{CertificateSet, NodeReport, Observed, Phase, SpecSource, TlsMode, valkey_config};
use crate::resources::tls::secret;
use crate::view::{ClusterView, Member};

/// Counts the nodes that are not confirmed to be using the published certificates, which are those that the
/// operator has written to the Secret that the Pods mount.
pub fn nodes_with_old_certificates(v: &ClusterView<'_>) -> usize {
    let Some(published) = v.snapshot.secrets.certificates.as_ref().and_then(|c| c.published.as_ref()) else {
        return 0;
    };
    let members =
        v.all_members().filter(|m| m.pod.has_certificates && !uses_certificates(v, m, &published.current));
    let podless = podless_slot_owners(v).filter(|n| !has_loaded(v, n, &published.current));
    members.count() + podless.count()
}

/// Returns the slot owners that still respond although they have no Pod.
pub(crate) fn podless_slot_owners<'a>(v: &ClusterView<'a>) -> impl Iterator<Item = &'a NodeReport> {
    v.snapshot.valkey.podless_nodes.values().filter_map(Observed::reported).filter(|n| !n.slots().is_empty())
}

/// Whether the member uses these certificates. Also true for an unscheduled Pod, which will start with
/// the current certificates, and for an exited Pod.
pub(crate) fn uses_certificates(
    v: &ClusterView<'_>,
    member: &Member<'_>,
    certificates: &CertificateSet,
) -> bool {
    match member.pod.phase {
        Phase::Finished { .. } => true,
        Phase::Pending => member.pod.worker.is_none(),
        Phase::Running => member.node().is_some_and(|node| has_loaded(v, node, certificates)),
    }
}

/// Whether the node's settings name the files of these certificates.
pub(crate) fn has_loaded(v: &ClusterView<'_>, node: &NodeReport, certificates: &CertificateSet) -> bool {
    let files = secret::certificate_settings(certificates);
    files.iter().all(|(key, file)| valkey_config::is_in_effect(node, key, file, &v.snapshot.valkey.applied))
}

/// Returns the mode to switch to: TLS if the spec asks for it and every responsive member has certificates,
/// otherwise plain text. Unused members (no peers, slots or keys) are ignored.
pub(crate) fn target_tls_mode(v: &ClusterView<'_>) -> TlsMode {
    let lacks_certificates = v.responding().any(|(m, _)| !m.pod.has_certificates && !m.is_unused());
    if v.snapshot.desired.template.tls.is_some() && !lacks_certificates {
        TlsMode::Tls
    } else {
        TlsMode::Plain
    }
}

/// Returns the TLS mode that the nodes should use now. While the switch is blocked, this is still the
/// old mode, so that new members can join.
pub(crate) fn current_tls_mode(v: &ClusterView<'_>) -> TlsMode {
    let goal = target_tls_mode(v);
    let mut switched_flags = tls_capable_members(v)
        .filter(|(m, _)| !m.is_unused())
        .map(|(_, n)| TlsMode::of(n) == Some(goal))
        .peekable();
    let switch_has_started =
        switched_flags.peek().is_none() || switched_flags.any(|has_switched| has_switched);
    match goal {
        _ if switch_has_started || switch_obstacle(v, goal).is_none() => goal,
        TlsMode::Tls => TlsMode::Plain,
        TlsMode::Plain => TlsMode::Tls,
    }
}

/// Counts the members that do not use the target mode yet.
pub fn count_members_to_switch(v: &ClusterView<'_>) -> usize {
    members_not_in_mode(v, target_tls_mode(v)).filter(|(m, _)| !m.is_unused()).count()
}

/// Whether the node can talk to nodes that use this mode.
pub(crate) fn can_talk_to_cluster(mode: TlsMode, member: &Member<'_>, node: &NodeReport) -> bool {
    if member.pod.has_certificates { TlsMode::of(node) == Some(mode) } else { mode == TlsMode::Plain }
}

pub(crate) type RespondingMember<'v, 'a> = (&'v Member<'a>, &'a NodeReport);

/// Returns the members that can use TLS.
pub(crate) fn tls_capable_members<'v, 'a>(
    v: &'v ClusterView<'a>,
) -> impl Iterator<Item = RespondingMember<'v, 'a>> {
    v.responding().filter(|(m, n)| m.pod.has_certificates && !n.config.is_empty())
}

pub(crate) fn members_not_in_mode<'v, 'a>(
    v: &'v ClusterView<'a>,
    to: TlsMode,
) -> impl Iterator<Item = RespondingMember<'v, 'a>> {
    tls_capable_members(v).filter(move |(_, n)| TlsMode::of(n) != Some(to))
}

/// Returns what prevents the switch from starting. The switch reopens every link, so no other operation
/// may be in progress.
///
/// Switching back to plain text does not wait for healthy shards, because lost members are recreated without
/// certificates and cannot join until the switch.
pub(crate) fn switch_obstacle(v: &ClusterView<'_>, to: TlsMode) -> Option<String> {
    if v.snapshot.desired.source == SpecSource::PreviousTemplate {
        return Some("TLS change is waiting for a repair".to_owned());
    }
    let history = &v.snapshot.history;
    let electing = history.primary_missing_since.is_some_and(|at| v.snapshot.now < at + ELECTION_WINDOW);
    let moving = v.responding().any(|(_, n)| n.is_moving_slots());
    if electing || moving || history.recent_planned_failovers(v.snapshot.now).next().is_some() {
        return Some("TLS change is waiting for slot migrations and failovers".to_owned());
    }
    if to == TlsMode::Plain {
        return None;
    }
    let running = |m: &&Member<'_>| m.pod.phase == Phase::Running && m.pod.has_certificates;
    if let Some(m) = v.all_members().filter(running).find(|m| m.node().is_none()) {
        return Some(format!("TLS change is waiting for {}: all nodes must switch together", m.pod.name));
    }
    if let Some(why) = certificate_obstacle(v) {
        return Some(why);
    }
    let desired = usize::from(v.snapshot.desired.replicas);
    let degraded_shard = v
        .snapshot
        .desired
        .shards()
        .find(|s| v.primary(*s).is_none() || v.synced_replicas(*s).len() < desired)?;
    Some(format!("TLS change is waiting until all replicas of shard {degraded_shard} are in sync"))
}

/// How long a shard without a primary is assumed to be holding an election.
pub(crate) const ELECTION_WINDOW: Duration = Duration::from_secs(30);

/// Returns why TLS cannot be enabled yet: some node does not have the spec's certificates.
pub(crate) fn certificate_obstacle(v: &ClusterView<'_>) -> Option<String> {
    let lacks_certificates =
        |m: &&Member<'_>| !m.pod.has_certificates && !matches!(m.pod.phase, Phase::Finished { .. });
    if let Some(m) = v.all_members().find(lacks_certificates) {
        return Some(format!(
            "TLS change is waiting for {} to terminate: it has no certificates",
            m.pod.name
        ));
    }
    let certificates = v.snapshot.secrets.certificates.as_ref()?;
    let published = certificates.published.as_ref().map(|g| &g.current);
    if certificates.wanted.as_ref().ok() != published || published.is_none() {
        return Some("TLS change is waiting until the nodes have the certificate from the spec".to_owned());
    }
    let outdated_count = nodes_with_old_certificates(v);
    (outdated_count > 0).then(|| {
        format!("TLS change is waiting for {} to load the certificates", format_count(outdated_count, "node"))
    })
}
