//! Reads the Secrets that hold operator-generated passwords.

use k8s_openapi::api::core::v1::Secret;
use kube::Api;

use crate::model::generated_secret::GeneratedSecret;
use crate::model::{Advice, Desired, SecretState};
use crate::resources::generated_secret::{Binding, valid_passwords};
use crate::state::KnownCredentials;
use crate::state::context::Ctx;

/// Adds each generated Secret's state and passwords. If `is_urgent` (a failover may be needed), uses only
/// cached data.
pub(super) async fn add_generated_secrets(
    ctx: &Ctx,
    desired: &Desired,
    credentials: &mut KnownCredentials,
    is_urgent: bool,
    secrets: &mut SecretState,
) {
    for (user, spec) in &desired.users {
        let Some(name) = spec.generated_secret() else { continue };
        if !is_urgent
            && let Err(error) = refresh_cached_secret(ctx, &desired.key.namespace, name, credentials).await
        {
            let problem = format!("spec.users: the Secret {name} cannot be read: {error}");
            secrets.user_passwords.insert(user.clone(), Err(problem.into()));
            continue;
        }
        let ca = credentials.certificates.server_ca_bundle();
        let Some(live) = credentials.generated_secrets.get(name) else {
            // Reporting the Secret as missing makes the planner create it, and applications start as soon as it
            // exists. With TLS it must contain the CA, so do not report it until the CA is known.
            if !is_urgent && (desired.template.tls.is_none() || ca.is_some()) {
                secrets.generated.insert(user.clone(), GeneratedSecret::Missing);
            }
            continue;
        };
        let state = Binding { desired, user, ca: ca.as_deref() }.state_of(live);
        // Never use passwords from a Secret of this name that was not generated for this user.
        if state != GeneratedSecret::Foreign {
            let passwords = valid_passwords(live).ok_or_else(|| {
                let problem = format!("spec.users: the generated Secret {name} has no password");
                Advice::new(problem, "put the key back, or rotate it")
            });
            secrets.user_passwords.insert(user.clone(), passwords);
        }
        secrets.generated.insert(user.clone(), state);
    }
}

/// Reads the Secret unless the watch shows that it is unchanged. Only a live read can confirm that it
/// is missing.
async fn refresh_cached_secret(
    ctx: &Ctx,
    namespace: &str,
    name: &str,
    credentials: &mut KnownCredentials,
) -> kube::Result<()> {
    if let (Some(watched), Some(cached)) =
        (ctx.secret_meta(namespace, name), credentials.generated_secrets.get(name))
        && watched.metadata.resource_version == cached.metadata.resource_version
    {
        return Ok(());
    }
    match Api::<Secret>::namespaced(ctx.clients.api.clone(), namespace).get_opt(name).await? {
        Some(live) => credentials.generated_secrets.insert(name.to_owned(), live),
        None => credentials.generated_secrets.remove(name),
    };
    Ok(())
}
