//! Conventions that hold in every file of the workspace. The items that code may not use are listed
//! in the `clippy.toml` of `messages`, `states` and `servers`; clippy enforces them.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

/// Maximum number of lines in a file of the program.
const LONGEST_SOURCE: usize = 500;
/// Maximum number of lines in a file of tests. Rows of test cases are easier to read than code,
/// hence more.
const LONGEST_TEST: usize = 700;

/// The top directories with packages, from the lowest layer to the highest. Tests come last, so
/// that nothing else can depend on them.
const LAYERS: [&str; 12] = [
    "messages",
    "states",
    "servers",
    "host",
    "kv",
    "languages",
    "raft",
    "tools",
    "examples",
    "learn",
    "unit_tests",
    "behavioral_tests",
];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("a workspace").to_owned()
}

/// All files with this extension in a directory and its subdirectories.
fn files(directory: &Path, extension: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).unwrap_or_else(|error| panic!("{directory:?}: {error}"));
    let mut found = Vec::new();
    for path in entries.map(|entry| entry.expect("a readable folder").path()) {
        if path.is_dir() && !path.is_symlink() && path.file_name() != Some("target".as_ref()) {
            found.extend(files(&path, extension));
        } else if path.extension() == Some(extension.as_ref()) {
            found.push(path);
        }
    }
    found
}

fn sources() -> Vec<(PathBuf, String)> {
    let of = |directory: &Path| files(directory, "rs");
    let sources: Vec<PathBuf> =
        LAYERS.iter().flat_map(|directory| of(&root().join(directory))).collect();
    assert!(sources.len() > LAYERS.len(), "the check would see nothing");
    let text = |path: &PathBuf| fs::read_to_string(path).expect("UTF-8");
    sources.into_iter().map(|path| (path.clone(), text(&path))).collect()
}

#[test]
fn every_module_opens_with_its_purpose() {
    for (path, text) in sources() {
        assert!(text.starts_with("//!"), "{path:?} does not say what it is for");
    }
}

#[test]
fn no_file_is_too_long_to_read() {
    for (path, text) in sources() {
        let path = path.strip_prefix(root()).expect("a file of the workspace");
        let directories = ["unit_tests", "behavioral_tests", "raft/simulation", "raft/testbed"];
        let is_test = directories.iter().any(|directory| path.starts_with(directory))
            || path
                .components()
                .any(|part| ["tests", "tests.rs"].map(Some).contains(&part.as_os_str().to_str()));
        let longest = if is_test { LONGEST_TEST } else { LONGEST_SOURCE };
        let lines = text.lines().count();
        assert!(lines <= longest, "{path:?}: {lines} lines, {longest} at most");
    }
}

/// The lints forbid `unsafe` and require documentation of public items, but only in packages that
/// inherit them. Only `host/allocator` and `kv/lua` may allow `unsafe`, for single functions.
#[test]
fn every_package_takes_over_the_lints() {
    let mut weaker = manifest(&root().join("Cargo.toml"))["workspace"]["lints"].clone();
    weaker["rust"]["unsafe_code"] = "deny".into();
    for path in files(&root(), "toml").iter().filter(|path| path.ends_with("Cargo.toml")) {
        let text = fs::read_to_string(path).expect("UTF-8");
        if path.ends_with("host/allocator/Cargo.toml") || path.ends_with("kv/lua/Cargo.toml") {
            assert_eq!(manifest(path)["lints"], weaker);
        } else if text.contains("[package]") && !path.ends_with("fuzz/Cargo.toml") {
            assert!(text.contains("[lints]\nworkspace = true"), "{path:?}");
        }
    }
}

fn manifest(path: &Path) -> toml::Table {
    fs::read_to_string(path).expect("UTF-8").parse().expect("TOML")
}

/// Returns the number of the top directory that holds a file or directory.
fn layer(path: &Path) -> usize {
    let path = path.canonicalize().expect("a path that exists");
    let root = root().canonicalize().expect("a workspace");
    let layer = LAYERS.iter().position(|directory| path.starts_with(root.join(directory)));
    layer.unwrap_or_else(|| panic!("{path:?} lies in no layer"))
}

#[test]
fn no_package_depends_on_a_higher_directory() {
    let mut arrows = 0;
    let all = LAYERS.iter().flat_map(|directory| files(&root().join(directory), "toml"));
    for path in all.filter(|path| path.ends_with("Cargo.toml")) {
        let package = manifest(&path);
        let is_workspace = |it: &&Path| it.join("Cargo.lock").exists();
        let top = path.ancestors().find(is_workspace).expect("a workspace");
        let workspace = manifest(&top.join("Cargo.toml"));
        // Cargo builds a program only for the tests of its own package, so the tests that start
        // `raft` have their dependencies there.
        let own_tests = (path != root().join("raft/Cargo.toml")).then_some("dev-dependencies");
        let tables = [Some("dependencies"), Some("build-dependencies"), own_tests];
        let tables = tables.map(|name| package.get(name?));
        for (name, needed) in tables.iter().flatten().filter_map(|each| each.as_table()).flatten() {
            let (base, needed) = match needed.get("workspace") {
                Some(_) => (top.to_owned(), &workspace["workspace"]["dependencies"][name]),
                None => (path.with_file_name(""), needed),
            };
            if let Some(directory) = needed.get("path").and_then(|directory| directory.as_str()) {
                assert!(layer(&base.join(directory)) <= layer(&path), "{path:?} depends on {name}");
                arrows += 1;
            }
        }
    }
    assert!(arrows > LAYERS.len(), "the check would see nothing");
}

