//! The libraries of functions, which are replicated state. A snapshot has their definitions, so
//! restoring it runs no Lua.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use scripting::{Definition, Definitions, Flags, LoadCost};

use crate::protocol::arguments::{self, Arguments};
use crate::protocol::error::{Error, Result};
use crate::protocol::limits::MIN_STEPS;
use crate::scripts::engine::ENGINE;
use crate::scripts::source::ScriptSource;

/// Marks a chunk of a snapshot with one library.
pub const MARK: &[u8] = b"library";

/// Maximum size of all libraries with their definitions, in bytes.
const MAX_SIZE: usize = 8 << 20;

/// The minimum size that is counted for a library, in bytes. It keeps their number small enough for
/// a linear search.
const MIN_SIZE: usize = 32 << 10;

/// From level 15 on, the most that all libraries may take together. A node keeps them all loaded.
const MAX_LOAD_COST: LoadCost = LoadCost { steps: MIN_STEPS as usize, bytes: 16 << 20 };

#[derive(Debug)]
pub struct Library {
    pub name: String,
    pub source: ScriptSource,
    pub functions: Definitions,
    /// The bytes that the library counts towards [`MAX_SIZE`].
    pub size: usize,
    load_cost: OnceLock<LoadCost>,
}

impl Library {
    pub fn new(name: String, source: ScriptSource, functions: Definitions) -> Library {
        let library = Library { name, source, functions, size: 0, load_cost: OnceLock::new() };
        Library { size: library.chunk().len().max(MIN_SIZE), ..library }
    }

    /// Returns what it takes to load the library. The first call loads it.
    pub fn load_cost(&self) -> LoadCost {
        *self.load_cost.get_or_init(|| ENGINE.with(|it| it.load_cost(self.source.program())))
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
pub struct Libraries {
    by_name: BTreeMap<String, Arc<Library>>,
    load_cost: OnceLock<std::result::Result<LoadCost, LoadCost>>,
}

impl Libraries {
    pub fn all(&self) -> impl Iterator<Item = &Library> {
        self.by_name.values().map(Arc::as_ref)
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
        self.load_cost.take();
        self.by_name.remove(name).is_some()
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
        self.load_cost.take();
        self.by_name.insert(library.name.clone(), Arc::new(library));
        Ok(())
    }

    /// Returns what it takes to load all libraries. Stops with an error at the first sum that exceeds
    /// the limit.
    pub fn load_cost(&self) -> std::result::Result<LoadCost, LoadCost> {
        *self.load_cost.get_or_init(|| {
            self.all().try_fold(LoadCost::default(), |sum, library| {
                let sum = sum.plus(library.load_cost());
                let fits = sum.steps <= MAX_LOAD_COST.steps && sum.bytes <= MAX_LOAD_COST.bytes;
                if fits { Ok(sum) } else { Err(sum) }
            })
        })
    }

    /// Returns an error unless a node can keep all libraries loaded.
    pub fn check_load_cost(&self) -> Result {
        let Err(sum) = self.load_cost() else { return Ok(()) };
        let limit = match sum.bytes > MAX_LOAD_COST.bytes {
            true => format!("{} MiB of memory", MAX_LOAD_COST.bytes >> 20),
            false => format!("{} steps", MAX_LOAD_COST.steps),
        };
        Err(Error::over_limit(format!(
            "ERR the code and the top levels of all libraries would take more than {limit}: \
             delete a library, or keep its data in keys"
        )))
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
