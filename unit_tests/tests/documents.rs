//! The documents agree with the program: its keys, its commands, its exit codes. And their links
//! lead somewhere.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use config::{KEYS, Key};
use console::exit;
use messages::Level;
use store::categories::Categories;
use store::rows::Row;

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("a workspace").to_owned()
}

fn page(name: &str) -> String {
    fs::read_to_string(root().join(name)).unwrap_or_else(|error| panic!("{name}: {error}"))
}

/// A minimal configuration of the recommended form, with a list of hosts.
const FILE: &str = r#"
node = { name = "1", data = "n1" }
cluster = { members = ["1=127.0.0.1:7001"], secret = "0123456789abcdef0123456789abcdef" }
"#;

/// `KEYS` omits this key, because it is a list.
const MEMBERS_ROW: &str = "| `cluster.members` | required | a [list of hosts](#the-member-list) \
    | the nodes of the cluster, the same on every node | `RAFT_CLUSTER_MEMBERS` |\n";

/// Returns the default of a key in that form.
fn default_of(key: &Key) -> String {
    match key.name {
        "node.data" => "required".into(),
        "cluster.secret" => "required, or its file".into(),
        "node.name" => "this host's entry in the member list".into(),
        "cluster.id" => "generated at bootstrap".into(),
        "client.sentinel" => "the client address, with its port + 20000".into(),
        "client.listen" | "peer.listen" => "[from the list](#the-member-list)".into(),
        _ => loaded_value(key),
    }
}

fn loaded_value(key: &Key) -> String {
    let loaded = config::read(Path::new("n1.toml"), FILE, |_| None, &[]).expect("a configuration");
    let setting = loaded.settings.iter().find(|setting| setting.key == key.name).expect("each key");
    format!("`{}`", setting.value)
}

/// What a key takes, by the message for a value that none does.
fn accepted_by(key: &Key) -> String {
    let variable = key.variable();
    let wrong = |name: &str| (name == variable).then(|| "\0".to_owned());
    let error = config::read(Path::new("n1.toml"), FILE, wrong, &[]).expect_err("no value");
    let text = error.to_string();
    let (_, expected) = text.split_once("expected ").expect("what was expected");
    expected.trim_end_matches(": the port is missing").replace("HOST:PORT", "HOST or HOST:PORT")
}

#[test]
fn every_key_stands_in_the_table_as_the_program_has_it() {
    let mut table =
        String::from("| key | default | accepts | meaning | variable |\n|---|---|---|---|---|\n");
    table.push_str(MEMBERS_ROW);
    for key in KEYS {
        let (default, accepted) = (default_of(key), accepted_by(key));
        let meaning = key.comment.split("; default:").next().unwrap_or_default();
        let row = format!(
            "| `{}` | {default} | {accepted} | {meaning} | `{}` |",
            key.name,
            key.variable()
        );
        table.push_str(&row.replace("|  |", "| |"));
        table.push('\n');
    }
    holds_table("docs/configuration.md", "keys", &table);
}

#[test]
fn every_directive_of_redis_stands_in_the_table_as_the_program_has_it() {
    holds_table("docs/migration.md", "directives", &config::redis_conf::table());
}

/// Compares the table between two marks of a page.
fn holds_table(name: &str, mark: &str, table: &str) {
    let (written, begin, end) =
        (page(name), format!("<!-- {mark} -->\n"), format!("<!-- end of {mark} -->"));
    let (before, rest) = written.split_once(&begin).expect("where the table begins");
    let (found, after) = rest.split_once(&end).expect("where the table ends");
    if std::env::var_os("UPDATE_GOLDENFILES").is_some() {
        return fs::write(root().join(name), [before, &begin, table, &end, after].concat())
            .expect("a page");
    }
    assert_eq!(found, table, "UPDATE_GOLDENFILES=1 cargo test --test documents writes it anew");
}

/// The words between backquotes in the first column of a page's tables, or in all if that has none.
fn commands_in_tables(page: &str) -> BTreeSet<String> {
    let rows = page.lines().filter_map(|line| line.strip_prefix("| "));
    let cells =
        rows.map(|row| row.split(" | ").next().filter(|it| it.contains('`')).unwrap_or(row));
    let quoted = cells.flat_map(|cell| cell.split('`').skip(1).step_by(2));
    quoted.map(|words| words.split(' ').next().unwrap_or_default().to_lowercase()).collect()
}

