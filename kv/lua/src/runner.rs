//! One coroutine for all runs, and the calls from it to Rust code that borrows from a run's caller.

use std::any::Any;
use std::cell::Cell;
use std::ffi::c_int;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::ptr::NonNull;

use mlua::{Error, Function, Lua, MultiValue, RegistryKey, Thread, ffi, lua_State};

use crate::values::{self, Slot};
use crate::{Frame, Memory, Meter, Scalar, Stack, State, Value};

type Shortcuts = unsafe extern "C" fn(*mut lua_State, c_int, bool) -> c_int;

unsafe extern "C-unwind" {
    fn raft_attach(state: *mut lua_State) -> c_int;
    fn raft_direct(state: *mut lua_State) -> c_int;
    fn raft_mark_read_only(state: *mut lua_State) -> c_int;
    fn raft_count_directly(state: *mut lua_State);
    fn raft_restore(state: *mut lua_State);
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

    /// Calls the function that has the direct call `number`, and returns whether it succeeded. If
    /// not, its results are passed to the Lua function that raises its errors.
    fn call(&mut self, number: usize, frame: Frame) -> bool;

    /// Pays for the work that the meter has counted, and returns whether the run may go on.
    fn pay(&mut self) -> bool;

    /// The host function.
    ///
    /// # Errors
    /// If Lua lacks stack.
    fn request(&mut self, lua: &Lua, request: Request) -> mlua::Result<MultiValue>;
}

/// What C reaches during a run.
struct Lent<'a> {
    callee: &'a mut dyn Callee,
    results: &'a mut Vec<Slot>,
    meter: Meter,
}

thread_local! {
    /// Points to a [`Lent`] during a run, except while that is in use.
    static LENT: Cell<Option<NonNull<()>>> = const { Cell::new(None) };
    /// A panic of the callee, which must not unwind through C.
    static PANIC: Cell<Option<Box<dyn Any + Send>>> = const { Cell::new(None) };
}

#[inline]
fn with_lent<T>(act: impl FnOnce(&mut Lent) -> T) -> Option<T> {
    let pointer = LENT.take()?;
    // SAFETY: `Runner::run` removes the pointer before its borrow ends, and there is no copy of it.
    let lent = unsafe { pointer.cast::<Lent>().as_mut() };
    let result = catch_unwind(AssertUnwindSafe(|| act(lent)));
    result.inspect(|_| LENT.set(Some(pointer))).map_err(|panic| PANIC.set(Some(panic))).ok()
}

/// `Results` of `build/direct.c`. They stay where they are until the next call.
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
    let called = with_lent(|Lent { callee, results, meter }| {
        results.clear();
        // SAFETY: `call_rust` waits, and nothing that a frame offers moves the stack.
        let (state, arguments) =
            unsafe { (State::new(state), std::slice::from_raw_parts(given, count as usize)) };
        let frame = Frame { state, arguments, results };
        let has_failed = !meter.as_host(|| callee.call(number as usize, frame));
        Results { first: results.as_ptr(), count: results.len() as c_int, has_failed }
    });
    called.unwrap_or(Results { first: std::ptr::null(), count: 0, has_failed: true })
}

#[unsafe(no_mangle)]
extern "C" fn raft_pay() -> bool {
    with_lent(|lent| lent.callee.pay()).unwrap_or(false)
}

unsafe extern "C" fn shortcut(state: *mut lua_State, number: c_int, is_discarded: bool) -> c_int {
    // SAFETY: `raft_take_shortcut` has made the room, and waits.
    let mut stack = unsafe { Stack::new(state) };
    let taken = with_lent(|lent| lent.callee.shortcut(number, &mut stack, is_discarded));
    taken.flatten().map_or(-1, |()| stack.pushed)
}

/// Returns `raft_attach` of `build/shortcuts.c`, and `raft_direct` and `raft_mark_read_only` of
/// `build/direct.c`, for the sandbox to call.
///
/// # Errors
/// If Lua lacks stack.
pub fn attachers(lua: &Lua) -> mlua::Result<[Function; 3]> {
    // SAFETY: they check their arguments.
    let create = |function| unsafe { lua.create_c_function(function) };
    Ok([create(raft_attach)?, create(raft_direct)?, create(raft_mark_read_only)?])
}

/// Calls one function again and again, in a coroutine that is the same at the start of each run.
pub struct Runner {
    entry: RegistryKey,
    host: RegistryKey,
    /// The tables of the last run's lists. They would be most of a short run's garbage.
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
        // SAFETY: the state lives. It would not free what the last run has saved.
        unsafe { raft_restore(self.coroutine.state()) }
    }
}

impl Runner {
    /// The state must have its hook, a stopped collector, and no limit on its allocator. If it
    /// `is_direct`, the runner has a hook of its own with the same period, which pays the callee.
    ///
    /// # Errors
    /// If Lua lacks stack.
    pub fn new(lua: &Lua, entry: &Function, is_direct: bool) -> mlua::Result<Runner> {
        let host = lua.create_function(|lua, request| {
            with_lent(|lent| lent.callee.request(lua, request)).ok_or(Error::CallbackDestructed)?
        })?;
        let coroutine = lua.create_thread(entry.clone())?;
        if is_direct {
            // SAFETY: the coroutine lives, and is not running.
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

    /// Leaves the values of the last run to the collector, which must not run without this.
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
    /// [`begin_run`](crate::begin_run). Passes its first two results to `finish`, unless it does
    /// not return.
    pub fn run<T>(
        &mut self,
        memory: Memory,
        callee: &mut dyn Callee,
        chunk: &RegistryKey,
        scalars: &[Scalar],
        lists: [&[&[u8]]; 2],
        finish: impl for<'a> FnOnce(State<'a>, bool, Value<'a>) -> T,
    ) -> Option<T> {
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
        let mut lent = Lent { callee, results: &mut self.results, meter: Meter::default() };
        LENT.set(Some(NonNull::from(&mut lent).cast()));
        // SAFETY: the function and its arguments are on the stack. Errors and panics are caught.
        let has_returned = unsafe { raft_run(state, shortcut) };
        LENT.set(None);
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
