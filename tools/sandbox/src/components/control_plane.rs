//! Control plane configuration: the flags for its four components, and the audit policy.

use anyhow::Result;
use serde_json::json;

use crate::address::{API_PORT, IpFamily};
use crate::components::certificates::{identity_files, service_account_keys};
use crate::components::{kube_proxy, kubeconfig};
use crate::host::machine::{MachineConfig, Service};
use crate::instance::{Instance, Machine, write_atomically};

/// etcd's address inside the control plane's network namespace.
const ETCD_URL: &str = "http://127.0.0.1:2379";

/// Logs each request once on completion, with its user, verb, object and result, but no body.
fn audit_policy() -> serde_json::Value {
    json!({
        "apiVersion": "audit.k8s.io/v1",
        "kind": "Policy",
        "omitStages": ["RequestReceived", "ResponseStarted", "Panic"],
        "rules": [{ "level": "Metadata" }],
    })
}

/// Writes the files that the control plane reads.
///
/// # Errors
/// If a file cannot be written.
pub(crate) fn write_files(instance: &Instance) -> Result<()> {
    write_atomically(&instance.path("audit-policy.json"), &serde_json::to_vec_pretty(&audit_policy())?)
}

/// Returns the services of the control plane.
pub(crate) fn machine_config(instance: &Instance, family: IpFamily) -> MachineConfig {
    let service = |name: &str, required_files, flags: Vec<String>| {
        let mut command = vec![instance.path(format!("bin/{name}")).display().to_string()];
        command.extend(flags);
        Service {
            name: name.to_owned(),
            command,
            log: instance.log(Machine::Control, name),
            when: required_files,
        }
    };
    let after_api_ready = || vec![instance.api_ready_file()];
    let services = vec![
        service("etcd", Vec::new(), etcd(instance)),
        service("kube-apiserver", Vec::new(), api_server(instance, family)),
        service("kube-controller-manager", after_api_ready(), controller_manager(instance, family)),
        service("kube-scheduler", after_api_ready(), scheduler(instance)),
        kube_proxy::service(instance, Machine::Control, family),
    ];
    MachineConfig { empty: Vec::new(), binds: Vec::new(), stale: Vec::new(), services }
}

fn etcd(instance: &Instance) -> Vec<String> {
    vec![
        format!("--data-dir={}", instance.path("etcd").display()),
        format!("--listen-client-urls={ETCD_URL}"),
        format!("--advertise-client-urls={ETCD_URL}"),
        "--listen-peer-urls=http://127.0.0.1:2380".to_owned(),
        "--unsafe-no-fsync".to_owned(),
        "--log-level=warn".to_owned(),
    ]
}

fn api_server(instance: &Instance, family: IpFamily) -> Vec<String> {
    let pki = |name: &str| identity_files(instance, name);
    let file = |path: &std::path::Path| path.display().to_string();
    let (identity, kubelet, front_proxy) = (pki("apiserver"), pki("kubelet-client"), pki("front-proxy"));
    let token_keys = service_account_keys(instance);
    let mut flags = vec![
        format!("--etcd-servers={ETCD_URL}"),
        format!("--advertise-address={}", family.primary().control),
        format!("--secure-port={API_PORT}"),
        format!("--service-cluster-ip-range={}", family.comma_separated(|addresses| addresses.services)),
        format!("--tls-cert-file={}", file(&identity.certificate)),
        format!("--tls-private-key-file={}", file(&identity.key)),
        format!("--client-ca-file={}", file(&pki("ca").certificate)),
        format!("--service-account-key-file={}", file(&token_keys.certificate)),
        format!("--service-account-signing-key-file={}", file(&token_keys.key)),
        "--service-account-issuer=https://kubernetes.default.svc".to_owned(),
        format!("--kubelet-client-certificate={}", file(&kubelet.certificate)),
        format!("--kubelet-client-key={}", file(&kubelet.key)),
        // Worker names do not resolve, so `kubectl logs` and `exec` must use IP addresses.
        "--kubelet-preferred-address-types=InternalIP".to_owned(),
        "--authorization-mode=Node,RBAC".to_owned(),
        // `OwnerReferencesPermissionEnforcement` is off by default. Enable it to test that the operator has
        // the extra permissions that it requires for setting owner references.
        "--enable-admission-plugins=NodeRestriction,OwnerReferencesPermissionEnforcement".to_owned(),
        "--allow-privileged=true".to_owned(),
        "--profiling=false".to_owned(),
    ];
    flags.extend([
        format!("--audit-policy-file={}", file(&instance.path("audit-policy.json"))),
        format!("--audit-log-path={}", file(&instance.audit_log())),
        // In megabytes. Scenarios read the log from its beginning, so it must not be rotated at the
        // default of 100.
        "--audit-log-maxsize=4096".to_owned(),
    ]);
    flags.extend([
        format!("--requestheader-client-ca-file={}", file(&pki("front-proxy-ca").certificate)),
        "--requestheader-allowed-names=front-proxy-client".to_owned(),
        "--requestheader-username-headers=X-Remote-User".to_owned(),
        "--requestheader-group-headers=X-Remote-Group".to_owned(),
        "--requestheader-extra-headers-prefix=X-Remote-Extra-".to_owned(),
        format!("--proxy-client-cert-file={}", file(&front_proxy.certificate)),
        format!("--proxy-client-key-file={}", file(&front_proxy.key)),
        // Route requests for extension API servers directly to their Pods, without relying on
        // kube-proxy.
        "--enable-aggregator-routing=true".to_owned(),
    ]);
    flags
}

fn controller_manager(instance: &Instance, family: IpFamily) -> Vec<String> {
    let authority = identity_files(instance, "ca");
    vec![
        format!("--kubeconfig={}", kubeconfig::kubeconfig_path(instance, "controller-manager").display()),
        "--leader-elect=false".to_owned(),
        format!("--root-ca-file={}", authority.certificate.display()),
        format!("--service-account-private-key-file={}", service_account_keys(instance).key.display()),
        format!("--cluster-signing-cert-file={}", authority.certificate.display()),
        format!("--cluster-signing-key-file={}", authority.key.display()),
        "--use-service-account-credentials".to_owned(),
        "--allocate-node-cidrs=false".to_owned(),
        format!("--cluster-cidr={}", family.comma_separated(|addresses| addresses.pods)),
        // Shorter than the default of 15 s, so that autoscaling tests wait less.
        "--horizontal-pod-autoscaler-sync-period=5s".to_owned(),
        // The default of 20 would throttle concurrent tests.
        "--kube-api-qps=200".to_owned(),
        "--kube-api-burst=400".to_owned(),
        // Otherwise, the default directory would be created outside the sandbox.
        format!("--flex-volume-plugin-dir={}", instance.path("volume-plugins").display()),
    ]
}

fn scheduler(instance: &Instance) -> Vec<String> {
    vec![
        format!("--kubeconfig={}", kubeconfig::kubeconfig_path(instance, "scheduler").display()),
        "--leader-elect=false".to_owned(),
        "--kube-api-qps=200".to_owned(),
        "--kube-api-burst=400".to_owned(),
    ]
}
