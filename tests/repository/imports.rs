//! Builds a module dependency graph from `use` declarations and qualified paths, ignoring test code.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

/// A module path, relative to the crate root.
pub(crate) type Module = Vec<String>;
type Segments = Vec<String>;

/// Maps each module to the modules that it depends on.
pub(crate) fn imports(files: &[PathBuf], roots: &[PathBuf]) -> BTreeMap<Module, BTreeSet<Module>> {
    let parsed: BTreeMap<Module, SourcePaths> = files
        .iter()
        .filter_map(|file| {
            let relative_path = roots.iter().find_map(|root| file.strip_prefix(root).ok())?;
            Some((module(relative_path), SourcePaths::read(&fs::read_to_string(file).ok()?)))
        })
        .collect();
    let resolver = Resolver::new(&parsed);
    parsed.iter().map(|(module, code)| (module.clone(), resolver.dependencies_of(module, code))).collect()
}

fn module(file: &Path) -> Module {
    let mut names: Module =
        file.with_extension("").iter().map(|name| name.to_string_lossy().into_owned()).collect();
    if matches!(names.last().map(String::as_str), Some("mod" | "lib")) {
        names.pop();
    }
    names
}

/// The paths that a source file references.
struct SourcePaths {
    /// Paths in `use` declarations, each with whether it is re-exported.
    imports: Vec<(Segments, bool)>,
    /// Qualified paths elsewhere in the code.
    paths: Vec<Segments>,
}

impl SourcePaths {
    fn read(text: &str) -> Self {
        let tokens = tokens(text.split("\n#[cfg(test)]").next().unwrap_or_default());
        let (mut imports, mut paths, mut pos) = (Vec::new(), Vec::new(), 0);
        while pos < tokens.len() {
            if tokens[pos] == "use" && tokens.get(pos + 1).is_some_and(|next| next != "<") {
                let public = pos > 0 && (tokens[pos - 1] == "pub" || tokens[pos - 1] == ")");
                let mut use_paths = Vec::new();
                pos = parse_use_tree(&tokens, pos + 1, &[], &mut use_paths);
                imports.extend(use_paths.into_iter().map(|path| (path, public)));
            } else if is_name(&tokens[pos]) {
                let mut path = vec![tokens[pos].clone()];
                while tokens.get(pos + 1).is_some_and(|t| t == "::")
                    && tokens.get(pos + 2).is_some_and(|t| is_name(t))
                {
                    path.push(tokens[pos + 2].clone());
                    pos += 2;
                }
                if path.len() > 1 {
                    paths.push(path);
                }
            }
            pos += 1;
        }
        Self { imports, paths }
    }
}

/// Parses a `use` tree into `use_paths`, and returns the index of the next token.
fn parse_use_tree(
    tokens: &[String],
    mut pos: usize,
    prefix: &[String],
    use_paths: &mut Vec<Segments>,
) -> usize {
    let mut path = prefix.to_vec();
    while let Some(token) = tokens.get(pos) {
        match token.as_str() {
            "::" => {}
            "{" => {
                pos += 1;
                while tokens.get(pos).is_some_and(|t| t != "}") {
                    pos = parse_use_tree(tokens, pos, &path, use_paths);
                    pos += usize::from(tokens.get(pos).is_some_and(|t| t == ","));
                }
                return pos + 1;
            }
            "as" => pos += 1,
            "," | "}" | ";" => break,
            "self" if !path.is_empty() => {}
            name => path.push(name.to_owned()),
        }
        pos += 1;
    }
    use_paths.push(path);
    pos
}

fn is_name(token: &str) -> bool {
    token.starts_with(|c: char| c.is_alphabetic() || c == '_')
}

/// Splits source code into identifiers and punctuation, skipping comments and string contents.
fn tokens(text: &str) -> Vec<String> {
    let mut out: Vec<String> = Vec::new();
    for line in text.lines() {
        let line = without_strings(line);
        let mut rest = line.split("//").next().unwrap_or_default();
        while let Some(first) = rest.chars().next() {
            let name_len = rest.find(|c: char| !(c.is_alphanumeric() || c == '_')).unwrap_or(rest.len());
            let length = match name_len {
                0 if rest.starts_with("::") => 2,
                0 => first.len_utf8(),
                long => long,
            };
            if !first.is_whitespace() {
                out.push(rest[..length].to_owned());
            }
            rest = &rest[length..];
        }
    }
    out
}

/// Empties the string literals on a line. Multi-line strings are treated as code, which is harmless
/// because they contain no crate paths.
fn without_strings(line: &str) -> String {
    let line = line.replace("\\\\", "").replace("\\\"", "").replace("'\"'", "");
    line.split('"').step_by(2).collect::<Vec<_>>().join("\"\"")
}

/// Resolves paths to the modules that define them.
struct Resolver<'a> {
    files: BTreeSet<&'a Module>,
    /// Maps each re-export, as (module, name), to the original path.
    reexports: BTreeMap<(&'a Module, &'a str), Segments>,
}

