//! Enforces the architecture: decision-making layers have no side effects, and imports have no cycles.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use crate::imports::{Module, cycles, imports};

/// The layers of `core/src/` and `src/`. A directory may only import from itself and from
/// lower-numbered layers.
const LAYERS: [(&str, u8); 24] = [
    ("model", 1),
    ("error", 1),
    ("api", 2),
    ("protocol", 2),
    ("proxy", 2),
    ("util", 2),
    ("view", 2),
    ("resources", 3),
    ("telemetry", 3),
    ("valkey", 3),
    ("plan", 4),
    ("installation", 4),
    ("kubernetes", 4),
    ("report", 5),
    ("state", 5),
    ("cli", 5),
    ("observe", 6),
    ("status", 6),
    ("execute", 7),
    ("node_metrics", 7),
    ("transfer", 7),
    ("controller", 8),
    ("process", 9),
    ("main", 10),
];
/// The directories in `core/src/plan` that contain rules: the modules that propose steps. One rule must not
/// import another.
const RULE_DIRS: [&str; 8] =
    ["addresses", "configuration", "replication", "topology", "failover", "slots", "members", "transfer"];
/// Helper modules in the rule directories, which rules may import.
const SHARED_HELPERS: [&str; 7] = [
    "migrate",
    "modules",
    "new_member",
    "next_migration",
    "open_slots",
    "password_rotation",
    "removal_order",
];

/// Layers that must be deterministic and free of side effects.
const PURE_LAYERS: [&str; 8] = [
    "core/src/installation",
    "core/src/model",
    "core/src/plan",
    "core/src/protocol",
    "core/src/proxy",
    "core/src/report",
    "core/src/resources",
    "core/src/view",
];

/// Identifiers that a pure layer must not use, each with the reason.
const FORBIDDEN: [(&str, &str); 22] = [
    ("kube::Client", "a client"),
    ("kube::Api", "a client"),
    ("kube::client", "a client"),
    ("kube::runtime", "a client"),
    ("fred", "a client"),
    ("hyper", "a client"),
    ("crate::valkey", "network I/O"),
    ("crate::observe", "effects"),
    ("crate::execute", "effects"),
    ("crate::state", "effects"),
    ("tokio", "a runtime"),
    ("async ", "a runtime"),
    (".await", "a runtime"),
    ("Instant", "a clock"),
    ("SystemTime", "a clock"),
    ("::now()", "a clock"),
    ("rand", "randomness"),
    ("HashMap", "nondeterministic order"),
    ("HashSet", "nondeterministic order"),
    ("std::fs", "files"),
    ("std::env", "the environment"),
    ("std::net::Tcp", "sockets"),
];

/// The source directories of the operator.
pub(crate) const CRATES: [&str; 2] = ["core/src", "src"];

#[test]
fn pure_layers_have_no_side_effects() {
    let mut file_count = 0;
    let mut violations = Vec::new();
    for layer in PURE_LAYERS {
        for path in sources(layer) {
            file_count += 1;
            let text = fs::read_to_string(&path).unwrap();
            for (number, line) in code(&text) {
                let forbidden_uses = FORBIDDEN.iter().filter(|(word, _)| mentions(line, word));
                violations.extend(
                    forbidden_uses.map(|(word, why)| format!("{}:{number}: {word} ({why})", path.display())),
                );
            }
        }
    }
    assert!(file_count > PURE_LAYERS.len(), "only {file_count} source files were found");
    assert!(violations.is_empty(), "pure layers must not mention these:\n{}", violations.join("\n"));
}

#[test]
fn layers_import_only_lower_layers() {
    let layer: BTreeMap<&str, u8> = LAYERS.into_iter().collect();
    let mut violations = Vec::new();
    for (module, used) in all_imports(&CRATES) {
        let Some(from) = module.first() else { continue };
        for other in used.iter().filter(|other| other.first() != Some(from)) {
            let to = other.first().map_or("", String::as_str);
            assert!(layer.contains_key(from.as_str()), "src/{from} has no layer: add it to LAYERS");
            if layer.get(to) >= layer.get(from.as_str()) {
                violations.push(format!("{} uses {}", module.join("::"), other.join("::")));
            }
        }
    }
    assert!(violations.is_empty(), "{}", violations.join("\n"));
}

#[test]
fn imports_have_no_cycles() {
    let others = [
        "cli/src",
        "e2e/src",
        "ledger/src",
        "socket/src",
        "tools/sandbox/src",
        "tools/simulation/src",
        "tools/start/src",
        "tools/testkit/src",
        "transfer/src",
        "xtask/src",
    ];
    let crates = others.chunks(1).chain([CRATES.as_slice()]);
    let cycles: Vec<String> = crates.flat_map(|roots| cycles(&all_imports(roots))).collect();
    assert!(cycles.is_empty(), "{}", cycles.join("\n"));
}

