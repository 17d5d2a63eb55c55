//! Tells what the directives of a `redis.conf`, `valkey.conf` or `sentinel.conf` are here. Must
//! never print a password, nor pass over a directive in silence.

mod directives;
mod sentinel;

use std::collections::BTreeMap;
use std::path::Path;

use console::split;
use console::text::{plain, quoted};

use crate::create::PEER_PORT_OFFSET;
use crate::document::Value;
use crate::file::{self, lines};
use crate::password::HIDDEN;
use crate::{Config, KEYS};
use directives::Meaning;
pub use directives::table;

/// Maximum number of files that `include` reads, which also ends a circle.
const MOST_FILES: usize = 100;

/// One line of a file.
struct Directive {
    /// In lower case.
    name: String,
    words: Vec<String>,
    /// File and line.
    place: String,
}

/// The directives in the order in which Redis would read them.
#[derive(Default)]
struct Directives {
    all: Vec<Directive>,
    files: usize,
}

/// Returns whether a text is meant for Redis: it has a directive that is no line of TOML.
pub fn is_one(text: &str) -> bool {
    let mut begins = lines(text).filter_map(|(_, line)| line.split_once(char::is_whitespace));
    let is_toml = |(_, line): (_, &str)| line.starts_with('[');
    !lines(text).any(is_toml)
        && begins.any(|(name, rest)| {
            let name = name.to_lowercase();
            (name == sentinel::DIRECTIVE || directives::find(directives::ROWS, &name).is_some())
                && !rest.trim_start().starts_with('=')
        })
}

impl Directives {
    fn read(&mut self, path: &Path) -> Result<(), String> {
        let shown = plain(&path.to_string_lossy());
        self.files += 1;
        if self.files > MOST_FILES {
            return Err(format!("{shown}: more than {MOST_FILES} files are included"));
        }
        let text = file::read(path).map_err(|why| format!("{shown}: {why}"))?;
        for (number, line) in lines(&text) {
            let place = format!("{shown}:{number}");
            let words = split::words(line.as_bytes(), |byte| byte.is_ascii_whitespace(), |_| true)
                .map_err(|why| format!("{place}: {why}"))?;
            let mut words = words.iter().map(|word| String::from_utf8_lossy(word).into_owned());
            let name = words.next().unwrap_or_default().to_lowercase();
            let words = Vec::from_iter(words);
            // Redis begins at its working directory, which is unknown here.
            let included = words.first().map(|file| path.with_file_name("").join(file));
            match included.filter(|file| name == "include" && file.is_file()) {
                Some(file) => self.read(&file)?,
                None => self.all.push(Directive { name, words, place }),
            }
        }
        Ok(())
    }

    /// Returns the first word of the line that counts.
    fn value(&self, name: &str) -> Option<&str> {
        self.all.iter().rfind(|each| each.name == name)?.words.first().map(String::as_str)
    }

    /// Returns whether a later line takes the place of this one.
    fn is_replaced(&self) -> impl Fn(usize, &Directive) -> bool {
        let last = BTreeMap::from_iter(self.all.iter().map(|each| &each.name).zip(0..));
        move |at, each| last[&each.name] > at && !directives::ADD_UP.contains(&&*each.name)
    }
}

/// Returns a key with a value as a line of TOML that names its variable, or what the key takes instead.
fn setting(name: &str, value: String) -> Result<String, String> {
    let key = KEYS.iter().find(|key| key.name == name).expect("the table names keys");
    let mut config = Config::default();
    (key.read)(&mut config, &Value::Given(value))
        .map_err(|taken| format!("{name} takes {taken}"))?;
    Ok(format!("{name} = {}  # {}", (key.show)(&config), key.variable()))
}

/// The port belongs into the list: nodes find each other by it, and name it to clients of Sentinel.
fn members_advice(port: &str) -> String {
    let mut text =
        format!("# To keep port {port} on a single node: raft serve --standalone --port {port}\n");
    if port.parse().is_ok_and(|port: u16| port.checked_add(PEER_PORT_OFFSET).is_some()) {
        text += &format!(
            "# In a cluster, put it into the list of members, with your own hosts:\n\
             #   cluster.members = [\"a=a.example:{port}\", \"b=b.example:{port}\", \"c=c.example:{port}\"]\n"
        );
    } else {
        text += "# The members of a cluster need a port up to 55535.\n";
    }
    text
}

/// Reads a file with those that it includes. Returns the keys that it comes to as TOML, and all else
/// in comments.
///
/// # Errors
/// A message with the file, and the line that cannot be read.
pub fn translate(path: &Path) -> Result<String, String> {
    let mut read = Directives::default();
    read.read(path)?;
    let (rows, port) = match sentinel::prepare(&mut read) {
        Some(port) => (sentinel::ROWS, port),
        None => (directives::ROWS, directives::client_port(&read).to_owned()),
    };
    let (mut keys, mut commands, mut differences) = (BTreeMap::new(), Vec::new(), Vec::new());
    let (mut needless, is_replaced) = (BTreeMap::<_, Vec<_>>::new(), read.is_replaced());
    for (_, each) in read.all.iter().enumerate().filter(|(at, each)| !is_replaced(*at, each)) {
        let (Directive { name, words, place }, first) = (each, each.words.first());
        let first = first.map_or("", String::as_str);
        let mut differs = |how: &str| differences.push(format!("{place}: {}: {how}", plain(name)));
        match directives::find(rows, name) {
            Some(Meaning::Keys(mapped)) => {
                for (key, value) in *mapped {
                    match value(first, &read).map(|value| setting(key, value)) {
                        Some(Ok(line)) => {
                            let todo = if line.contains(HIDDEN) { "copy it " } else { "" };
                            keys.insert(*key, format!("{line}, {todo}from {place}"));
                        }
                        Some(Err(taken)) => differs(&taken),
                        None if mapped.len() == 1 => needless
                            .entry("no setting is needed for it")
                            .or_default()
                            .push(&name[..]),
                        None => {}
                    }
                }
            }
            Some(Meaning::Command(usual) | Meaning::Differs(usual, _))
                if usual.is_some_and(|usual| words.join(" ").eq_ignore_ascii_case(usual)) =>
            {
                needless.entry("already the behavior here").or_default().push(&name[..]);
            }
            Some(Meaning::Command(_)) => {
                commands.push(format!(
                    "config set {name} {}  # once, for the cluster",
                    quoted(first.as_bytes())
                ));
            }
            Some(Meaning::Differs(_, how)) => differs(how),
            Some(Meaning::Needless(why)) => needless.entry(*why).or_default().push(name),
            None => differs("there is no equivalent setting"),
        }
    }
    let needless = needless.into_iter().map(|(why, mut names)| {
        names.dedup();
        format!("{why}: {}", plain(&names.join(", ")))
    });
    differences.extend(
        directives::tls_advice(&read).into_iter().filter(|_| keys.contains_key("tls.clients")),
    );
    let mut text = members_advice(&plain(&port));
    text.push_str("\n# Keys for the configuration of each node:\n");
    text.extend(keys.into_values().map(|line| line + "\n"));
    for (title, lines) in [
        ("Commands for `raft cli`", commands),
        ("What differs", differences),
        ("What is not needed", needless.collect()),
    ] {
        text.extend((!lines.is_empty()).then(|| format!("\n# {title}:\n")));
        text.extend(lines.iter().map(|line| format!("#   {line}\n")));
    }
    Ok(text)
}
