//! Builds `kubectl valkey` and runs it through kubectl, as an administrator or as a restricted account.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::time::Duration;

use anyhow::{Context as _, Result};
use k8s_openapi::api::core::v1::ServiceAccount;
use k8s_openapi::api::rbac::v1::RoleBinding;
use kube::Api;
use kube::api::PostParams;
use sandbox::command::{cargo_command, run_for_output, run_for_stdout, stdout_of_success};
use sandbox::{Sandbox, images};
use serde_json::{Value, json};

use crate::harness::context::TestContext;
use crate::harness::load::outage_report::LIMIT;
use crate::harness::terminal_recording::RecordedCommand;

/// The name of the restricted service account and its Role.
pub(super) const RESTRICTED_ACCOUNT: &str = "visitor";

/// The plugin binary, and a kubectl that finds it on the `PATH`.
pub(crate) struct Plugin {
    sandbox: Sandbox,
    /// The `PATH` for commands, which starts with the directories of the plugin and kubectl.
    path: String,
    pub(super) namespace: String,
    /// The administrator's kubeconfig.
    pub(crate) admin_kubeconfig: PathBuf,
    restricted_kubeconfig: PathBuf,
}

/// Builds the plugin. `--workspace` gives dependencies the same features as in a workspace build, which
/// avoids recompiling them.
///
/// # Errors
/// If it does not compile.
fn build() -> Result<PathBuf> {
    let mut build = cargo_command(["build", "--workspace"]);
    build.args(["--bin", "kubectl-valkey", "--message-format=json-render-diagnostics"]);
    images::executable_path(&run_for_stdout(&mut build, Duration::from_mins(10))?, "kubectl-valkey")
}

impl Plugin {
    /// Builds the plugin and creates a service account with no permissions.
    ///
    /// # Errors
    /// If the build or an API request fails.
    pub(crate) async fn new(context: &TestContext, sandbox: &Sandbox, namespace: &str) -> Result<Self> {
        let program = tokio::task::block_in_place(build)?;
        let kubectl = sandbox.instance().path("bin");
        let folders = [program.parent().context("the binary has no parent directory")?, &kubectl];
        let inherited_path = std::env::var("PATH")?;
        let folders =
            folders.into_iter().map(Path::to_path_buf).chain(std::env::split_paths(&inherited_path));
        let path = std::env::join_paths(folders)?.into_string().ok().context("PATH is not valid UTF-8")?;
        let accounts: Api<ServiceAccount> = Api::namespaced(context.client.clone(), namespace);
        let account = serde_json::from_value(json!({ "metadata": { "name": RESTRICTED_ACCOUNT } }))?;
        accounts.create(&PostParams::default(), &account).await?;
        let bindings: Api<RoleBinding> = Api::namespaced(context.client.clone(), namespace);
        let role =
            json!({ "apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": RESTRICTED_ACCOUNT });
        let subject =
            json!([{ "kind": "ServiceAccount", "name": RESTRICTED_ACCOUNT, "namespace": namespace }]);
        let binding =
            json!({ "metadata": { "name": RESTRICTED_ACCOUNT }, "roleRef": role, "subjects": subject });
        bindings.create(&PostParams::default(), &serde_json::from_value(binding)?).await?;
        let token = context.kubectl(&["create", "token", RESTRICTED_ACCOUNT, "-n", namespace]).await?;
        let config = context.kubectl(&["config", "view", "--flatten", "--minify", "-o", "json"]).await?;
        let mut config: Value = serde_json::from_str(&config)?;
        let context = config.pointer_mut("/contexts/0/context").and_then(Value::as_object_mut);
        context.context("a kubeconfig without a context")?.insert("namespace".to_owned(), json!(namespace));
        let admin_kubeconfig = sandbox.instance().path(format!("{namespace}-admin.kubeconfig"));
        sandbox::instance::write_atomically(&admin_kubeconfig, &serde_json::to_vec(&config)?)?;
        let user = config.pointer_mut("/users/0/user").context("a kubeconfig without a user")?;
        *user = json!({ "token": token.trim() });
        let restricted_kubeconfig = sandbox.instance().path(format!("{namespace}.kubeconfig"));
        sandbox::instance::write_atomically(&restricted_kubeconfig, &serde_json::to_vec(&config)?)?;
        Ok(Self {
            sandbox: Sandbox::open(sandbox.instance().name())?,
            path,
            namespace: namespace.to_owned(),
            admin_kubeconfig,
            restricted_kubeconfig,
        })
    }

    fn command(&self, args: &[&str]) -> Command {
        let mut command = self.sandbox.kubectl_command();
        command.env("PATH", &self.path).arg("valkey").args(["-n", &self.namespace]).args(args);
        command
    }

    /// Runs a command as administrator, and returns its stdout. Fails unless the command succeeds.
    pub(crate) fn run(&self, args: &[&str]) -> Result<String> {
        stdout_of_success(&self.command(args), &self.output(args)?)
    }

    /// Runs a command as administrator, whatever its exit code.
    ///
    /// # Errors
    /// If it times out.
    pub(crate) fn output(&self, args: &[&str]) -> Result<Output> {
        let mut command = self.command(args);
        tokio::task::block_in_place(|| run_for_output(&mut command, LIMIT, None))
    }

    /// Returns the `status -w` command. Its output during an upgrade is recorded for the documentation.
    pub(super) fn upgrade_recording(&self) -> RecordedCommand<'_> {
        let args = ["status", "demo", "-w"];
        RecordedCommand {
            name: "status-upgrade",
            command_text: format!("kubectl valkey {}", args.join(" ")),
            command: self.command(&args),
            namespace: &self.namespace,
        }
    }

    /// Runs a command as the restricted account.
    pub(super) fn run_restricted(&self, args: &[&str]) -> Result<Output> {
        let mut command = self.command(args);
        command.env("KUBECONFIG", &self.restricted_kubeconfig);
        tokio::task::block_in_place(|| run_for_output(&mut command, LIMIT, None))
    }

    /// Runs a script as administrator, in the root of the repository.
    ///
    /// # Errors
    /// If one of its commands fails.
    pub(crate) fn shell(&self, script: &str) -> Result<String> {
        let mut command = self.sandbox.command_in_control("bash");
        command.args(["-e", "-o", "pipefail", "-c", script]).current_dir(crate::root());
        command.env("PATH", &self.path).env("KUBECONFIG", &self.admin_kubeconfig);
        tokio::task::block_in_place(|| run_for_stdout(&mut command, LIMIT))
    }
}
