//! Deletes all keys in a cluster when its spec requests it. This is the only step that destroys data on
//! purpose.
//!
//! The step first reads the `ValkeyCluster` from the API server, bypassing the cache, to check that the purge is still
//! requested for the planned shard count and Pod revision, and has not run yet. After deleting the keys, it records the
//! purge in the status. If the operator stops between the two, the purge runs again and also deletes keys written in
//! the meantime.

use kube::{Api, ResourceExt};
use serde_json::json;

use crate::api::{self, ValkeyCluster};
use crate::execute::Executor;
use crate::execute::valkey::guard::Checked;
use crate::model::{DataLayout, Desired, Outcome, Target};
use crate::resources;
use crate::status::write_for_step;
use crate::util::mutex::lock;

/// Maximum number of attempts to record the purge. Another client may edit the object concurrently, so
/// each attempt uses the latest version.
const MAX_ATTEMPTS: usize = 5;

/// Checks that the current spec still requests a purge for `layout`, the new shard count and Pod revision.
///
/// # Errors
/// Returns a message that describes what has changed since planning.
pub(crate) fn check_purge_request(
    live: &ValkeyCluster,
    planned_spec: &Desired,
    layout: &DataLayout,
) -> Result<Checked, String> {
    if live.uid().as_deref() != Some(planned_spec.key.uid.as_str()) {
        return Err("the ValkeyCluster has since been deleted".to_owned());
    }
    let requested = api::desired(live)?;
    if !requested.purge || requested.paused || requested.deleting {
        return Err("the spec no longer requests it".to_owned());
    }
    // The plan may have used the last working spec or Pod template instead of the current one.
    if planned_spec.source.is_fallback() || requested.generation != planned_spec.generation {
        return Err("it was planned for an earlier spec".to_owned());
    }
    let requested_layout =
        DataLayout { shards: requested.shards, revision: resources::pod_revision(planned_spec) };
    if requested_layout != *layout {
        return Err(format!("the spec now requests {requested_layout}, not {layout}"));
    }
    let is_already_purged =
        live.status.as_ref().and_then(|s| s.shape.as_deref()) == Some(layout.to_string().as_str());
    Ok(if is_already_purged { Checked::AlreadyDone } else { Checked::Proceed(()) })
}

