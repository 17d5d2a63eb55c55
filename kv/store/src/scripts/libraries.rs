//! The libraries of functions, which are replicated state. A snapshot has their definitions, so
//! restoring it runs no Lua.

use std::collections::BTreeMap;
use std::sync::Arc;

use scripting::{Definition, Definitions, Flags};

use crate::protocol::arguments::{self, Arguments};
use crate::protocol::error::{Error, Result};
use crate::scripts::source::ScriptSource;

/// Marks a chunk of a snapshot with one library.
pub const MARK: &[u8] = b"library";

/// Maximum size of all libraries with their definitions, in bytes.
const MAX_SIZE: usize = 8 << 20;

/// The minimum size that is counted for a library, in bytes. It keeps their number small enough for
/// a linear search.
const MIN_SIZE: usize = 32 << 10;

#[derive(Debug)]
pub struct Library {
    pub name: String,
    pub source: ScriptSource,
    pub functions: Definitions,
    /// The bytes that the library counts towards [`MAX_SIZE`].
    pub size: usize,
}

impl Library {
    pub fn new(name: String, source: ScriptSource, functions: Definitions) -> Library {
        let library = Library { name, source, functions, size: 0 };
        Library { size: library.chunk().len().max(MIN_SIZE), ..library }
    }

    /// Encodes the source, and for each function a list of its name, its flags and any description.
    fn chunk(&self) -> Vec<u8> {
        let encode = |Definition { name, description, flags }: &Definition| match description {
            Some(description) => arguments::encode([name.as_bytes(), &[flags.0], description]),
            None => arguments::encode([name.as_bytes(), &[flags.0]]),
        };
        let functions: Vec<Vec<u8>> = self.functions.values().map(encode).collect();
        let mut parts = vec![MARK, &self.source.text];
        parts.extend(functions.iter().map(Vec::as_slice));
        arguments::encode(parts)
    }
}

/// Libraries by name. A copy shares them.
#[derive(Clone, Debug, Default)]
pub struct Libraries(BTreeMap<String, Arc<Library>>);

impl Libraries {
    pub fn all(&self) -> impl Iterator<Item = &Library> {
        self.0.values().map(Arc::as_ref)
    }

    pub fn sources(&self) -> impl Iterator<Item = &[u8]> {
        self.all().map(|library| &library.source.text[..])
    }

    /// Returns the library of a function, whose name is in lower case.
    pub fn owner(&self, function: &str) -> Option<&Library> {
        self.all().find(|library| library.functions.contains_key(function))
    }

    /// Removes a library, and returns whether it was there.
    pub fn remove(&mut self, name: &str) -> bool {
        self.0.remove(name).is_some()
    }

    pub fn insert(&mut self, library: Library) -> Result {
        if let Some((_, taken)) =
            library.functions.iter().find(|(name, _)| self.owner(name).is_some())
        {
            return Err(format!("ERR Function {} already exists", taken.name).into());
        }
        if self.all().map(|other| other.size).sum::<usize>() + library.size > MAX_SIZE {
            return Err(Error::over_limit("ERR too many or too large libraries: delete one first"));
        }
        self.0.insert(library.name.clone(), Arc::new(library));
        Ok(())
    }

    pub fn chunks(&self) -> impl Iterator<Item = Vec<u8>> {
        self.all().map(Library::chunk)
    }

    /// Restores a chunk, given without its mark; `None` if it is invalid.
    pub fn read(&mut self, mut parts: Arguments) -> Option<()> {
        let source = ScriptSource::new(parts.next()?);
        let functions = parts.map(read_definition).collect::<Option<_>>()?;
        let name = scripting::library_name(&source.text).ok()?;
        self.insert(Library::new(name, source, functions)).ok()
    }
}

fn read_definition(encoded: &[u8]) -> Option<(String, Definition)> {
    let mut parts = Arguments::decode(encoded)?;
    let name = str::from_utf8(parts.next()?).ok()?.to_owned();
    let flags = Flags(*parts.next()?.first()?);
    let description = parts.next().map(<[u8]>::to_vec);
    Some((name.to_ascii_lowercase(), Definition { name, description, flags }))
}
