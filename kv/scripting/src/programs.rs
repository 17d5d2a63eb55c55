//! The compiled programs of one Lua state. A program stays for as long as its caller keeps the
//! source, since `EVALSHA` and `FCALL` do not pay for loading it again.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use mlua::{Lua, RegistryKey};

use super::libraries::LoadedLibrary;
use super::{Budget, Program, Sha, compiler, shebang};

/// A compiled script or library.
#[derive(Debug)]
pub struct Compiled {
    pub chunk: RegistryKey,
    /// The size of the bytecode.
    pub bytes: usize,
    /// The library's cached top level, set when it is first needed from level 14 on. Holds `None` if
    /// the library cannot be cached.
    pub kept: OnceCell<Option<LoadedLibrary>>,
}

type CachedProgram = (Arc<[u8]>, Rc<Compiled>);

/// The cache of compiled programs.
#[derive(Debug, Default)]
pub struct Programs {
    /// Keyed by SHA and by whether they are libraries. The source is stored too, because SHA-1
    /// hashes can collide.
    compiled: BTreeMap<(Sha, bool), CachedProgram>,
    /// The size of the sources and function definitions that were added since the last eviction.
    pub added_bytes: usize,
}

impl Programs {
    /// Returns a program from the cache, or compiles it.
    pub fn compile(
        &mut self,
        lua: &Lua,
        budget: &Budget,
        program: Program,
        is_library: bool,
    ) -> Result<Rc<Compiled>, String> {
        if let Some((source, compiled)) = self.compiled.get_mut(&(program.sha, is_library)) {
            if !Arc::ptr_eq(source, program.source) && source == program.source {
                *source = Arc::clone(program.source); // avoids comparing the texts next time
            }
            if Arc::ptr_eq(source, program.source) {
                return Ok(Rc::clone(compiled));
            }
        }
        let (name, kind) = if is_library {
            ("@user_function", "function")
        } else {
            ("@user_script", "script (new function)")
        };
        let register = |(function, bytes)| {
            let chunk = lua.create_registry_value(function).or(Err("stack overflow"))?;
            Ok(Rc::new(Compiled { chunk, bytes, kept: OnceCell::new() }))
        };
        let compiled = compiler::compile(lua, shebang::split(program.source).1, name, budget)
            .and_then(register)
            .map_err(|message| format!("ERR Error compiling {kind}: {message}"))?;
        let cached = (Arc::clone(program.source), Rc::clone(&compiled));
        self.compiled.insert((program.sha, is_library), cached);
        self.added_bytes += program.source.len();
        Ok(compiled)
    }

    /// Forgets the programs that were evicted, deleted or replaced.
    pub fn evict(&mut self, lua: &Lua) {
        self.compiled.retain(|_, (source, _)| Arc::strong_count(source) > 1);
        self.added_bytes = 0;
        lua.expire_registry_values();
    }
}
