//! Builds the exporter and user-defined sidecars, and applies user overrides to the built-in
//! containers.
//!
//! All sidecars are native sidecars: unlike `server`, they are restarted if they exit, and they are
//! stopped last. They therefore stay available while a terminating Pod is still serving.

use k8s_openapi::api::core::v1::{
    Capabilities, Container, ContainerPort, EnvVar, EnvVarSource, SecretKeySelector, SecurityContext,
};
use serde_json::Value;

use super::plan::SERVER;
use crate::model::{Desired, Exporter};
use crate::resources::labels::secret_name;
use crate::resources::valkey_conf::CLIENT_PORT;

/// Name of the exporter's container.
pub const EXPORTER: &str = "metrics-exporter";
/// Port on which the exporter provides metrics.
pub const METRICS_PORT: i32 = 9121;
/// The exporter's ACL user, which is also the Secret key for its password.
pub const EXPORTER_USER: &str = "_exporter";

/// Whether to use the exporter built into the operator's image. Custom arguments or environment
/// variables imply `redis_exporter`, which has many more options.
pub fn wants_own_exporter(desired: &Desired) -> bool {
    let template = &desired.template;
    let has_variables = |c: &Container| c.name == EXPORTER && (c.env.is_some() || c.env_from.is_some());
    template.exporter.as_ref().is_some_and(|e| e.is_default_image && e.args.is_empty())
        && !template.containers.iter().any(has_variables)
}

/// Configures the desired state to run the built-in exporter from the operator's `image`.
pub fn with_own_exporter(mut desired: Desired, image: String) -> Desired {
    if let Some(exporter) = &mut desired.template.exporter {
        exporter.image = image;
        exporter.args = vec!["exporter".to_owned()];
    }
    desired
}

/// Returns the native sidecars of a Pod, in the order in which they start.
pub(crate) fn sidecar_containers(desired: &Desired) -> Vec<Container> {
    let template = &desired.template;
    let given = |name: &str| template.containers.iter().find(|c| c.name == name);
    let ours = template
        .exporter
        .as_ref()
        .map(|e| with_user_changes(exporter_container(desired, e), given(EXPORTER)));
    let custom = template.containers.iter().filter(|c| ![SERVER, EXPORTER].contains(&c.name.as_str()));
    let always = |c: Container| Container { restart_policy: Some("Always".to_owned()), ..c };
    ours.into_iter().chain(custom.cloned()).map(always).collect()
}

fn exporter_container(desired: &Desired, config: &Exporter) -> Container {
    let value = |name: &str, value: &str| EnvVar {
        name: name.to_owned(),
        value: Some(value.to_owned()),
        value_from: None,
    };
    let password = SecretKeySelector {
        name: secret_name(&desired.key.name),
        key: EXPORTER_USER.to_owned(),
        // A missing password should only make the exporter report an error, not stop the Pod from
        // starting.
        optional: Some(true),
    };
    let ours = SecurityContext {
        allow_privilege_escalation: Some(false),
        read_only_root_filesystem: Some(true),
        capabilities: Some(Capabilities { drop: Some(vec!["ALL".to_owned()]), add: None }),
        ..SecurityContext::default()
    };
    let tls = desired.template.tls.is_some();
    let scheme = if tls { "rediss" } else { "redis" };
    // The exporter connects over loopback, which the certificate does not cover.
    let trust = tls.then(|| value("REDIS_EXPORTER_SKIP_TLS_VERIFICATION", "true"));
    let env = vec![
        value("REDIS_ADDR", &format!("{scheme}://127.0.0.1:{CLIENT_PORT}")),
        value("REDIS_USER", EXPORTER_USER),
        EnvVar {
            name: "REDIS_PASSWORD".to_owned(),
            value: None,
            value_from: Some(EnvVarSource { secret_key_ref: Some(password), ..EnvVarSource::default() }),
        },
    ];
    Container {
        name: EXPORTER.to_owned(),
        image: Some(config.image.clone()),
        image_pull_policy: Some("IfNotPresent".to_owned()),
        args: (!config.args.is_empty()).then(|| config.args.clone()),
        env: Some(env.into_iter().chain(trust).collect()),
        ports: Some(vec![ContainerPort {
            name: Some("metrics".to_owned()),
            container_port: METRICS_PORT,
            protocol: Some("TCP".to_owned()),
            ..ContainerPort::default()
        }]),
        resources: Some(config.resources.clone()),
        security_context: Some(merged_security_context(ours, config.security_context.as_ref())),
        ..Container::default()
    }
}

/// Applies the user's overrides to a built-in container: environment variables, the pull policy and
/// individual security context fields. Admission rejects other overrides.
pub(crate) fn with_user_changes(ours: Container, given: Option<&Container>) -> Container {
    let Some(given) = given else { return ours };
    let mut env = ours.env.unwrap_or_default();
    for more in given.env.iter().flatten() {
        env.retain(|e| e.name != more.name);
        env.push(more.clone());
    }
    let mut env_from = ours.env_from.unwrap_or_default();
    env_from.extend(given.env_from.iter().flatten().cloned());
    Container {
        env: (!env.is_empty()).then_some(env),
        env_from: (!env_from.is_empty()).then_some(env_from),
        image_pull_policy: given.image_pull_policy.clone().or(ours.image_pull_policy),
        security_context: Some(merged_security_context(
            ours.security_context.unwrap_or_default(),
            given.security_context.as_ref(),
        )),
        ..ours
    }
}

/// Overrides the operator's security context field by field.
fn merged_security_context(ours: SecurityContext, given: Option<&SecurityContext>) -> SecurityContext {
    let (Ok(Value::Object(mut all)), Some(Ok(Value::Object(more)))) =
        (serde_json::to_value(&ours), given.map(serde_json::to_value))
    else {
        return ours;
    };
    all.extend(more.into_iter().filter(|(_, v)| !v.is_null()));
    serde_json::from_value(Value::Object(all)).unwrap_or(ours)
}