/// Returns the paths that a text names from the root of its crate, without their braces.
fn named_in(text: &str) -> Vec<String> {
    let after = text.split("crate::").skip(1);
    let paths = after.flat_map(|rest| {
        let is_end = |letter: char| !letter.is_alphanumeric() && !"_:".contains(letter);
        let (path, rest) = rest.split_at(rest.find(is_end).unwrap_or(rest.len()));
        let group = rest.strip_prefix('{').and_then(|rest| rest.split('}').next()).unwrap_or("");
        group.split(',').map(move |item| format!("{path}{}", item.trim()).replace("::", "/"))
    });
    paths.collect()
}

/// Checks that each module of a crate uses only its own layer and those that are listed before it.
/// Returns the modules that each module uses.
fn check_layers(source: &str, layers: &[&str]) -> BTreeMap<PathBuf, Vec<PathBuf>> {
    let layer = |path: &Path| layers.iter().position(|layer| path.starts_with(layer));
    let directory = root().join(source);
    let mut imports = BTreeMap::new();
    for file in files(&directory, "rs").iter().filter(|file| !file.ends_with("lib.rs")) {
        let module = file.strip_prefix(&directory).expect("a file of the crate").with_extension("");
        let own = layer(&module).unwrap_or_else(|| panic!("{module:?} is in no layer"));
        let text = fs::read_to_string(file).expect("UTF-8");
        let code: String = text.lines().filter(|it| !it.trim_start().starts_with("//")).collect();
        // From the top of a layer, `super` would reach any other layer.
        let depth = module.components().count() - usize::from(module.ends_with("mod"));
        let (body, tests) = code.split_once("mod tests {").unwrap_or((&code, ""));
        let escapes = |code: &str, depth| code.contains(&"super::".repeat(depth));
        assert!(
            !escapes(body, depth) && !escapes(tests, depth + 1),
            "{module:?} must use `crate::`"
        );
        let used = named_in(&code).into_iter().map(|path| {
            let is_allowed = layer(Path::new(&path)).is_some_and(|used| used <= own);
            assert!(is_allowed, "{module:?} must not use {path}");
            let is_file = |module: &&Path| directory.join(module).with_extension("rs").exists();
            Path::new(&path).ancestors().find(is_file).map(Path::to_owned)
        });
        imports.insert(module.clone(), Vec::from_iter(used.flatten()));
    }
    assert!(imports.values().flatten().count() > layers.len(), "the check would see nothing");
    imports
}

#[test]
fn servers_has_layers() {
    let layers = [
        "machine",
        "histogram",
        "os",
        "net",
        "transport",
        "storage",
        "group",
        "lifecycle",
        "peers",
        "background",
        "monitoring",
        "node",
    ];
    check_layers("servers/src", &layers);
}

/// A feature is a part in a directory of its own, which is given facts and returns decisions. Only
/// these files connect the parts.
#[test]
fn no_feature_is_written_into_the_server() {
    let allowed = "server admin admission background deploys events health incarnation leadership \
        memory parts read_only_turns reads requests requests/completion requests/deadlines \
        shutdown slow_machine snapshots status";
    let group = root().join("servers/src/group");
    let mut found = BTreeSet::new();
    for file in files(&root().join("servers/src"), "rs") {
        let text = fs::read_to_string(&file).expect("UTF-8");
        let code = || text.lines().filter(|line| !line.trim_start().starts_with("//"));
        let module = file.strip_prefix(&group).unwrap_or(&file).with_extension("");
        if code().any(|line| line.starts_with("impl") && line.contains(" Server<")) {
            let name = module.to_str().expect("UTF-8");
            found.insert(name.trim_start_matches("server/").to_owned());
        } else if file.starts_with(&group) {
            assert!(!code().any(|line| line.contains("Server<")), "{module:?} knows the server");
        }
    }
    assert_eq!(found, allowed.split_whitespace().map(str::to_owned).collect());
}

#[test]
fn outcomes_use_no_other_part_of_the_group() {
    for file in files(&root().join("servers/src/group/outcomes"), "rs") {
        let text = fs::read_to_string(&file).expect("UTF-8");
        assert!(!text.contains("crate::group"), "{file:?}");
    }
}

#[test]
fn admin_has_layers() {
    check_layers("host/admin/src", &["os", "backup_file", "protocol", "client", "server"]);
}

