//! Generates sources that contain many defects at once, so that one build serves them all. The body
//! of each patched function becomes a `match` with an arm for each defect and one for the original.
//! Without [`VARIABLE`], the result must behave as the original sources do.

mod patch;

use std::collections::BTreeMap;
use std::fs;
use std::ops::Range;
use std::path::Path;

use anyhow::{Context, Result, anyhow, ensure};
use proc_macro2::{Delimiter, TokenStream, TokenTree};

pub use patch::Patch;

/// The environment variable that switches on the defect of that name.
pub const VARIABLE: &str = "SEEDED_DEFECT";

/// The source files that defects change, by their paths in the workspace.
#[derive(Debug, Default)]
pub struct Switches {
    files: BTreeMap<String, Vec<Switch>>,
}

/// A function body with the declarations that precede it. A file is a sequence of these, and the
/// last one has an empty body.
#[derive(Clone, Debug)]
struct Section {
    declarations: String,
    body: String,
}

/// A section with the changes of all defects.
#[derive(Clone, Debug)]
struct Switch {
    original: Section,
    /// Includes what any defect has added.
    declarations: String,
    /// The changed bodies, by the name of the defect.
    variants: BTreeMap<String, String>,
}

impl Switches {
    /// Adds a defect of the sources below `root`.
    ///
    /// # Errors
    /// If the patch no longer applies, or cannot be switched off. Nothing is added then.
    pub fn add(&mut self, patch: &Patch, root: &Path) -> Result<()> {
        let name = &patch.name;
        let mut changed = BTreeMap::new();
        for (file, patched) in patch.applied(root)? {
            let switches = self.with_variant(root, &file, name, &patched);
            let switches = switches.with_context(|| format!("{name}: cannot switch {file}"))?;
            changed.insert(file, switches);
        }
        let is_switched = changed.values().flatten().any(|it| it.variants.contains_key(name));
        ensure!(is_switched, "{name}: the patch changes no function body");
        self.files.extend(changed);
        Ok(())
    }

    fn with_variant(&self, root: &Path, file: &str, name: &str, text: &str) -> Result<Vec<Switch>> {
        ensure!(file.ends_with(".rs"), "it is not Rust");
        let mut switches = match self.files.get(file) {
            Some(switches) => switches.clone(),
            None => {
                let original = sections(&fs::read_to_string(root.join(file))?)?;
                original.into_iter().map(Switch::new).collect()
            }
        };
        let patched = sections(text)?;
        ensure!(patched.len() == switches.len(), "the patch adds or removes a function");
        for (switch, section) in switches.iter_mut().zip(patched) {
            switch.add(name, section)?;
        }
        Ok(switches)
    }

    /// Returns the generated text of each file.
    pub fn sources(&self) -> BTreeMap<String, String> {
        self.sources_chosen_by(&format!("std::env::var({VARIABLE:?}).unwrap_or_default()"))
    }

    /// Like [`Switches::sources`], for a target without environment variables. `choice` is a Rust
    /// expression that gives the name of the defect as a `String`.
    pub fn sources_chosen_by(&self, choice: &str) -> BTreeMap<String, String> {
        let text = |switches: &[Switch]| switches.iter().map(|it| it.source(choice)).collect();
        self.files.iter().map(|(file, switches)| (file.clone(), text(switches))).collect()
    }
}

impl Switch {
    fn new(original: Section) -> Switch {
        Switch { declarations: original.declarations.clone(), original, variants: BTreeMap::new() }
    }

    fn add(&mut self, name: &str, patched: Section) -> Result<()> {
        let before = &self.original.declarations;
        if patched.declarations != *before {
            ensure_only_additions(before, &patched.declarations)?;
            self.declarations = diffy::merge(before, &self.declarations, &patched.declarations)
                .map_err(|conflict| anyhow!("another patch changes the same line:\n{conflict}"))?;
        }
        if patched.body != self.original.body {
            ensure!(!before.contains("const fn "), "the patch changes a `const fn`");
            self.variants.insert(name.to_owned(), patched.body);
        }
        Ok(())
    }

    /// The body has its own static, so that no crate needs another module or dependency.
    fn source(&self, choice: &str) -> String {
        let Switch { original: Section { body, .. }, declarations, variants } = self;
        if variants.is_empty() {
            return format!("{declarations}{body}");
        }
        let arms = Vec::from_iter(variants.iter().map(|(name, it)| format!("{name:?} => {it}")));
        let arms = arms.join("\n");
        format!(
            "{declarations}{{\n\
             static {VARIABLE}: std::sync::LazyLock<String> =\n\
             std::sync::LazyLock::new(|| {choice});\n\
             match {VARIABLE}.as_str() {{\n{arms}\n_ => {body}\n}}\n}}"
        )
    }
}

/// Declarations are the same for all defects, so a patch may only add lines and change visibility.
fn ensure_only_additions(before: &str, after: &str) -> Result<()> {
    let mut remaining = after.lines().map(without_visibility);
    for line in before.lines().map(without_visibility) {
        let is_kept = remaining.any(|other| other == line);
        ensure!(is_kept, "the patch changes `{line}`, which is outside of a function body");
    }
    Ok(())
}

fn without_visibility(line: &str) -> &str {
    let line = line.trim_start();
    let mut visibilities = ["pub ", "pub(crate) ", "pub(super) "].into_iter();
    visibilities.find_map(|visibility| line.strip_prefix(visibility)).unwrap_or(line)
}

fn sections(text: &str) -> Result<Vec<Section>> {
    let tokens = text.parse().map_err(|error| anyhow!("it is not valid Rust: {error}"))?;
    let mut start = 0;
    let section = |body: Range<usize>| {
        let declarations = text[start..body.start].to_owned();
        start = body.end;
        Section { declarations, body: text[body].to_owned() }
    };
    let end = text.len()..text.len();
    Ok(bodies(tokens).into_iter().chain([end]).map(section).collect())
}

/// Returns the byte ranges of the function bodies with their braces. A nested function is part of
/// the body around it.
fn bodies(tokens: TokenStream) -> Vec<Range<usize>> {
    let mut found = Vec::new();
    let mut is_signature = false;
    let mut tokens = tokens.into_iter().peekable();
    while let Some(token) = tokens.next() {
        match token {
            // The type of a function pointer has no name.
            TokenTree::Ident(word) if word == "fn" => {
                is_signature |= matches!(tokens.peek(), Some(TokenTree::Ident(_)));
            }
            TokenTree::Punct(mark) if mark.as_char() == ';' => is_signature = false,
            TokenTree::Group(group) if !is_signature => found.extend(bodies(group.stream())),
            TokenTree::Group(group) if group.delimiter() == Delimiter::Brace => {
                found.push(group.span().byte_range());
                is_signature = false;
            }
            _ => {}
        }
    }
    found
}
