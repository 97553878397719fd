//! Prepares a planned failover for clients that cannot handle `MOVED`.
//!
//! The primary rejects its clients before it is demoted, so that no client gets a redirect, even if routing updates are
//! slow. Before that, the primary Service is closed on every worker, because client libraries handle a refused
//! connection better than an authentication error. Open connections keep working until then. The planner undoes both
//! changes, even if this step is interrupted.

use std::net::SocketAddr;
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

/// How long to wait for the closed primary Service to refuse the operator's connections. By default, kube-proxy syncs
/// once per second.
const REFUSAL_TIMEOUT: Duration = Duration::from_millis(1200);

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
        self.close_primary_service().await;
        check_hand_over(&mut &*nodes, on, from).await?;
        if !self.ctx.leadership.holds_lease() {
            return Err(stale_error(on, "this operator does not hold the lease"));
        }
        nodes.refuse_clients(from).await
    }

    /// Closes the primary Service, and waits until that should have reached all workers. The failover goes ahead even
    /// if this fails. The wait ends when a member is lost, so that it cannot delay a forced failover.
    async fn close_primary_service(&self) {
        let (desired, target) = (&self.snapshot.desired, ServiceTarget::Primary);
        let Some(ip) = self.snapshot.kubernetes.service(target).and_then(|service| service.ip) else {
            return;
        };
        let has_lost_member = self.ctx.monitors.interrupt_on_loss(&desired.key);
        let name = service_name(&desired.key.name, target);
        if self.try_api_step(&ApiStep::RouteService { name, target, route: None }).await != Outcome::Done {
            return;
        }
        let propagation = async {
            let _ = timeout(REFUSAL_TIMEOUT, until_refused((ip, self.ctx.ports.client).into())).await;
            sleep(desired.access.closing_time()).await;
        };
        let loss = async {
            while !has_lost_member() {
                sleep(POLL_INTERVAL).await;
            }
        };
        tokio::select! {
            () = propagation => {}
            () = loss => {}
        }
    }
}

async fn until_refused(address: SocketAddr) {
    while TcpStream::connect(address).await.is_ok() {
        sleep(POLL_INTERVAL).await;
    }
}
