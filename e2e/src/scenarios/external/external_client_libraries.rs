//! External applications with public client libraries log in through the sample gateway and verify each
//! node's hostname. They see no errors and lose no writes.

use anyhow::Result;
use futures::FutureExt;
use sandbox::build_cache::Cache;
use serde_json::json;

use super::changes::{Change, VALKEY_8};
use super::exposed_cluster::ExposedCluster;
use super::sample::{apply_gateway, wait_for_gateway};
use crate::harness::context::TestContext;
use crate::harness::load::client_programs::{Application, LIBRARIES};
use crate::scenarios::scenario::Scenario;
use crate::scenarios::tls::client_libraries::ApplicationReport;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "valkey-py, go-redis and ioredis work through HAProxy, and notice no error while roles, Pods and slots change",
    run: |context| run(context).boxed_local(),
};

async fn run(context: &TestContext) -> Result<()> {
    let mut exposed = ExposedCluster::prepare(context).await?;
    let sandbox = context.require_sandbox("runs applications outside Kubernetes")?;
    let cache = Cache::open()?;
    let mut programs = Vec::new();
    for library in &LIBRARIES {
        programs.push((library, library.program(&cache, &context.progress)?));
    }
    let namespace = exposed.cluster.namespace.clone();
    let _balancers = apply_gateway(context, &namespace, &exposed.zone).await?;
    let _dns = exposed.zone.serve(&exposed.network)?;
    exposed.issue_external_certificate().await?;
    exposed.change(json!({ "image": VALKEY_8 })).await?;
    wait_for_gateway(context, &namespace).await?;
    exposed.ensure_reachable().await?;

    let (seed, login) = (exposed.seed_endpoint().await?, exposed.cluster.login.clone());
    let mut applications = Vec::new();
    for (library, program) in &programs {
        let mut shell = exposed.network.command("sh")?;
        shell.env("HOST", &seed.host).env("CA", &exposed.pki.first().pem);
        shell.envs(login.user.iter().map(|user| ("VALKEY_USER", user)));
        shell.envs(login.password.iter().map(|password| ("VALKEY_PASSWORD", password)));
        applications.push(Application::start_in(library, shell, sandbox, program)?);
    }
    let mut report = ApplicationReport::new(context);
    report.record_after("connection", &mut applications).await?;
    for change in Change::ALL {
        change.make(&mut exposed).await?;
        report.record_after(change.name(), &mut applications).await?;
    }
    report.verify(applications).await
}
