//! The cluster that a run begins with.

use std::fmt;
use std::str::FromStr;

use anyhow::{Context, Result, bail, ensure};
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;

/// The nodes of a new cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layout {
    /// Three voters.
    Three,
    /// Five voters.
    Five,
    /// Two data nodes and a witness.
    Witness,
    /// Three voters, and three standbys at a second site.
    Sites,
    /// Three voters that `raft init` has created, with member tables instead of a list.
    Init,
}

/// The credentials of a cluster. Each includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Protection {
    Open,
    Secret,
    /// The nodes have a password, and the application is an ACL user.
    Users,
    /// Clients and peers must use TLS.
    Tls,
}

const LAYOUTS: [(Layout, &str); 5] = [
    (Layout::Three, "three"),
    (Layout::Five, "five"),
    (Layout::Witness, "witness"),
    (Layout::Sites, "sites"),
    (Layout::Init, "init"),
];

const PROTECTIONS: [(Protection, &str); 4] = [
    (Protection::Open, "open"),
    (Protection::Secret, "secret"),
    (Protection::Users, "users"),
    (Protection::Tls, "tls"),
];

/// A new cluster, written as in `sites,tls,pinned,from-release`.
#[derive(Clone, Copy, Debug)]
pub struct Shape {
    pub(super) layout: Layout,
    pub(super) protection: Protection,
    /// Whether the hosts' settings have the cluster's ID.
    pub(super) is_pinned: bool,
    /// Whether the nodes begin with the program of the last release.
    pub(super) is_from_release: bool,
}

impl Shape {
    pub(super) fn generate(random: &mut StdRng, layouts: &[Layout], has_release: bool) -> Shape {
        let layout = *layouts.choose(random).expect("a layout");
        let (protection, _) = *PROTECTIONS.choose(random).expect("not empty");
        Shape {
            layout,
            protection: protection.max(layout.least_protection()),
            is_pinned: random.random_bool(0.5) || layout == Layout::Init,
            is_from_release: random.random_bool(0.3) && has_release,
        }
    }
}

impl Layout {
    /// A member list requires a secret.
    fn least_protection(self) -> Protection {
        if self == Layout::Init { Protection::Open } else { Protection::Secret }
    }
}

fn name_of<T: PartialEq>(names: &[(T, &'static str)], value: T) -> &'static str {
    names.iter().find(|(known, _)| *known == value).expect("every value has a name").1
}

fn value_of<T: Copy>(names: &[(T, &str)], name: &str) -> Result<T> {
    let found = names.iter().find(|(_, known)| *known == name).map(|(value, _)| *value);
    let expected = Vec::from_iter(names.iter().map(|(_, name)| *name)).join(", ");
    found.with_context(|| format!("'{name}': expected one of {expected}"))
}

impl FromStr for Layout {
    type Err = anyhow::Error;

    fn from_str(name: &str) -> Result<Layout> {
        value_of(&LAYOUTS, name)
    }
}

impl FromStr for Shape {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Shape> {
        let mut words = text.split(',');
        let layout: Layout = words.next().unwrap_or_default().parse()?;
        let protection = value_of(&PROTECTIONS, words.next().unwrap_or_default())?;
        ensure!(protection >= layout.least_protection(), "only the layout init can be open");
        let mut shape = Shape { layout, protection, is_pinned: false, is_from_release: false };
        for word in words {
            match word {
                "pinned" => shape.is_pinned = true,
                "from-release" => shape.is_from_release = true,
                _ => bail!("'{word}': expected pinned or from-release"),
            }
        }
        ensure!(shape.is_pinned || layout != Layout::Init, "the layout init is always pinned");
        Ok(shape)
    }
}

impl fmt::Display for Shape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut words =
            vec![name_of(&LAYOUTS, self.layout), name_of(&PROTECTIONS, self.protection)];
        words.extend(self.is_pinned.then_some("pinned"));
        words.extend(self.is_from_release.then_some("from-release"));
        f.write_str(&words.join(","))
    }
}