#[test]
fn every_command_is_described_and_every_one_described_exists() {
    let mut table = String::from("| type | reads | writes |\n|---|---|---|\n");
    let categories = "string bitmap hash list set sortedset geo hyperloglog stream pubsub keyspace";
    let is_write = |row: &Row| row.is_write() || row.name == "xgroup"; // its subcommands write
    for category in categories.split(' ') {
        let wanted = Categories::named(category.as_bytes()).unwrap();
        let [reads, writes] = [false, true].map(|writes| {
            commands(|command| {
                command.categories().intersects(wanted) && is_write(command) == writes
            })
        });
        table += &format!("| {category} | {reads} | {writes} |\n");
    }
    holds_table("docs/commands.md", "commands", &table);
    let known: BTreeSet<String> = redis_server::commands().into_iter().map(str::to_owned).collect();
    assert_eq!(commands_in_tables(&page("docs/commands.md")), known);
}

/// Lists the commands of the store that fit.
fn commands(fits: impl Fn(&Row) -> bool) -> String {
    let fitting = store::rows::all().filter(|command| fits(command));
    let names = BTreeSet::from_iter(fitting.map(|it| format!("`{}`", it.name.to_uppercase())));
    Vec::from_iter(names).join(" ")
}

#[test]
fn only_one_page_tells_users_of_levels() {
    for level in [Level::FIRST, Level::TENTH, Level::TWELFTH, Level::THIRTEENTH] {
        let listed = commands(|command| command.level == level) + "\n";
        holds_table("docs/internals/levels.md", &format!("level {level}"), &listed);
    }
    let knowing =
        ["levels", "architecture", "design", "wire", "testing"].map(|name| format!("{name}.md"));
    for page in files(".md").iter().filter(|page| !knowing.iter().any(|it| page.ends_with(it))) {
        let prose: String =
            fs::read_to_string(page).expect("a page").split("```").step_by(2).collect();
        let words = Vec::from_iter(prose.split_whitespace());
        let names_one = |pair: &&[&str]| {
            pair[0].ends_with("level") && pair[1].starts_with(|first: char| first.is_ascii_digit())
        };
        assert_eq!(words.windows(2).find(names_one), None, "{}", page.display());
    }
}

#[test]
fn every_command_of_redis_that_is_missing_is_listed() {
    let absent = BTreeSet::from_iter(redis_server::absent_commands().map(str::to_uppercase));
    let mut lines = BTreeMap::<String, Vec<&str>>::new();
    for name in &absent {
        match name.split_once('|') {
            Some((container, _)) if absent.contains(container) => {}
            Some((container, rest)) => {
                lines.entry(format!("Of `{container}`")).or_default().push(rest)
            }
            None => lines.entry("Commands".into()).or_default().push(name),
        }
    }
    let line = |(what, names): (String, Vec<&str>)| format!("- {what}: `{}`\n", names.join("` `"));
    holds_table("docs/commands.md", "missing", &String::from_iter(lines.into_iter().map(line)));
}

#[test]
fn every_exit_code_is_explained() {
    let codes = [
        0,
        exit::FAILED,
        exit::USAGE,
        exit::CONFIGURATION,
        exit::DATA,
        exit::UNAVAILABLE,
        exit::CANNOT_CREATE,
        exit::STORAGE,
    ];
    let codes_page = page("docs/command-line.md");
    for code in codes {
        assert!(codes_page.contains(&format!("\n| {code} | ")), "exit code {code}");
    }
}

/// The project's files whose names have this ending.
fn files(ending: &str) -> Vec<PathBuf> {
    let mut directories = vec![root()];
    let mut files = Vec::new();
    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(directory).expect("a folder") {
            let path = entry.expect("an entry").path();
            let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            if path.is_dir() && !name.starts_with('.') && name != "target" && !path.is_symlink() {
                directories.push(path);
            } else if name.ends_with(ending) {
                files.push(path);
            }
        }
    }
    files
}

/// Where the links of a page lead; code is no link.
fn links(text: &str) -> Vec<String> {
    let prose: String = text.split("```").step_by(2).collect();
    let prose: String = prose.split('`').step_by(2).collect();
    let ends = prose.match_indices("](").map(|(at, _)| &prose[at + 2..]);
    ends.filter_map(|rest| Some(rest.split_once(')')?.0.to_owned())).collect()
}

