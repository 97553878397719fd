//! Simulates the Secrets for generated user passwords, using the operator's real code to build them.

use valkey_cluster_operator::model::SecretState;
use valkey_cluster_operator::model::acl::password_digests;
use valkey_cluster_operator::model::generated_secret::{GeneratedSecret, SecretChange};
use valkey_cluster_operator::resources::generated_secret::{Binding, valid_passwords};

use crate::sim::world::World;

impl World {
    /// Returns the generated Secrets as the operator observes them.
    pub(crate) fn generated_secrets(&self) -> SecretState {
        let (desired, mut state) = (&self.resource.desired, SecretState::default());
        for (user, _) in desired.users.iter().filter(|(_, spec)| spec.generated_secret().is_some()) {
            let live = self.kube.secrets.generated.get(user);
            let binding = Binding { desired, user, ca: None };
            state
                .generated
                .insert(user.clone(), live.map_or(GeneratedSecret::Missing, |live| binding.state_of(live)));
            state
                .user_passwords
                .extend(live.and_then(valid_passwords).map(|digests| (user.clone(), Ok(digests))));
        }
        state
    }

    /// Applies a change to a user's Secret. Publishing a password that a primary rejects is a
    /// violation.
    pub(crate) fn write_user_secret(&mut self, user: &str, change: &SecretChange) -> Result<(), String> {
        let binding = Binding { desired: &self.resource.desired, user, ca: None };
        let (request, password) =
            (self.system_secret.requested.to_string(), format!("password-{}", self.now));
        let written = binding.changed(self.kube.secrets.generated.get(user), change, &request, &password);
        self.kube.secrets.generated.insert(user.to_owned(), written.ok_or("the Secret has changed")?);
        let SecretChange::FinishRotation(digest) = change else { return Ok(()) };
        for node in self.valkey.nodes.values().filter(|node| node.cluster == 0 && node.owns_slots()) {
            if !node.users.get(user).is_some_and(|line| password_digests(line).any(|known| known == digest)) {
                self.checks.record_violation(
                    self.now,
                    format!("{} rejects the published password of {user}", node.id),
                );
            }
        }
        Ok(())
    }
}
