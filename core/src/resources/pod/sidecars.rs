//! Builds the exporter and user-defined sidecars, and applies user overrides to the built-in
//! containers.
//!
//! All sidecars are native sidecars: unlike `server`, they are restarted if they exit, and they are
//! stopped last. They therefore stay available while a terminating Pod is still serving.

use k8s_openapi::api::core::v1::{Container, EnvVar, EnvVarSource, SecretKeySelector, SecurityContext};
use serde_json::Value;

use super::parts::{container_security, env_var, tcp_port, unless_empty};
use super::plan::SERVER;
use crate::model::{Desired, Exporter};
use crate::resources::labels::secret_name;
use crate::resources::system_users::EXPORTER_USER;
use crate::resources::valkey_conf::CLIENT_PORT;

/// Name of the exporter's container.
pub const EXPORTER: &str = "metrics-exporter";
/// Port on which the exporter provides metrics.
pub const METRICS_PORT: i32 = 9121;

/// Whether to use the exporter built into the operator's image. If the spec sets custom arguments or
/// environment variables, `redis_exporter` is used instead, because they are assumed to be its options.
pub fn wants_built_in_exporter(desired: &Desired) -> bool {
    let template = &desired.template;
    let has_variables = |c: &Container| c.name == EXPORTER && (c.env.is_some() || c.env_from.is_some());
    template.exporter.as_ref().is_some_and(|e| e.is_default_image && e.args.is_empty())
        && !template.containers.iter().any(has_variables)
}

/// Configures the desired state to run the built-in exporter from the operator's `image`.
pub fn with_built_in_exporter(mut desired: Desired, image: String) -> Desired {
    if let Some(exporter) = &mut desired.template.exporter {
        exporter.image = image;
        exporter.args = vec!["exporter".to_owned()];
    }
    desired
}

/// Returns the native sidecars of a Pod, in the order in which they start.
pub(crate) fn sidecar_containers(desired: &Desired) -> Vec<Container> {
    let template = &desired.template;
    let overrides = |name: &str| template.containers.iter().find(|c| c.name == name);
    let built_in = template
        .exporter
        .as_ref()
        .map(|e| with_user_changes(exporter_container(desired, e), overrides(EXPORTER)));
    let custom = template.containers.iter().filter(|c| ![SERVER, EXPORTER].contains(&c.name.as_str()));
    let as_native_sidecar = |c: Container| Container { restart_policy: Some("Always".to_owned()), ..c };
    built_in.into_iter().chain(custom.cloned()).map(as_native_sidecar).collect()
}

fn exporter_container(desired: &Desired, config: &Exporter) -> Container {
    let password = SecretKeySelector {
        name: secret_name(&desired.key.name),
        key: EXPORTER_USER.to_owned(),
        // A missing password should only make the exporter report an error, not stop the Pod from
        // starting.
        optional: Some(true),
    };
    let tls = desired.template.tls.is_some();
    let scheme = if tls { "rediss" } else { "redis" };
    // The exporter connects over loopback, which the certificate does not cover.
    let skip_verification = tls.then(|| env_var("REDIS_EXPORTER_SKIP_TLS_VERIFICATION", "true"));
    let env = vec![
        env_var("REDIS_ADDR", &format!("{scheme}://127.0.0.1:{CLIENT_PORT}")),
        env_var("REDIS_USER", EXPORTER_USER),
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
        args: unless_empty(&config.args),
        env: Some(env.into_iter().chain(skip_verification).collect()),
        ports: Some(vec![tcp_port("metrics", METRICS_PORT)]),
        resources: Some(config.resources.clone()),
        security_context: Some(merged_security_context(
            container_security(),
            config.security_context.as_ref(),
        )),
        ..Container::default()
    }
}

/// Applies the user's overrides to a built-in container: environment variables, the pull policy and
/// individual security context fields. Admission rejects other overrides.
pub(crate) fn with_user_changes(built_in: Container, overrides: Option<&Container>) -> Container {
    let Some(overrides) = overrides else { return built_in };
    let mut env = built_in.env.unwrap_or_default();
    for extra in overrides.env.iter().flatten() {
        env.retain(|e| e.name != extra.name);
        env.push(extra.clone());
    }
    let mut env_from = built_in.env_from.unwrap_or_default();
    env_from.extend(overrides.env_from.iter().flatten().cloned());
    Container {
        env: (!env.is_empty()).then_some(env),
        env_from: (!env_from.is_empty()).then_some(env_from),
        image_pull_policy: overrides.image_pull_policy.clone().or(built_in.image_pull_policy),
        security_context: Some(merged_security_context(
            built_in.security_context.unwrap_or_default(),
            overrides.security_context.as_ref(),
        )),
        ..built_in
    }
}

/// Overrides the operator's security context field by field.
fn merged_security_context(
    built_in: SecurityContext,
    overrides: Option<&SecurityContext>,
) -> SecurityContext {
    let (Ok(Value::Object(mut merged)), Some(Ok(Value::Object(extra)))) =
        (serde_json::to_value(&built_in), overrides.map(serde_json::to_value))
    else {
        return built_in;
    };
    merged.extend(extra.into_iter().filter(|(_, v)| !v.is_null()));
    serde_json::from_value(Value::Object(merged)).unwrap_or(built_in)
}