#[test]
fn the_backup_engine_has_layers() {
    let layers =
        ["output", "selection", "ownership", "storage", "formats", "full", "archiver", "restore"];
    check_layers("raft/backup/src", &layers);
}

/// Nothing may use a subcommand, and a diagnosis must not depend on the command line.
#[test]
fn the_program_has_layers() {
    let layers = ["os", "terminal", "diagnosis", "options", "help", "node", "commands"];
    check_layers("raft/program/src", &layers);
}

#[test]
fn the_redis_server_has_layers() {
    let layers = [
        "prefetch",
        "protocol",
        "proxy_protocol",
        "alternative_commands",
        "server",
        "backend",
        "background",
        "client_quota",
        "replies",
        "fetch",
        "connection_state",
        "handlers",
        "commands",
        "session_request",
        "route_target",
        "catalog",
        "execute",
        "parser",
        "connection",
        "http",
        "sentinel",
        "listener",
    ];
    check_layers("kv/redis_server/src", &layers);
}

#[test]
fn the_store_has_layers_and_no_cycle() {
    let layers = [
        "protocol",
        "memory",
        "types",
        "users",
        "scripts",
        "capacity",
        "parameters",
        "subscriptions",
        "feed",
        "link",
        "staged_requests",
        "backlog",
        "lanes",
        "events",
        "keyspace",
        "commands",
        "state_machine",
        "internals",
    ];
    let mut imports = check_layers("kv/store/src", &layers);
    let is_free = |all: &BTreeMap<PathBuf, Vec<PathBuf>>, module: &PathBuf| {
        !all[module].iter().any(|used| all.contains_key(used))
    };
    while let Some(free) = imports.keys().find(|module| is_free(&imports, module)).cloned() {
        imports.remove(&free);
    }
    assert!(imports.is_empty(), "a cycle is among {:?}", imports.keys());
}

/// Manifests turn off the test programs and the passes over examples that would be empty.
#[test]
fn no_test_stands_where_cargo_does_not_look() {
    let is_off = |target: &toml::Value, key| target.get(key) == Some(&false.into());
    let mut looked_at = 0;
    for (path, text) in sources() {
        let is_package = |directory: &&Path| directory.join("Cargo.toml").exists();
        let directory = path.ancestors().find(is_package).expect("a package");
        let Ok(file) = path.strip_prefix(directory.join("src")) else { continue };
        let package = manifest(&directory.join("Cargo.toml"));
        let target = if file.starts_with("bin") || file == Path::new("main.rs") {
            let name =
                if file.starts_with("bin") { file.file_stem() } else { directory.file_name() };
            let mut bins =
                package.get("bin").and_then(|bins| bins.as_array()).into_iter().flatten();
            bins.find(|bin| bin["name"].as_str() == name.and_then(|name| name.to_str()))
        } else {
            package.get("lib")
        };
        let Some(target) = target else { continue };
        let has_test = text.contains("#[test]") || text.contains("#[tokio::test");
        assert!(!(has_test && is_off(target, "test")), "{path:?}: remove `test = false`");
        let comments = text.lines().map(str::trim_start).filter(|line| line.starts_with("//"));
        let mut openings = comments.filter_map(|line| line.split_once(" ```")).step_by(2);
        let has_example = openings.any(|(_, language)| !["text", "console"].contains(&language));
        assert!(!(has_example && is_off(target, "doctest")), "{path:?}: remove `doctest = false`");
        looked_at += 1;
    }
    assert!(looked_at > LAYERS.len(), "the check would see nothing");
}

/// For inline tests, Cargo compiles a library a second time, which is slow if it is optimized.
#[test]
fn no_optimized_package_has_inline_tests() {
    let profile = &manifest(&root().join(".cargo/config.toml"))["profile"]["dev"]["package"];
    let mut optimized = 0;
    for path in files(&root(), "toml").iter().filter(|path| path.ends_with("Cargo.toml")) {
        let package = manifest(path);
        let name = package.get("package").and_then(|package| package["name"].as_str());
        if name.is_some_and(|name| profile.get(name).is_some()) {
            let test = package.get("lib").and_then(|lib| lib.get("test"));
            assert_eq!(test, Some(&false.into()), "{path:?} needs `test = false`");
            optimized += 1;
        }
    }
    assert!(optimized > 5, "the check would see nothing");
}

/// Tokio's pool panics if it has no thread and the system refuses one, which ends the node.
#[test]
fn a_node_runs_blocking_work_in_its_own_pool() {
    let of_nodes = ["servers", "host", "kv", "languages", "raft"].map(|layer| root().join(layer));
    for (path, text) in sources() {
        let uses_tokio = ["spawn_blocking(", "tokio::fs"].iter().any(|name| text.contains(name));
        let is_of_node = of_nodes.iter().any(|layer| path.starts_with(layer));
        assert!(!(uses_tokio && is_of_node), "{path:?}: use `servers::os::pool`");
    }
}
