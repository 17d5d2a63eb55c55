//! Runs scripts in one reused coroutine, and dispatches their calls to Rust callbacks that may
//! borrow from the caller of the run.

use std::any::Any;
use std::cell::Cell;
use std::ffi::c_int;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::ptr::NonNull;

use mlua::{Error, Function, Lua, MultiValue, RegistryKey, Thread, ffi, lua_State};

use crate::values::{self, Slot};
use crate::{Frame, Meter, RunConfig, Scalar, Stack, State, Value};

type ShortcutHandler = unsafe extern "C" fn(*mut lua_State, c_int, bool) -> c_int;

unsafe extern "C-unwind" {
    fn raft_attach(state: *mut lua_State) -> c_int;
    fn raft_direct(state: *mut lua_State) -> c_int;
    fn raft_mark_read_only(state: *mut lua_State) -> c_int;
    fn raft_count_directly(state: *mut lua_State);
    fn raft_restore(state: *mut lua_State);
    fn raft_rewind(state: *mut lua_State);
    fn raft_run(state: *mut lua_State, shortcuts: ShortcutHandler) -> bool;
}

/// The arguments of the host function: the kind of request, the number of values, and the values.
pub type Request = (u8, usize, MultiValue);

/// The Rust callbacks that a running script can invoke.
pub trait RunCallbacks {
    /// Runs the fast path with this `number` in place of a Lua function, and pushes its results
    /// unless the caller discards them. Returns `None` to decline, in which case the Lua function
    /// runs.
    fn shortcut(&mut self, number: i32, stack: &mut Stack, is_discarded: bool) -> Option<()>;

    /// Calls the native function that is registered under `number`, and returns whether it
    /// succeeded. On failure, its results are passed to the Lua function that raises its errors.
    fn call(&mut self, number: usize, frame: Frame) -> bool;

    /// Pays for the work that the meter has counted, and returns whether the run may go on.
    fn pay(&mut self) -> bool;

    /// Handles a call of the host function, which the sandbox uses to execute commands.
    ///
    /// # Errors
    /// Fails if the Lua stack overflows.
    fn request(&mut self, lua: &Lua, request: Request) -> mlua::Result<MultiValue>;
}

/// The state that callbacks from C need during a run.
struct ActiveRun<'a> {
    callee: &'a mut dyn RunCallbacks,
    results: &'a mut Vec<Slot>,
    meter: Meter,
}

thread_local! {
    /// Points to the [`ActiveRun`] during a run. It is `None` while a callback is using it.
    static ACTIVE_RUN: Cell<Option<NonNull<()>>> = const { Cell::new(None) };
    /// Holds a panic from a callback until the run ends, because a panic must not unwind through C.
    static PANIC: Cell<Option<Box<dyn Any + Send>>> = const { Cell::new(None) };
}

#[inline]
fn with_active_run<T>(act: impl FnOnce(&mut ActiveRun) -> T) -> Option<T> {
    let pointer = ACTIVE_RUN.take()?;
    // SAFETY: `Runner::run` removes the pointer before its borrow ends, and there is no copy of it.
    let active = unsafe { pointer.cast::<ActiveRun>().as_mut() };
    let result = catch_unwind(AssertUnwindSafe(|| act(active)));
    result.inspect(|_| ACTIVE_RUN.set(Some(pointer))).map_err(|panic| PANIC.set(Some(panic))).ok()
}

/// Mirrors `Results` in `build/direct.c`. The slots stay valid until the next call.
#[repr(C)]
struct Results {
    /// Null outside of a run.
    first: *const Slot,
    count: c_int,
    has_failed: bool,
}

#[unsafe(no_mangle)]
unsafe extern "C" fn raft_call_rust(
    state: *mut lua_State,
    number: c_int,
    given: *const Slot,
    count: c_int,
) -> Results {
    let called = with_active_run(|ActiveRun { callee, results, meter }| {
        results.clear();
        // SAFETY: the C caller `call_rust` is suspended, and no method of `Frame` reallocates the
        // stack.
        let (state, arguments) =
            unsafe { (State::new(state), std::slice::from_raw_parts(given, count as usize)) };
        let frame = Frame { state, arguments, results };
        let has_failed = !meter.run_as_host(|| callee.call(number as usize, frame));
        Results { first: results.as_ptr(), count: results.len() as c_int, has_failed }
    });
    called.unwrap_or(Results { first: std::ptr::null(), count: 0, has_failed: true })
}

#[unsafe(no_mangle)]
extern "C" fn raft_pay() -> bool {
    with_active_run(|active| active.callee.pay()).unwrap_or(false)
}

unsafe extern "C" fn shortcut(state: *mut lua_State, number: c_int, is_discarded: bool) -> c_int {
    // SAFETY: `raft_take_shortcut` has reserved the free slots, and is suspended during this call.
    let mut stack = unsafe { Stack::new(state) };
    let taken = with_active_run(|active| active.callee.shortcut(number, &mut stack, is_discarded));
    taken.flatten().map_or(-1, |()| stack.pushed)
}