impl Executor<'_> {
    pub(crate) async fn purge_keys(&self, targets: &[Target], layout: &DataLayout) -> kube::Result<Outcome> {
        let key = &self.snapshot.desired.key;
        let api: Api<ValkeyCluster> = Api::namespaced(self.ctx.clients.api.clone(), &key.namespace);
        let Some(live) = api.get_opt(&key.name).await? else {
            return Ok(Outcome::Stale("the ValkeyCluster has since been deleted".to_owned()));
        };
        match check_purge_request(&live, &self.snapshot.desired, layout) {
            Ok(Checked::Proceed(())) => {}
            Ok(Checked::AlreadyDone) => return Ok(Outcome::Stale("the keys are already deleted".to_owned())),
            Err(why) => return Ok(Outcome::Stale(why)),
        }
        let Some(nodes) = &self.nodes else {
            return Ok(Outcome::Stale("the system user passwords are not known yet".to_owned()));
        };
        match nodes.drop_keys(targets).await {
            Outcome::Done => self.record_purge(&api, live.resource_version(), layout).await,
            other => Ok(other),
        }
    }

    /// Writes `layout` to `status.shape`, which marks its purge as done.
    async fn record_purge(
        &self,
        api: &Api<ValkeyCluster>,
        mut version: Option<String>,
        layout: &DataLayout,
    ) -> kube::Result<Outcome> {
        let key = &self.snapshot.desired.key;
        for _ in 0..MAX_ATTEMPTS {
            let fields = json!({ "shape": layout.to_string() });
            if write_for_step(api, &key.name, version, fields, &self.status_queue()).await?.is_some() {
                lock(&self.memory).published.amend(|status| status.shape = Some(layout.to_string()));
                return Ok(Outcome::Done);
            }
            let live = api.get_metadata_opt(&key.name).await?;
            match live.filter(|live| live.uid().as_deref() == Some(key.uid.as_str())) {
                Some(live) => version = live.resource_version(),
                None => return Ok(Outcome::Done),
            }
        }
        Ok(Outcome::Failed("the keys were deleted, but the status could not be written".into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::{ValkeyClusterSpec, ValkeyClusterStatus};
    use crate::model::Revision;

    fn live(change: impl Fn(&mut ValkeyCluster)) -> ValkeyCluster {
        let spec = ValkeyClusterSpec { shards: 4, purge_keys_on_rebalance: true, ..Default::default() };
        let mut cr = ValkeyCluster::new("c", spec);
        cr.metadata.namespace = Some("ns".into());
        cr.metadata.uid = Some("u".into());
        cr.status = Some(ValkeyClusterStatus { shape: Some("3/x".into()), ..Default::default() });
        change(&mut cr);
        cr
    }

    #[test]
    fn purges_once_and_only_while_requested() {
        let planned_spec = api::desired(&live(|_| ())).unwrap();
        let layout = DataLayout { shards: 4, revision: resources::pod_revision(&planned_spec) };
        let check = |cr: &ValkeyCluster| check_purge_request(cr, &planned_spec, &layout);
        assert_eq!(check(&live(|_| ())), Ok(Checked::Proceed(())));
        let purged = live(|cr| {
            cr.status = Some(ValkeyClusterStatus { shape: Some(layout.to_string()), ..Default::default() });
        });
        assert_eq!(check(&purged), Ok(Checked::AlreadyDone));
        assert!(check(&live(|cr| cr.spec.purge_keys_on_rebalance = false)).is_err());
        assert!(check(&live(|cr| cr.spec.paused = true)).is_err());
        assert!(check(&live(|cr| cr.spec.shards = 5)).is_err());
        assert!(check(&live(|cr| cr.metadata.generation = Some(2))).is_err());
        assert!(check(&live(|cr| cr.metadata.uid = Some("another".into()))).is_err());
        let other = DataLayout { shards: 4, revision: Revision::new("x") };
        assert!(super::check_purge_request(&live(|_| ()), &planned_spec, &other).is_err());
    }

    #[test]
    fn does_not_purge_for_fallback_template() {
        let cluster = live(|_| ());
        let fallback =
            Desired { source: crate::model::SpecSource::PreviousTemplate, ..api::desired(&cluster).unwrap() };
        let layout = DataLayout { shards: 4, revision: resources::pod_revision(&fallback) };
        assert!(check_purge_request(&cluster, &fallback, &layout).is_err());
    }

    #[test]
    fn purges_despite_unusable_certificates() {
        let tls_cluster = live(|cr| {
            cr.spec = serde_json::from_value(json!({
                "shards": 4, "purgeKeysOnRebalance": true,
                "networking": { "tls": { "certificates": { "server": { "secretName": "certs" } } } }
            }))
            .unwrap();
        });
        let requested = api::desired(&tls_cluster).unwrap();
        assert!(requested.template.tls.is_some());
        let mut planned_spec = requested.clone();
        planned_spec.template.tls = None;
        let layout_of =
            |desired: &Desired| DataLayout { shards: 4, revision: resources::pod_revision(desired) };
        assert_eq!(
            check_purge_request(&tls_cluster, &planned_spec, &layout_of(&planned_spec)),
            Ok(Checked::Proceed(()))
        );
        assert_eq!(
            check_purge_request(&tls_cluster, &requested, &layout_of(&requested)),
            Ok(Checked::Proceed(()))
        );
        assert!(check_purge_request(&tls_cluster, &requested, &layout_of(&planned_spec)).is_err());
    }
}
