//! One coroutine for all runs, and the calls from it to Rust code that borrows from a run's caller.

use std::any::Any;
use std::cell::Cell;
use std::ffi::c_int;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::ptr::NonNull;

use mlua::{Error, Function, Lua, MultiValue, RegistryKey, Thread, ffi, lua_State};

use crate::{Memory, Returned, Scalar, Stack};

type Shortcuts = unsafe extern "C" fn(*mut lua_State, c_int, bool) -> c_int;

unsafe extern "C-unwind" {
    fn raft_attach(state: *mut lua_State) -> c_int;
    fn raft_rewind(state: *mut lua_State);
    fn raft_run(state: *mut lua_State, shortcuts: Shortcuts) -> bool;
}

/// The arguments of the host function: the kind of request, the number of values, and these.
pub type Request = (u8, usize, MultiValue);

/// What a run can call.
pub trait Callee {
    /// Pushes the results of the function that has the shortcut `number`, unless the caller
    /// discards them. After `None` the function itself runs.
    fn shortcut(&mut self, number: i32, stack: &mut Stack, is_discarded: bool) -> Option<()>;

    /// The host function.
    ///
    /// # Errors
    /// If Lua lacks stack.
    fn request(&mut self, lua: &Lua, request: Request) -> mlua::Result<MultiValue>;
}

thread_local! {
    /// Points to a `&mut dyn Callee` during a run, except while that is in use.
    static CALLEE: Cell<Option<NonNull<()>>> = const { Cell::new(None) };
    /// A panic of the callee, which must not unwind through C.
    static PANIC: Cell<Option<Box<dyn Any + Send>>> = const { Cell::new(None) };
}

fn with_callee<T>(act: impl FnOnce(&mut dyn Callee) -> T) -> Option<T> {
    let lent = CALLEE.take()?;
    // SAFETY: `Runner::run` removes the pointer before its borrow ends, and there is no copy of it.
    let callee = unsafe { lent.cast::<&mut dyn Callee>().as_mut() };
    let result = catch_unwind(AssertUnwindSafe(|| act(*callee)));
    result.inspect(|_| CALLEE.set(Some(lent))).map_err(|panic| PANIC.set(Some(panic))).ok()
}

unsafe extern "C" fn shortcut(state: *mut lua_State, number: c_int, is_discarded: bool) -> c_int {
    // SAFETY: `raft_take_shortcut` has made the room, and waits.
    let mut stack = unsafe { Stack::new(state) };
    let taken = with_callee(|callee| callee.shortcut(number, &mut stack, is_discarded));
    taken.flatten().map_or(-1, |()| stack.pushed)
}

/// Returns a function that takes a Lua function and its shortcut: a name of `build/shortcuts.c`, or
/// a number for [`Callee::shortcut`].
///
/// # Errors
/// If Lua lacks stack.
pub fn attacher(lua: &Lua) -> mlua::Result<Function> {
    // SAFETY: it checks its arguments.
    unsafe { lua.create_c_function(raft_attach) }
}

/// Calls one function again and again, in a coroutine that is the same at the start of each run.
#[derive(Debug)]
pub struct Runner {
    entry: RegistryKey,
    host: RegistryKey,
    /// The tables of the last run's lists. They would be most of a short run's garbage.
    lists: [RegistryKey; 2],
    coroutine: Thread,
    lua: Lua,
}

impl Runner {
    /// The state must have its hook, a stopped collector, and no limit on its allocator.
    ///
    /// # Errors
    /// If Lua lacks stack.
    pub fn new(lua: &Lua, entry: &Function) -> mlua::Result<Runner> {
        let host = lua.create_function(|lua, request| {
            with_callee(|callee| callee.request(lua, request)).ok_or(Error::CallbackDestructed)?
        })?;
        Ok(Runner {
            entry: lua.create_registry_value(entry)?,
            host: lua.create_registry_value(host)?,
            lists: [lua.create_registry_value(false)?, lua.create_registry_value(false)?],
            coroutine: lua.create_thread(entry.clone())?,
            lua: lua.clone(),
        })
    }

    /// Leaves the values of the last run to the collector.
    ///
    /// # Errors
    /// If Lua lacks stack.
    pub fn release(&mut self) -> mlua::Result<()> {
        self.rewind();
        self.lists.iter_mut().try_for_each(|list| self.lua.replace_registry_value(list, false))
    }

    fn rewind(&mut self) {
        // SAFETY: the coroutine runs, and its values are borrowed, only while `self` is borrowed.
        unsafe { raft_rewind(self.coroutine.state()) }
    }

    /// Calls the function with `chunk`, `scalars`, `lists` and the host function, metered as after
    /// [`begin_run`](crate::begin_run). Returns its first two results; `None` if it does not return.
    pub fn run(
        &mut self,
        memory: Memory,
        mut callee: &mut dyn Callee,
        chunk: &RegistryKey,
        scalars: &[Scalar],
        lists: [&[&[u8]]; 2],
    ) -> Option<(bool, Returned<'_>)> {
        self.rewind();
        let state = self.coroutine.state();
        // SAFETY: rewinding has made the room.
        let mut stack = unsafe { Stack::new(state) };
        stack.push_registered(&self.entry)?;
        stack.push_registered(chunk)?;
        scalars.iter().try_for_each(|scalar| stack.push(*scalar))?;
        self.lists.iter().zip(lists).try_for_each(|(key, list)| stack.push_list(key, list))?;
        stack.push_registered(&self.host)?;
        crate::begin_run(memory);
        CALLEE.set(Some(NonNull::from(&mut callee).cast()));
        // SAFETY: the function and its arguments are on the stack. Errors and panics are caught.
        let has_returned = unsafe { raft_run(state, shortcut) };
        CALLEE.set(None);
        if let Some(panic) = PANIC.take() {
            resume_unwind(panic);
        }
        // SAFETY: the coroutine is back in its first frame.
        let first = has_returned.then(|| unsafe {
            ffi::lua_settop(state, 2);
            ffi::lua_toboolean(state, 1) != 0
        })?;
        Some((first, Returned { lua: &self.lua, state, index: 2 }))
    }
}