#[test]
fn no_rule_uses_another_rule() {
    let is_rule = |module: &[String]| match module {
        [plan, folder, file] => {
            plan == "plan" && RULE_DIRS.contains(&folder.as_str()) && !SHARED_HELPERS.contains(&file.as_str())
        }
        _ => false,
    };
    let mut rules = 0;
    for (module, used) in all_imports(&CRATES).iter().filter(|(module, _)| is_rule(module)) {
        rules += 1;
        let other = used.iter().find(|other| is_rule(other));
        assert_eq!(
            other,
            None,
            "{} uses another rule: move what both need to plan/analysis or plan/steps",
            module.join("::")
        );
    }
    assert!(rules > 20, "{rules} rules were found");
}

#[test]
fn analysis_and_limits_propose_no_steps() {
    let forbidden = [
        ("core/src/plan/analysis", "Proposal"),
        ("core/src/plan/analysis", "Plan"),
        ("core/src/plan/limits", "Proposal::new"),
    ];
    for (directory, word) in forbidden {
        let files = sources(directory);
        assert!(!files.is_empty(), "{directory} has no sources");
        for path in files {
            let text = fs::read_to_string(&path).unwrap();
            let offending_line = code(&text).find(|(_, line)| mentions(line, word));
            assert_eq!(
                offending_line,
                None,
                "{} uses {word}: move that to a rule or to plan/steps",
                path.display()
            );
        }
    }
}

/// Maps each module under `roots` to the modules that it imports, ignoring tests and `bin` directories.
fn all_imports(roots: &[&str]) -> BTreeMap<Module, BTreeSet<Module>> {
    let is_test = |path: &Path| {
        within_repository(path).components().any(|part| {
            matches!(part.as_os_str().to_str(), Some("tests" | "tests.rs" | "testing.rs" | "bin"))
        }) || path.to_string_lossy().ends_with("_tests.rs")
    };
    let files: Vec<PathBuf> = roots.iter().copied().flat_map(sources).filter(|path| !is_test(path)).collect();
    let roots: Vec<PathBuf> =
        roots.iter().map(|root| Path::new(env!("CARGO_MANIFEST_DIR")).join(root)).collect();
    imports(&files, &roots)
}

#[test]
fn scanner_matches_whole_words_in_code() {
    assert!(mentions("use rand::Rng;", "rand") && mentions("let x = rand();", "rand"));
    assert!(!mentions("operand, random_runs, brand", "rand"), "only whole words should match");
    assert!(mentions("pub async fn f()", "async ") && mentions("x.await?", ".await"));
    let text = "//! tokio\nlet a = 1; // tokio\n\"//\";\n#[cfg(test)]\nmod tests { tokio }\n";
    let seen: Vec<_> = code(text).map(|(number, _)| number).collect();
    assert_eq!(seen, [2, 3]);
    assert!(code(text).all(|(_, line)| !line.contains("tokio")));
}

/// Returns the numbered code lines that precede the test module, with comments stripped.
pub(crate) fn code(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let lines = text.lines().enumerate().take_while(|(_, line)| line.trim() != "#[cfg(test)]");
    let stripped = lines.map(|(index, line)| (index + 1, line.split("// ").next().unwrap_or_default()));
    stripped.filter(|(_, line)| !line.trim_start().starts_with("//"))
}

/// Whether `line` contains `word` as a whole word.
pub(crate) fn mentions(line: &str, word: &str) -> bool {
    let part_of_word = |c: char| c.is_alphanumeric() || c == '_';
    line.match_indices(word).any(|(at, _)| {
        let before = line[..at].chars().next_back().is_some_and(part_of_word);
        let after = line[at + word.len()..].chars().next().is_some_and(part_of_word);
        let is_word_char = |end: Option<char>| end.is_some_and(part_of_word);
        !(before && is_word_char(word.chars().next()) || after && is_word_char(word.chars().next_back()))
    })
}

fn within_repository(path: &Path) -> &Path {
    path.strip_prefix(env!("CARGO_MANIFEST_DIR")).unwrap()
}

/// Returns the Rust files below a directory.
pub(crate) fn sources(folder: &str) -> Vec<PathBuf> {
    let paths = files_with_extension(folder, "rs");
    assert!(!paths.is_empty(), "{folder} has no Rust files");
    paths
}

/// Returns the files with this extension below a directory, except for build output, installed
/// packages and Git's own files.
pub(crate) fn files_with_extension(folder: &str, extension: &str) -> Vec<PathBuf> {
    let mut paths = Vec::new();
    let mut folders = vec![Path::new(env!("CARGO_MANIFEST_DIR")).join(folder)];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
            let path = entry.path();
            if ["target", "node_modules", ".git"].iter().any(|name| path.ends_with(name)) {
                continue;
            }
            if path.is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|e| e == extension) {
                paths.push(path);
            }
        }
    }
    paths.sort();
    paths
}
