//! Kubernetes addons, installed at startup or when a scenario needs them. Each has a manifest in
//! `addons` and optionally an image in `images`.

use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Context as _, Result};

use crate::command::run_for_stdout;
use crate::components::kubectl;
use crate::components::platform::Platform;
use crate::instance::{Instance, write_atomically};

/// The DNS server's name and manifest. It is always installed, with `DNS_SERVICE` replaced by the Service IP.
const DNS: (&str, &str) = ("coredns", include_str!("../../addons/coredns/coredns.yaml"));
/// The metrics server's name and manifest. It is installed on request only, because it queries each kubelet
/// every ten seconds.
const METRICS: (&str, &str) =
    ("metrics-server", include_str!("../../addons/metrics-server/metrics-server.yaml"));
/// The name and manifest of an admission policy that rejects hand-written `EndpointSlices`.
const RESTRICTED_SLICES: (&str, &str) =
    ("restricted-slices", include_str!("../../addons/restricted-slices/policy.yaml"));
/// Timeout for `kubectl apply`, allowing for a host that is still busy starting up.
const APPLY_TIMEOUT: Duration = Duration::from_mins(1);

/// Timeout for the metrics server to become Ready, which takes two scrapes of every kubelet.
const METRICS_READY_TIMEOUT: Duration = Duration::from_mins(2);

/// Installs the DNS server with the given Service IP.
///
/// # Errors
/// If the API server rejects it.
pub(crate) fn apply_dns(instance: &Instance, service: IpAddr) -> Result<()> {
    let mut manifest = DNS.1.replace("DNS_SERVICE", &service.to_string());
    if Platform::of(instance) == Platform::KubeDns {
        manifest = manifest.replace(
            "# FILTER",
            "labels endpointslice.kubernetes.io/managed-by notin (valkey-cluster-operator)",
        );
    }
    install(instance, (DNS.0, &manifest))
}

/// Installs the admission policy for [`Platform::RestrictedSlices`].
///
/// # Errors
/// If the API server rejects it, as Kubernetes 1.29 does.
pub(crate) fn restrict_slices(instance: &Instance) -> Result<()> {
    install(instance, RESTRICTED_SLICES)
}

/// Installs the metrics server and waits until the API server forwards requests to it. The workers
/// must have its image.
///
/// # Errors
/// If the API server rejects it, or it does not answer in time.
pub(crate) fn apply_metrics(instance: &Instance) -> Result<()> {
    install(instance, METRICS)?;
    let mut wait = kubectl::admin_command(instance);
    let limit = format!("--timeout={}s", METRICS_READY_TIMEOUT.as_secs());
    wait.args(["wait", "--for=condition=Available", &limit, "apiservice/v1beta1.metrics.k8s.io"]);
    run_for_stdout(&mut wait, METRICS_READY_TIMEOUT + APPLY_TIMEOUT).context(
        "the metrics server is not responding: see \
         `cargo sandbox kubectl -n kube-system logs deploy/metrics-server`",
    )?;
    Ok(())
}

fn install(instance: &Instance, (name, manifest): (&str, &str)) -> Result<()> {
    let file = instance.path(format!("addons/{name}.yaml"));
    write_atomically(&file, manifest.as_bytes())?;
    let mut apply = kubectl::admin_command(instance);
    apply.args(["apply", "--server-side", "--force-conflicts", "-f"]).arg(&file);
    run_for_stdout(&mut apply, APPLY_TIMEOUT).with_context(|| format!("cannot install {name}"))?;
    Ok(())
}
