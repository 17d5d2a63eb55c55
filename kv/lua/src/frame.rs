//! One call of a function in Rust, and the calls that led to it.

use std::ffi::{CStr, c_char, c_int};

use mlua::{Lua, MultiValue, ffi, lua_State};

use crate::values::Slot;
use crate::{Meter, State, Value};

unsafe extern "C" {
    fn raft_is_protected_call(state: *mut lua_State, frame: &ffi::lua_Debug) -> bool;
}

/// Runs code that works on values, in the coroutine that mlua is in. The collector must be stopped,
/// and `act` must not start it.
pub fn with_state<T>(lua: &Lua, act: impl for<'a> FnOnce(State<'a>) -> T) -> T {
    let state = lua.exec_raw_lua(|raw| raw.state());
    // SAFETY: no value outlives `act`, and mlua leaves free slots on its stacks.
    Meter::default().as_host(|| act(unsafe { State::new(state) }))
}

/// The arguments and the results of a call.
pub struct Frame<'a> {
    /// The caller.
    pub state: State<'a>,
    pub(crate) arguments: &'a [Slot],
    pub(crate) results: &'a mut Vec<Slot>,
}

impl<'a> Frame<'a> {
    /// Makes a frame for a call that came through mlua, and returns its results, too. The rules of
    /// [`with_state`] hold.
    pub fn through_mlua<T>(
        lua: &Lua,
        arguments: &MultiValue,
        act: impl FnOnce(Frame) -> T,
    ) -> (T, MultiValue) {
        with_state(lua, |state| {
            let arguments: Vec<_> =
                arguments.iter().map(|it| state.adopt(lua, it).slot()).collect();
            let mut results = Vec::new();
            let outcome = act(Frame { state, arguments: &arguments, results: &mut results });
            // SAFETY: they were values of `state`.
            (outcome, results.iter().map(|it| state.export(lua, unsafe { it.value() })).collect())
        })
    }

    /// Returns the number of arguments.
    #[inline]
    pub fn count(&self) -> usize {
        self.arguments.len()
    }

    /// Returns an argument, counted from 0; nil if there is none.
    #[inline]
    pub fn argument(&self, at: usize) -> Value<'a> {
        // SAFETY: it is a value of `state`.
        self.arguments.get(at).map_or(Value::Nil, |slot| unsafe { slot.value() })
    }

    /// Adds a result.
    #[inline]
    pub fn push(&mut self, value: Value<'a>) {
        self.results.push(value.slot());
    }

    /// Returns the number of results.
    #[inline]
    pub fn pushed(&self) -> usize {
        self.results.len()
    }

    /// Removes all results.
    pub fn drain(&mut self) -> impl Iterator<Item = Value<'a>> {
        // SAFETY: they were values of `state`.
        self.results.drain(..).map(|slot| unsafe { slot.value() })
    }
}

/// A function that has not returned yet.
pub struct Caller<'a> {
    state: State<'a>,
    record: ffi::lua_Debug,
}

impl<'a> Caller<'a> {
    /// Returns the function that is `level` calls away from the running one.
    pub fn at(state: State<'a>, level: c_int) -> Option<Caller<'a>> {
        // SAFETY: the record is plain data, which `lua_getstack` prepares for `lua_getinfo`.
        unsafe {
            let mut record = std::mem::zeroed();
            (ffi::lua_getstack(state.0, level, &mut record) != 0
                && ffi::lua_getinfo(state.0, c"Sl".as_ptr(), &mut record) != 0)
                .then_some(Caller { state, record })
        }
    }

    /// Returns the name of its chunk.
    pub fn source(&self) -> &[u8] {
        self.text(self.record.source)
    }

    /// Returns that name as messages show it.
    pub fn short_source(&self) -> &[u8] {
        self.text(self.record.short_src.as_ptr())
    }

    /// Returns its current line, unless it is native or has made a tail call.
    pub fn line(&self) -> Option<usize> {
        self.record.currentline.try_into().ok()
    }

    /// Returns the name by which it was called. Lua reads the calling function to find that.
    pub fn name(&mut self) -> &[u8] {
        // SAFETY: the record is from `lua_getstack`, and the coroutine has not moved on.
        unsafe { ffi::lua_getinfo(self.state.0, c"n".as_ptr(), &mut self.record) };
        self.text(self.record.name)
    }

    /// Returns whether it is a `pcall` that was called directly.
    pub fn is_protected_call(&self) -> bool {
        // SAFETY: as for `name`.
        unsafe { raft_is_protected_call(self.state.0, &self.record) }
    }

    fn text(&self, text: *const c_char) -> &[u8] {
        // SAFETY: Lua's texts end with a zero, and live as long as the function or the record.
        if text.is_null() { b"?" } else { unsafe { CStr::from_ptr(text) }.to_bytes() }
    }
}
