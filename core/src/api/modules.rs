//! `spec.modules`: the modules that every node loads.

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

use super::schema;
use crate::model::modules::{Module, uses_coordinator};

/// Maximum number of modules per cluster.
const MAX_MODULES: u32 = 16;

/// A Valkey module.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
pub struct ModuleSpec {
    /// Absolute path in the image, such as `/usr/lib/valkey/libjson.so`. Must be unique.
    #[schemars(length(max = 256), pattern(r"^/[^\x00-\x1f\x7f]+$"))]
    pub path: String,

    /// Module arguments, visible to anyone who can read the ValkeyCluster or its Pods. Quote
    /// numbers. `--use-coordinator` is incompatible with external access.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "arguments_schema")]
    pub args: Vec<String>,
}

/// Returns the schema of `spec.modules`. Order matters, because a module may depend on an earlier
/// module.
pub(super) fn modules_schema(generator: &mut SchemaGenerator) -> Schema {
    schema::atomic_list(MAX_MODULES, &ModuleSpec::json_schema(generator))
}

fn arguments_schema(_: &mut SchemaGenerator) -> Schema {
    let argument = json_schema!({
        "type": "string",
        "maxLength": 256,
        "pattern": r"^[^\x00-\x1f\x7f]*$",
        "description": "An argument, on a single line."
    });
    schema::atomic_list(32, &argument)
}

/// CEL rule and message for `spec`: the search coordinator is incompatible with external access. In
/// valkey-search 1.2, it connects to the hostnames and ports that are announced to clients.
pub(super) const COORDINATOR_EXCLUDES_EXTERNAL: (&str, &str) = (
    "!has(self.modules) || !has(self.networking) || !has(self.networking.external) || \
     !self.modules.exists(m, has(m.args) && '--use-coordinator' in m.args)",
    "modules: --use-coordinator does not work with networking.external, because the nodes would query each \
     other by their external hostnames; remove one of them",
);

/// Converts `spec.modules`. `is_external` says whether `networking.external` is set.
///
/// # Errors
/// Returns a user-facing message for invalid values that were not caught at admission, such as a
/// newline, which would inject a line into the server configuration.
pub(super) fn desired_modules(specs: &[ModuleSpec], is_external: bool) -> Result<Vec<Module>, String> {
    let convert = |ModuleSpec { path, args }: &ModuleSpec| {
        if args.iter().chain([path]).any(|text| text.chars().any(|c| c.is_ascii_control())) {
            return Err(format!("spec.modules: {path:?} and each of its args must be one line of text"));
        }
        Ok(Module { path: path.clone(), args: args.clone() })
    };
    let modules: Vec<Module> = specs.iter().map(convert).collect::<Result<_, _>>()?;
    if is_external && uses_coordinator(&modules) {
        return Err(format!("spec.{}", COORDINATOR_EXCLUDES_EXTERNAL.1));
    }
    Ok(modules)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conversion_mirrors_admission_rules() {
        let with_arg = |arg: &str| [ModuleSpec { path: "/a.so".to_owned(), args: vec![arg.to_owned()] }];
        assert!(desired_modules(&with_arg("a\nport 1"), false).unwrap_err().contains("one line of text"));
        assert!(
            desired_modules(&with_arg("--use-coordinator"), true).unwrap_err().contains("remove one of them")
        );
        assert!(uses_coordinator(&desired_modules(&with_arg("--use-coordinator"), false).unwrap()));
    }
}
