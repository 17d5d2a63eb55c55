//! The arguments and results of a call from Lua into Rust, and access to the Lua call stack.

use std::ffi::{CStr, c_char, c_int};

use mlua::{Lua, MultiValue, ffi, lua_State};

use crate::values::Slot;
use crate::{Meter, State, Value};

unsafe extern "C" {
    fn raft_is_protected_call(state: *mut lua_State, frame: &ffi::lua_Debug) -> bool;
}

/// Runs `act` with direct access to the values of mlua's current coroutine. The garbage collector
/// must be stopped, and `act` must not restart it.
pub fn with_state<T>(lua: &Lua, act: impl for<'a> FnOnce(State<'a>) -> T) -> T {
    let state = lua.exec_raw_lua(|raw| raw.state());
    // SAFETY: no value outlives `act`, and mlua leaves free slots on its stacks.
    Meter::default().run_as_host(|| act(unsafe { State::new(state) }))
}

/// The arguments and the results of a call.
pub struct Frame<'a> {
    /// The coroutine that made the call.
    pub state: State<'a>,
    pub(crate) arguments: &'a [Slot],
    pub(crate) results: &'a mut Vec<Slot>,
}

impl<'a> Frame<'a> {
    /// Runs `act` with a frame built from the arguments of an mlua callback. Returns the outcome of
    /// `act` and the results that it pushed. The requirements of [`with_state`] apply.
    pub fn with_mlua_arguments<T>(
        lua: &Lua,
        arguments: &MultiValue,
        act: impl FnOnce(Frame) -> T,
    ) -> (T, MultiValue) {
        with_state(lua, |state| {
            let arguments: Vec<_> =
                arguments.iter().map(|it| state.adopt(lua, it).slot()).collect();
            let mut results = Vec::new();
            let outcome = act(Frame { state, arguments: &arguments, results: &mut results });
            // SAFETY: the results were pushed as values of `state`.
            (outcome, results.iter().map(|it| state.export(lua, unsafe { it.value() })).collect())
        })
    }

    /// Returns the number of arguments.
    #[inline]
    pub fn argument_count(&self) -> usize {
        self.arguments.len()
    }

    /// Returns an argument, counted from 0; nil if there is none.
    #[inline]
    pub fn argument(&self, at: usize) -> Value<'a> {
        // SAFETY: the arguments are values of `state`.
        self.arguments.get(at).map_or(Value::Nil, |slot| unsafe { slot.value() })
    }

    /// Adds a result.
    #[inline]
    pub fn push(&mut self, value: Value<'a>) {
        self.results.push(value.slot());
    }

    /// Returns the number of results.
    #[inline]
    pub fn result_count(&self) -> usize {
        self.results.len()
    }

    /// Removes all results from the frame and iterates over them.
    pub fn drain_results(&mut self) -> impl Iterator<Item = Value<'a>> {
        // SAFETY: the results were pushed as values of `state`.
        self.results.drain(..).map(|slot| unsafe { slot.value() })
    }
}

/// Debug information about a function on the Lua call stack.
pub struct ActivationRecord<'a> {
    state: State<'a>,
    record: ffi::lua_Debug,
}

impl<'a> ActivationRecord<'a> {
    /// Returns the function that is `level` calls away from the running one.
    pub fn at(state: State<'a>, level: c_int) -> Option<ActivationRecord<'a>> {
        // SAFETY: the record is plain data, which `lua_getstack` prepares for `lua_getinfo`.
        unsafe {
            let mut record = std::mem::zeroed();
            (ffi::lua_getstack(state.0, level, &mut record) != 0
                && ffi::lua_getinfo(state.0, c"Sl".as_ptr(), &mut record) != 0)
                .then_some(ActivationRecord { state, record })
        }
    }

    /// Returns the name of the chunk that defines the function.
    pub fn source(&self) -> &[u8] {
        self.c_string(self.record.source)
    }

    /// Returns the chunk's name in the shortened form that error messages use.
    pub fn short_source(&self) -> &[u8] {
        self.c_string(self.record.short_src.as_ptr())
    }

    /// Returns the line being executed, or `None` if the function is native or has made a tail
    /// call.
    pub fn line(&self) -> Option<usize> {
        self.record.currentline.try_into().ok()
    }

    /// Returns the name by which the function was called. Lua derives it from the caller's
    /// bytecode.
    pub fn name(&mut self) -> &[u8] {
        // SAFETY: the record is from `lua_getstack`, and the coroutine has not moved on.
        unsafe { ffi::lua_getinfo(self.state.0, c"n".as_ptr(), &mut self.record) };
        self.c_string(self.record.name)
    }

    /// Returns whether the function is a `pcall` that was called directly (see `build/direct.c`).
    pub fn is_protected_call(&self) -> bool {
        // SAFETY: as for `name`.
        unsafe { raft_is_protected_call(self.state.0, &self.record) }
    }

    fn c_string(&self, text: *const c_char) -> &[u8] {
        // SAFETY: Lua's strings are NUL-terminated, and live as long as the function or the record.
        if text.is_null() { b"?" } else { unsafe { CStr::from_ptr(text) }.to_bytes() }
    }
}