impl<'a> Resolver<'a> {
    fn new(parsed: &'a BTreeMap<Module, SourcePaths>) -> Self {
        let mut resolver = Self { files: parsed.keys().collect(), reexports: BTreeMap::new() };
        for (module, code) in parsed {
            for (path, _) in code.imports.iter().filter(|(_, public)| *public) {
                if let (Some(name), Some(full)) =
                    (path.last(), resolver.absolute_path(path, module, &BTreeMap::new()))
                {
                    resolver.reexports.insert((module, name), full);
                }
            }
        }
        resolver
    }

    fn dependencies_of(&self, module: &Module, code: &SourcePaths) -> BTreeSet<Module> {
        let none = BTreeMap::new();
        let imported: Vec<Segments> =
            code.imports.iter().filter_map(|(path, _)| self.absolute_path(path, module, &none)).collect();
        let modules: BTreeMap<&str, &Segments> = imported
            .iter()
            .filter(|path| self.files.contains(path))
            .filter_map(|path| Some((path.last()?.as_str(), path)))
            .collect();
        let private = code.imports.iter().filter(|(_, public)| !public);
        let items = private.filter_map(|(path, _)| self.absolute_path(path, module, &none));
        let qualified = code.paths.iter().filter_map(|path| self.absolute_path(path, module, &modules));
        // Importing a module only counts as a dependency if one of its items is used.
        let used = items.chain(qualified).filter_map(|path| self.defining_module(&path));
        used.filter(|defining_module| defining_module != module && !defining_module.is_empty()).collect()
    }

    /// Resolves `path`, as written in `module`, to a path from the crate root. `modules` holds the modules
    /// imported there, by name. Returns `None` if the path starts with any other name.
    fn absolute_path(
        &self,
        path: &[String],
        module: &Module,
        modules: &BTreeMap<&str, &Segments>,
    ) -> Option<Segments> {
        let (first, rest) = path.split_first()?;
        let mut base = match first.as_str() {
            "crate" => Module::new(),
            "self" => module.clone(),
            "super" => {
                let levels_up = path.iter().take_while(|name| *name == "super").count();
                let mut full = module.get(..module.len().checked_sub(levels_up)?)?.to_vec();
                full.extend_from_slice(&path[levels_up..]);
                return Some(full);
            }
            name => {
                let child: Module = module.iter().chain([first]).cloned().collect();
                if self.files.contains(&child) { child } else { (*modules.get(name)?).clone() }
            }
        };
        base.extend_from_slice(rest);
        Some(base)
    }

    /// Returns the module that defines the item at `path`, or `None` if the path is itself a module.
    fn defining_module(&self, path: &[String]) -> Option<Module> {
        let length = (0..=path.len()).rev().find(|length| self.files.contains(&path[..*length].to_vec()))?;
        let (module, rest) = path.split_at(length);
        let name = rest.first()?;
        match self.reexports.get(&(&module.to_vec(), name.as_str())) {
            Some(full) if *full != path => self.defining_module(full),
            _ => Some(module.to_vec()),
        }
    }
}

/// Returns one line for each module in an import cycle, naming the other modules in the cycle.
pub(crate) fn cycles(imports: &BTreeMap<Module, BTreeSet<Module>>) -> Vec<String> {
    let reached = |from: &Module| {
        let (mut seen, mut stack) = (BTreeSet::new(), vec![from.clone()]);
        while let Some(module) = stack.pop() {
            let unvisited = imports.get(&module).into_iter().flatten().filter(|m| seen.insert((*m).clone()));
            stack.extend(unvisited.cloned());
        }
        seen
    };
    let all: BTreeMap<&Module, BTreeSet<Module>> =
        imports.keys().map(|module| (module, reached(module))).collect();
    let in_cycle = all.iter().filter(|(module, reached)| reached.contains(**module));
    in_cycle
        .map(|(module, reached)| {
            let others =
                reached.iter().filter(|m| *m != *module && all.get(m).is_some_and(|r| r.contains(*module)));
            let names: Vec<String> = others.map(|m| m.join("::")).collect();
            format!("{} with {}", module.join("::"), names.join(", "))
        })
        .collect()
}

#[test]
fn parses_imports_and_paths() {
    let code = SourcePaths::read(
        "use crate::a::{self, b::{C, D as E}};\npub use d::F;\nfn f() { g::h(\"x::y\"); } // i::j\n",
    );
    let text = |path: &Segments| path.join("::");
    let imports: Vec<_> = code.imports.iter().map(|(path, public)| (text(path), *public)).collect();
    let expected =
        [("crate::a", false), ("crate::a::b::C", false), ("crate::a::b::D", false), ("d::F", true)];
    assert_eq!(imports, expected.map(|(path, public)| (path.to_owned(), public)));
    assert_eq!(code.paths.iter().map(text).collect::<Vec<_>>(), ["g::h"]);
}