/// Returns `raft_attach` of `build/shortcuts.c`, and `raft_direct` and `raft_mark_read_only` of
/// `build/direct.c`, for the sandbox to call.
///
/// # Errors
/// Fails if the Lua stack overflows.
pub fn sandbox_setup_functions(lua: &Lua) -> mlua::Result<[Function; 3]> {
    // SAFETY: these C functions validate their arguments.
    let create = |function| unsafe { lua.create_c_function(function) };
    Ok([create(raft_attach)?, create(raft_direct)?, create(raft_mark_read_only)?])
}

/// Calls one Lua function repeatedly, in a coroutine that is reset to the same state before each
/// run.
pub struct Runner {
    entry: RegistryKey,
    host: RegistryKey,
    /// The `KEYS` and `ARGV` tables of the last run. They are reused because they would otherwise
    /// be most of a short run's garbage.
    lists: [RegistryKey; 2],
    /// Memory for the results of direct calls.
    results: Vec<Slot>,
    coroutine: Thread,
    lua: Lua,
}

impl std::fmt::Debug for Runner {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Runner").finish_non_exhaustive()
    }
}

impl Drop for Runner {
    fn drop(&mut self) {
        // SAFETY: the Lua state is still alive. Closing it would not free the copies that the last
        // run saved.
        unsafe { raft_restore(self.coroutine.state()) }
    }
}

impl Runner {
    /// Creates a runner for `entry`. The Lua state must have its hook installed, a stopped
    /// collector, and no allocator limit. With `is_direct`, the runner installs its own hook with
    /// the same period, which calls [`RunCallbacks::pay`].
    ///
    /// # Errors
    /// Fails if the Lua stack overflows.
    pub fn new(lua: &Lua, entry: &Function, is_direct: bool) -> mlua::Result<Runner> {
        let host = lua.create_function(|lua, request| {
            with_active_run(|active| active.callee.request(lua, request))
                .ok_or(Error::CallbackDestructed)?
        })?;
        let coroutine = lua.create_thread(entry.clone())?;
        if is_direct {
            // SAFETY: the coroutine is alive and not running.
            unsafe { raft_count_directly(coroutine.state()) }
        }
        Ok(Runner {
            entry: lua.create_registry_value(entry)?,
            host: lua.create_registry_value(host)?,
            lists: [lua.create_registry_value(false)?, lua.create_registry_value(false)?],
            results: Vec::new(),
            coroutine,
            lua: lua.clone(),
        })
    }

    /// Drops the references to the last run's values. Must be called before the garbage collector
    /// runs.
    ///
    /// # Errors
    /// Fails if the Lua stack overflows.
    pub fn release(&mut self) -> mlua::Result<()> {
        self.rewind();
        self.lists.iter_mut().try_for_each(|list| self.lua.replace_registry_value(list, false))
    }

    fn rewind(&mut self) {
        // SAFETY: the coroutine runs, and its values are borrowed, only while `self` is borrowed.
        unsafe { raft_rewind(self.coroutine.state()) }
    }

    /// Calls the entry function with `chunk`, `scalars`, `lists` and the host function, metered as
    /// by [`begin_run`](crate::begin_run). Passes the first two results to `finish`. Returns `None`
    /// if the function did not return normally.
    pub fn run<T>(
        &mut self,
        memory: RunConfig,
        callee: &mut dyn RunCallbacks,
        chunk: &RegistryKey,
        scalars: &[Scalar],
        lists: [&[&[u8]]; 2],
        finish: impl for<'a> FnOnce(State<'a>, bool, Value<'a>) -> T,
    ) -> Option<T> {
        self.rewind();
        let state = self.coroutine.state();
        // SAFETY: `rewind` has reserved the free slots.
        let mut stack = unsafe { Stack::new(state) };
        stack.push_from_registry(&self.entry)?;
        stack.push_from_registry(chunk)?;
        scalars.iter().try_for_each(|scalar| stack.push(*scalar))?;
        self.lists.iter().zip(lists).try_for_each(|(key, list)| stack.push_list(key, list))?;
        stack.push_from_registry(&self.host)?;
        crate::begin_run(memory);
        let mut active = ActiveRun { callee, results: &mut self.results, meter: Meter::default() };
        ACTIVE_RUN.set(Some(NonNull::from(&mut active).cast()));
        // SAFETY: the function and its arguments are on the stack. Errors and panics are caught.
        let has_returned = unsafe { raft_run(state, shortcut) };
        ACTIVE_RUN.set(None);
        if let Some(panic) = PANIC.take() {
            resume_unwind(panic);
        }
        // SAFETY: the coroutine is back in its first frame, which has room for two values.
        has_returned.then(|| unsafe {
            ffi::lua_settop(state, 2);
            let (first, second) = (ffi::lua_toboolean(state, 1) != 0, values::pop(state));
            crate::with_state(&self.lua, |state| finish(state, first, second))
        })
    }
}