/// A heading's name in a link, as GitHub makes it.
fn anchor(heading: &str) -> String {
    let kept = heading.trim().to_lowercase();
    let kept = kept.chars().filter(|c| c.is_alphanumeric() || " -_".contains(*c));
    kept.map(|c| if c == ' ' { '-' } else { c }).collect()
}

fn has_heading(text: &str, wanted: &str) -> bool {
    let headings = text.lines().filter(|line| line.starts_with('#'));
    headings.map(|line| anchor(line.trim_start_matches('#'))).any(|found| found == wanted)
}

#[test]
fn every_link_leads_somewhere() {
    let mut followed = 0;
    for page in files(".md") {
        let text = fs::read_to_string(&page).expect("a page");
        for link in links(&text).iter().filter(|link| !link.contains("://")) {
            let (file, heading) = link.split_once('#').unwrap_or((link, ""));
            let target = if file.is_empty() { page.clone() } else { page.with_file_name(file) };
            assert!(target.exists(), "{}: {link}", page.display());
            if !heading.is_empty() {
                let text = fs::read_to_string(&target).expect("a page");
                assert!(has_heading(&text, heading), "{}: {link}", page.display());
            }
            followed += 1;
        }
    }
    assert!(followed > 20, "{followed} links: pages were overlooked");
}

/// Pages name a source file by the end of its path.
#[test]
fn every_source_file_that_a_page_names_exists() {
    let sources = files(".rs");
    let mut named = 0;
    for page in files(".md") {
        let text = fs::read_to_string(&page).expect("a page");
        let prose: String = text.split("```").step_by(2).collect();
        let is_source = |code: &&str| code.ends_with(".rs") && !code.contains([' ', '*']);
        let is_example = |code: &&str| code.contains(char::is_uppercase);
        for code in
            prose.split('`').skip(1).step_by(2).filter(is_source).filter(|code| !is_example(code))
        {
            assert!(sources.iter().any(|path| path.ends_with(code)), "{}: {code}", page.display());
            named += 1;
        }
    }
    assert!(named > 20, "{named} files: pages were overlooked");
}

#[test]
fn every_page_is_in_the_table_of_contents() {
    let (docs, listed) = (root().join("docs"), links(&page("docs/SUMMARY.md")));
    for page in
        files(".md").iter().filter(|it| it.starts_with(&docs) && !it.ends_with("SUMMARY.md"))
    {
        let is_listed = listed.iter().any(|link| docs.join(link) == *page);
        assert!(is_listed, "{}", page.display());
    }
}

/// An excerpt begins with the path of its file, and `// ...` marks omitted lines.
#[test]
fn every_excerpt_of_the_tour_is_in_its_file() {
    let words = |code: &str| Vec::from_iter(code.split_whitespace()).join(" ");
    let tour = page("docs/internals/tour.md");
    let excerpts = Vec::from_iter(tour.split("```").skip(1).step_by(2));
    assert!(excerpts.len() > 10, "excerpts were overlooked");
    for excerpt in excerpts {
        let excerpt = excerpt.strip_prefix("rust\n// ").expect("Rust, with the path of its file");
        let (file, code) = excerpt.split_once('\n').expect("code after the path");
        let source = words(&page(file));
        code.split("// ...").map(words).fold(source.as_str(), |rest, lines| {
            rest.split_once(&lines).unwrap_or_else(|| panic!("{file} no longer has: {lines}")).1
        });
    }
}

#[test]
fn every_name_in_the_tour_is_in_the_code() {
    let is_toured = |file: &PathBuf| {
        ["messages", "states", "servers"].iter().any(|it| file.starts_with(root().join(it)))
    };
    let sources = files(".rs").into_iter().filter(is_toured);
    let source: String = sources.map(|file| fs::read_to_string(file).expect("UTF-8")).collect();
    let is_in_name = |letter: char| letter.is_alphanumeric() || letter == '_';
    let code = source.lines().filter_map(|line| line.split("//").next());
    let names = BTreeSet::from_iter(code.flat_map(|line| line.split(|it| !is_in_name(it))));
    let prose: String = page("docs/internals/tour.md").split("```").step_by(2).collect();
    for code in prose.split('`').skip(1).step_by(2) {
        if code.contains('/') && !code.contains(' ') {
            assert!(root().join(code).exists(), "{code}");
        } else if code.split("::").all(|name| name.chars().all(is_in_name)) {
            assert!(code.split("::").all(|name| names.contains(name)), "{code}");
        }
    }
}
