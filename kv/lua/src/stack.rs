//! Direct access to the Lua stack, for shortcuts and for pushing the arguments of a run.

use std::ffi::c_int;
use std::marker::PhantomData;

use mlua::{Lua, RegistryKey, ffi, lua_State};

/// The number of free stack slots for a shortcut. Must equal `ROOM` in `build/shortcuts.c`.
const FREE_SLOTS: c_int = 40;

unsafe extern "C" {
    fn raft_push_recycled(state: *mut lua_State, key: c_int, length: c_int);
}

/// A Lua value that is compared by content rather than by address.
#[derive(Clone, Copy, Debug)]
#[allow(missing_docs, reason = "these are Lua's types")]
pub enum Scalar<'a> {
    Nil,
    Boolean(bool),
    Number(f64),
    String(&'a [u8]),
}

/// # Safety
/// The slot must exist, and keep its value for `'a`.
#[inline]
unsafe fn read_scalar<'a>(state: *mut lua_State, index: c_int) -> Option<Scalar<'a>> {
    // SAFETY: each value is read as the type that it has, and Lua never moves a string.
    unsafe {
        match ffi::lua_type(state, index) {
            ffi::LUA_TNIL => Some(Scalar::Nil),
            ffi::LUA_TBOOLEAN => Some(Scalar::Boolean(ffi::lua_toboolean(state, index) != 0)),
            ffi::LUA_TNUMBER => Some(Scalar::Number(ffi::lua_tonumber(state, index))),
            ffi::LUA_TSTRING => {
                let mut length = 0;
                let first = ffi::lua_tolstring(state, index, &mut length);
                Some(Scalar::String(std::slice::from_raw_parts(first.cast(), length)))
            }
            _ => None,
        }
    }
}

/// The arguments of a call, and the values pushed above them. A method that modifies the stack
/// returns `None` and has no effect if the stack is full or does not hold the required operands.
#[derive(Debug)]
pub struct Stack<'a> {
    state: *mut lua_State,
    arguments: c_int,
    pub(crate) pushed: c_int,
    lifetime: PhantomData<&'a Lua>,
}

impl<'a> Stack<'a> {
    /// # Safety
    /// The stack must have [`FREE_SLOTS`] free slots, and nothing else may use it for `'a`.
    pub(crate) unsafe fn new(state: *mut lua_State) -> Stack<'a> {
        // SAFETY: the caller guarantees exclusive access to the state.
        let arguments = unsafe { ffi::lua_gettop(state) };
        Stack { state, arguments, pushed: 0, lifetime: PhantomData }
    }

    /// Iterates over the arguments, yielding `None` for any that is not a scalar.
    #[inline]
    pub fn arguments(&self) -> impl ExactSizeIterator<Item = Option<Scalar<'a>>> + use<'a> {
        let state = self.state;
        // SAFETY: no method removes or replaces an argument.
        (0..self.arguments).map(move |at| unsafe { read_scalar(state, at + 1) })
    }

    #[inline]
    fn reserve(&mut self) -> Option<()> {
        (self.pushed < FREE_SLOTS).then(|| self.pushed += 1)
    }

    /// Pushes a scalar.
    #[inline]
    pub fn push(&mut self, value: Scalar) -> Option<()> {
        // SAFETY: the slot is reserved.
        self.reserve().map(|()| unsafe {
            match value {
                Scalar::Nil => ffi::lua_pushnil(self.state),
                Scalar::Boolean(yes) => ffi::lua_pushboolean(self.state, yes.into()),
                Scalar::Number(number) => ffi::lua_pushnumber(self.state, number),
                Scalar::String(bytes) => {
                    let first = if bytes.is_empty() { c"".as_ptr() } else { bytes.as_ptr().cast() };
                    ffi::lua_pushlstring_(self.state, first, bytes.len());
                }
            }
        })
    }

    /// Pushes a value of the registry.
    #[inline]
    pub(crate) fn push_from_registry(&mut self, key: &RegistryKey) -> Option<()> {
        // SAFETY: the slot is reserved, and the registry is a table.
        self.reserve()
            .map(|()| unsafe { ffi::lua_rawgeti_(self.state, ffi::LUA_REGISTRYINDEX, key.id()) })
    }

    /// Pushes a new table with space preallocated for `elements` array elements and `fields` other
    /// keys.
    #[inline]
    pub fn push_table(&mut self, elements: usize, fields: u8) -> Option<()> {
        let elements = c_int::try_from(elements).ok()?;
        // SAFETY: the slot is reserved.
        self.reserve()
            .map(|()| unsafe { ffi::lua_createtable(self.state, elements, fields.into()) })
    }

    /// Pushes a list of strings. If possible, reuses the table that the previous call stored in the
    /// registry under `key`.
    pub(crate) fn push_list(&mut self, key: &RegistryKey, strings: &[&[u8]]) -> Option<()> {
        let length = c_int::try_from(strings.len()).ok()?;
        // SAFETY: the slot is reserved.
        self.reserve().map(|()| unsafe { raft_push_recycled(self.state, key.id(), length) })?;
        (1..).zip(strings).try_for_each(|(index, string)| {
            self.push(Scalar::String(string))?;
            self.set_element(index)
        })
    }

    /// Returns whether the pushed value at `depth` (1 is the top) has the Lua type `kind`.
    #[inline]
    fn has_type_at(&self, depth: c_int, kind: c_int) -> bool {
        // SAFETY: the slot exists.
        depth <= self.pushed && unsafe { ffi::lua_type(self.state, -depth) } == kind
    }

    /// Pops a value into the table below it.
    #[inline]
    pub fn set_element(&mut self, index: usize) -> Option<()> {
        let index = c_int::try_from(index).ok()?;
        self.has_type_at(2, ffi::LUA_TTABLE).then(|| {
            self.pushed -= 1;
            // SAFETY: the table and the value are there.
            unsafe { ffi::lua_rawseti_(self.state, -2, index) }
        })
    }

    /// Pops a value and its key, which must be a string, into the table below them.
    #[inline]
    pub fn set_field(&mut self) -> Option<()> {
        (self.has_type_at(3, ffi::LUA_TTABLE) && self.has_type_at(2, ffi::LUA_TSTRING)).then(|| {
            self.pushed -= 2;
            // SAFETY: the table and the value are there, and the key is valid.
            unsafe { ffi::lua_rawset(self.state, -3) }
        })
    }
}
