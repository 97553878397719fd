//! Tests that a write is reported as undone only if the cache has seen it.

use std::sync::Arc;

use k8s_openapi::api::core::v1::ConfigMap;
use kube::ResourceExt;
use simulation::api_server::controller::{cluster, start_watches, wait_until_idle, worker};
use simulation::api_server::{ApiServer, Fault};
use valkey_cluster_operator::api::ValkeyCluster;
use valkey_cluster_operator::controller::reconcile::reconcile;
use valkey_cluster_operator::kubernetes::watch::Namespaces;
use valkey_cluster_operator::model::{ApiStep, Object, Proposal, Reason};
use valkey_cluster_operator::state::context::Ctx;

/// A cluster whose `ConfigMap` is changed by another tool.
struct Contest {
    server: ApiServer,
    ctx: Arc<Ctx>,
    cluster: Arc<ValkeyCluster>,
}

impl Contest {
    async fn start() -> Self {
        let server = ApiServer::default();
        server.use_real_timestamps();
        server.put(&worker("w1"));
        let cluster = Arc::new(server.put(&cluster("ns", "a")));
        let ctx = start_watches(&server, &Namespaces::All).await;
        let contest = Self { server, ctx, cluster };
        for _ in 0..5 {
            contest.run_pass().await;
        }
        contest.edit_config_map().await;
        contest
    }

    async fn run_pass(&self) {
        Box::pin(reconcile(Arc::clone(&self.cluster), Arc::clone(&self.ctx))).await.unwrap();
        wait_until_idle().await;
    }

    async fn edit_config_map(&self) {
        let mut config = self.server.all::<ConfigMap>().remove(0);
        config.data = Some([("valkey.conf".to_owned(), "someone's edit".to_owned())].into());
        self.server.put(&config);
        wait_until_idle().await;
    }

    /// Has the operator write the `ConfigMap` after many earlier attempts, and returns whether it reports that.
    async fn is_repeat_reported(&self) -> bool {
        let uid = self.cluster.uid().unwrap();
        let proposal = Proposal::new(ApiStep::Apply(Object::ConfigMap), Reason::Settings, "");
        // Backoff follows the real clock, so the earlier attempts are dated back.
        let earlier = self.ctx.clock.now().plus_ms(-40_000);
        for _ in 0..20 {
            self.ctx.memory.lock_cluster(&uid).await.history.observations.repeats.record(&proposal, earlier);
        }
        let before = self.server.writes().len();
        self.run_pass().await;
        let writes = self.server.writes().split_off(before);
        assert!(writes.iter().any(|write| write.contains("configmaps")), "{writes:?}");
        self.ctx.memory.lock_cluster(&uid).await.history.observations.repeats.reverted_step().is_some()
    }
}

#[tokio::test(start_paused = true)]
async fn reports_write_that_another_tool_reverts() {
    let contest = Contest::start().await;
    contest.run_pass().await;
    contest.edit_config_map().await;
    assert!(contest.is_repeat_reported().await);
}

#[tokio::test(start_paused = true)]
async fn does_not_report_write_that_cache_has_missed() {
    let contest = Contest::start().await;
    contest.server.fault(|call| (call.verb == "watch").then_some(Fault::Silence));
    contest.server.close_watches();
    wait_until_idle().await;
    contest.run_pass().await;
    assert!(!contest.is_repeat_reported().await);
}
