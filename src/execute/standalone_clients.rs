//! Prepares a planned failover for clients that cannot handle `MOVED`.
//!
//! The primary rejects its clients before it is demoted, so that no client gets a redirect, even if routing updates are
//! slow. Before that, the primary Service loses its endpoint, because client libraries handle a refused connection
//! better than an authentication error. The planner undoes both changes, even if this step is interrupted.

use std::time::Duration;

use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use super::Executor;
use super::valkey::ValkeyExecutor;
use super::valkey::hand_over::check_hand_over;
use super::valkey::outcome::{NodeResult, stale_error};
use crate::model::addresses::external::ServiceTarget;
use crate::model::{ApiStep, Outcome, Target};
use crate::resources::addresses::services::service_name;

/// How long to wait for the primary Service to refuse connections after its route is removed. By default,
/// kube-proxy syncs once per second.
const WITHDRAWAL_TIMEOUT: Duration = Duration::from_millis(1200);

const POLL_INTERVAL: Duration = Duration::from_millis(50);

impl Executor<'_> {
    /// Disconnects the clients of the primary `from`, provided that the replica `on` can take over.
    pub(super) async fn lock_out_clients(
        &self,
        nodes: &ValkeyExecutor,
        on: &Target,
        from: &Target,
    ) -> NodeResult {
        check_hand_over(&mut &*nodes, on, from).await?;
        self.withdraw_primary_service().await;
        if !self.ctx.leadership.holds_lease() {
            return Err(stale_error(on, "this operator does not hold the lease"));
        }
        nodes.refuse_clients(from).await
    }

    /// Removes the primary Service's route and waits until it refuses connections. The failover goes
    /// ahead even if this fails.
    async fn withdraw_primary_service(&self) {
        let target = ServiceTarget::Primary;
        let Some(ip) = self.snapshot.kubernetes.service(target).and_then(|service| service.ip) else {
            return;
        };
        let name = service_name(&self.snapshot.desired.key.name, target);
        if self.try_api_step(&ApiStep::RouteService { name, target, route: None }).await != Outcome::Done {
            return;
        }
        let until_refused = async {
            while let Ok(Ok(_)) =
                timeout(POLL_INTERVAL, TcpStream::connect((ip, self.ctx.ports.client))).await
            {
                sleep(POLL_INTERVAL).await;
            }
        };
        let _ = timeout(WITHDRAWAL_TIMEOUT, until_refused).await;
    }
}
