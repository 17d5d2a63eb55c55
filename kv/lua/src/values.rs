//! Direct access to Lua values, which avoids the reference that mlua creates for each one. The
//! garbage collector is stopped while Rust holds any of them, so they need not be anchored on a
//! stack.
//!
//! Up to level 13 these operations went through mlua. They must still perform the same lookups and
//! conversions, because the meter counts those.

use std::ffi::{c_int, c_void};
use std::marker::PhantomData;
use std::ptr::NonNull;

use mlua::{Lua, ffi, lua_State};

type Object = NonNull<c_void>;

/// The offsets of the length and the bytes within a Lua string object. `build/direct.c` asserts
/// these offsets and the layout of [`Slot`].
const LENGTH_OFFSET: usize = 32;
const BYTES_OFFSET: usize = 40;

/// The maximum number of elements to preallocate in a new table, which is Lua's own limit.
const MAX_PREALLOCATED_ELEMENTS: usize = 1 << 26;

unsafe extern "C" {
    fn luaS_newlstr(state: *mut lua_State, first: *const u8, length: usize) -> Object;
    fn luaH_new(state: *mut lua_State, elements: c_int, fields: c_int) -> Object;
    fn luaH_get(table: Object, key: &Slot) -> *const Slot;
    fn luaH_getnum(table: Object, index: c_int) -> *const Slot;
    fn luaH_getn(table: Object) -> c_int;
    fn luaH_next(state: *mut lua_State, table: Object, pair: &mut [Slot; 2]) -> c_int;
    fn luaV_tonumber(value: &Slot, number: &mut Slot) -> *const Slot;
    fn luaV_tostring(state: *mut lua_State, value: &mut Slot) -> c_int;
    fn raft_push(state: *mut lua_State, value: &Slot);
    fn raft_pop(state: *mut lua_State) -> *const Slot;
    fn raft_set(state: *mut lua_State, table: Object, key: &Slot, value: &Slot);
    fn raft_set_element(state: *mut lua_State, table: Object, index: c_int, value: &Slot);
    fn raft_metatable(table: Object) -> Option<Object>;
    fn raft_lacks_names(table: Object) -> bool;
}

#[derive(Clone, Copy)]
#[repr(C)]
union Payload {
    pointer: *mut c_void,
    number: f64,
    boolean: c_int,
}

/// A value in Lua's internal representation (`TValue`).
#[derive(Clone, Copy)]
#[repr(C)]
pub(crate) struct Slot {
    payload: Payload,
    kind: c_int,
}

impl Slot {
    /// # Safety
    /// What the slot points to must live for `'a`.
    #[inline(always)]
    pub(crate) unsafe fn value<'a>(&self) -> Value<'a> {
        // SAFETY: the payload is read as the type that it has.
        unsafe {
            let object = || NonNull::new_unchecked(self.payload.pointer);
            match self.kind {
                ffi::LUA_TNUMBER => Value::Number(self.payload.number),
                ffi::LUA_TSTRING => Value::String(Text(object(), PhantomData)),
                ffi::LUA_TTABLE => Value::Table(Table(object(), PhantomData)),
                ffi::LUA_TNIL => Value::Nil,
                ffi::LUA_TBOOLEAN => Value::Boolean(self.payload.boolean != 0),
                ffi::LUA_TLIGHTUSERDATA => Value::Null,
                ffi::LUA_TFUNCTION => Value::Function(Opaque(object(), PhantomData)),
                ffi::LUA_TTHREAD => Value::Thread(Opaque(object(), PhantomData)),
                _ => Value::UserData(Opaque(object(), PhantomData)),
            }
        }
    }
}

/// A value of a Lua state.
#[derive(Clone, Copy, Debug)]
#[allow(missing_docs, reason = "these are Lua's types")]
pub enum Value<'a> {
    Nil,
    Boolean(bool),
    Number(f64),
    String(Text<'a>),
    Table(Table<'a>),
    /// `cjson.null`, the only light userdata.
    Null,
    Function(Opaque<'a>),
    Thread(Opaque<'a>),
    UserData(Opaque<'a>),
}

impl Value<'_> {
    #[inline(always)]
    pub(crate) fn slot(self) -> Slot {
        let pointer = |object: Object| Payload { pointer: object.as_ptr() };
        let none = Payload { pointer: std::ptr::null_mut() };
        let (kind, payload) = match self {
            Value::Nil => (ffi::LUA_TNIL, none),
            Value::Boolean(yes) => (ffi::LUA_TBOOLEAN, Payload { boolean: yes.into() }),
            Value::Number(number) => (ffi::LUA_TNUMBER, Payload { number }),
            Value::String(it) => (ffi::LUA_TSTRING, pointer(it.0)),
            Value::Table(it) => (ffi::LUA_TTABLE, pointer(it.0)),
            Value::Null => (ffi::LUA_TLIGHTUSERDATA, none),
            Value::Function(it) => (ffi::LUA_TFUNCTION, pointer(it.0)),
            Value::Thread(it) => (ffi::LUA_TTHREAD, pointer(it.0)),
            Value::UserData(it) => (ffi::LUA_TUSERDATA, pointer(it.0)),
        };
        Slot { payload, kind }
    }

    /// Returns whether this is nil.
    #[inline]
    pub fn is_nil(self) -> bool {
        matches!(self, Value::Nil)
    }

    /// Returns the type's name, as Lua's `type` function does.
    pub fn type_name(self) -> &'static str {
        match self {
            Value::Nil => "nil",
            Value::Boolean(_) => "boolean",
            Value::Number(_) => "number",
            Value::String(_) => "string",
            Value::Table(_) => "table",
            Value::Function(_) => "function",
            Value::Thread(_) => "thread",
            Value::Null | Value::UserData(_) => "userdata",
        }
    }

    /// Returns the value as a number, parsing it if it is a string.
    pub fn to_number(self) -> Option<f64> {
        let convert = || {
            let (given, mut parsed) = (self.slot(), Value::Nil.slot());
            // SAFETY: the result is null, or one of the two slots, with a number in it.
            unsafe { luaV_tonumber(&given, &mut parsed).as_ref().map(|it| it.payload.number) }
        };
        convert().filter(|number| *number != 0.0).or_else(convert)
    }
}

/// A string.
#[derive(Clone, Copy, Debug)]
pub struct Text<'a>(Object, PhantomData<&'a Lua>);

impl<'a> Text<'a> {
    /// Returns the bytes.
    #[inline]
    pub fn bytes(self) -> &'a [u8] {
        // SAFETY: Lua neither moves nor changes a string.
        unsafe {
            let length = self.0.byte_add(LENGTH_OFFSET).cast::<usize>().read();
            std::slice::from_raw_parts(self.0.byte_add(BYTES_OFFSET).cast().as_ptr(), length)
        }
    }
}

/// A function, thread or userdata, which Rust can pass along but not inspect.
#[derive(Clone, Copy, Debug)]
pub struct Opaque<'a>(Object, PhantomData<&'a Lua>);

/// A table. No access to it uses metamethods.
#[derive(Clone, Copy, Debug)]
pub struct Table<'a>(Object, PhantomData<&'a Lua>);

impl<'a> Table<'a> {
    /// Returns the value of a key.
    #[inline]
    pub fn get(self, key: Value<'a>) -> Value<'a> {
        // SAFETY: both live for `'a`, and Lua returns a slot for any key.
        unsafe { (*luaH_get(self.0, &key.slot())).value() }
    }

    /// Returns the value stored under an integer key.
    #[inline]
    pub fn element(self, index: i64) -> Value<'a> {
        match c_int::try_from(index) {
            // SAFETY: as for `get`.
            Ok(index) => unsafe { (*luaH_getnum(self.0, index)).value() },
            Err(_) => self.get(Value::Number(index as f64)),
        }
    }

    /// Iterates over the elements before the first nil.
    #[inline]
    pub fn elements(self) -> impl Iterator<Item = Value<'a>> {
        (1..).map(move |index| self.element(index)).take_while(|value| !value.is_nil())
    }

    /// Returns the table's length, as Lua's `#` operator does.
    pub fn length(self) -> usize {
        // SAFETY: the table is alive for `'a`.
        unsafe { luaH_getn(self.0) as usize }
    }

    /// Returns the metatable.
    pub fn metatable(self) -> Option<Table<'a>> {
        // SAFETY: the table is alive for `'a`.
        unsafe { raft_metatable(self.0) }.map(|table| Table(table, PhantomData))
    }

    /// Returns true if a constant-time check shows that no key is a string. A result of false is
    /// inconclusive.
    pub fn has_no_string_keys(self) -> bool {
        // SAFETY: the table is alive for `'a`.
        unsafe { raft_lacks_names(self.0) }
    }
}

/// A coroutine that is suspended in a call to Rust. New values are charged to its memory.
#[derive(Clone, Copy, Debug)]
pub struct State<'a>(pub(crate) *mut lua_State, PhantomData<&'a Lua>);

impl<'a> State<'a> {
    /// # Safety
    /// For `'a`, the collector must not run, the code must run inside `Meter::run_as_host`, and no
    /// value of another Lua state may exist. The stack must have a free slot.
    #[inline]
    pub(crate) unsafe fn new(state: *mut lua_State) -> State<'a> {
        State(state, PhantomData)
    }

    /// Creates a Lua string.
    #[inline]
    pub fn string(self, bytes: &[u8]) -> Value<'a> {
        let first = if bytes.is_empty() { c"".as_ptr().cast() } else { bytes.as_ptr() };
        // SAFETY: the bytes are there, and the allocator does not fail.
        Value::String(Text(unsafe { luaS_newlstr(self.0, first, bytes.len()) }, PhantomData))
    }

    /// Creates a table with space preallocated for `elements` array elements and `fields` other
    /// keys.
    #[inline]
    pub fn table(self, elements: usize, fields: u8) -> Table<'a> {
        let elements = elements.min(MAX_PREALLOCATED_ELEMENTS) as c_int;
        // SAFETY: the allocator does not fail.
        Table(unsafe { luaH_new(self.0, elements, fields.into()) }, PhantomData)
    }

    /// Converts a string or a number to a string, as Lua does. Returns `None` for other types.
    pub fn to_text(self, value: Value<'a>) -> Option<Text<'a>> {
        let mut slot = value.slot();
        // SAFETY: this replaces a number by a new string, and leaves other values.
        let converted = unsafe {
            luaV_tostring(self.0, &mut slot);
            slot.value()
        };
        if let Value::String(text) = converted { Some(text) } else { None }
    }

    /// Sets a field. Does nothing if the key is nil or NaN, for which Lua would raise an error.
    #[inline]
    pub fn set(self, table: Table<'a>, key: Value<'a>, value: Value<'a>) {
        if !key.is_nil() && !matches!(key, Value::Number(number) if number.is_nan()) {
            // SAFETY: the key is valid, and table growth is never refused inside `run_as_host`.
            unsafe { raft_set(self.0, table.0, &key.slot(), &value.slot()) }
        }
    }

    /// Sets the value stored under an integer key.
    #[inline]
    pub fn set_element(self, table: Table<'a>, index: usize, value: Value<'a>) {
        match c_int::try_from(index) {
            // SAFETY: as for `set`.
            Ok(index) => unsafe { raft_set_element(self.0, table.0, index, &value.slot()) },
            Err(_) => self.set(table, Value::Number(index as f64), value),
        }
    }

    /// Iterates over the keys and values of a table. Stops early if the most recently returned key
    /// is removed.
    #[inline]
    pub fn fields(self, table: Table<'a>) -> impl Iterator<Item = (Value<'a>, Value<'a>)> {
        let mut pair = [Value::Nil.slot(); 2];
        // SAFETY: the key is nil or in the table, so Lua raises no error.
        std::iter::from_fn(move || unsafe {
            let [key, _] = &pair;
            let is_valid =
                key.kind == ffi::LUA_TNIL || (*luaH_get(table.0, key)).kind != ffi::LUA_TNIL;
            (is_valid && luaH_next(self.0, table.0, &mut pair) != 0)
                .then(|| (pair[0].value(), pair[1].value()))
        })
    }

    /// Converts an mlua value, which must belong to the same Lua state.
    pub fn adopt(self, lua: &Lua, value: &mlua::Value) -> Value<'a> {
        // SAFETY: there is a free slot, and the collector does not run for `'a`.
        lua.exec_raw_lua(|raw| unsafe {
            raw.push_value(value).map_or(Value::Nil, |()| (*raft_pop(raw.state())).value())
        })
    }

    /// Converts a value to an mlua value.
    pub fn export(self, lua: &Lua, value: Value<'a>) -> mlua::Value {
        // SAFETY: there is a free slot.
        lua.exec_raw_lua(|raw| unsafe {
            raft_push(raw.state(), &value.slot());
            raw.pop_value()
        })
    }
}

/// Takes the value on top of a stack.
///
/// # Safety
/// The stack must not be empty, and the collector must not run for `'a`.
pub(crate) unsafe fn pop<'a>(state: *mut lua_State) -> Value<'a> {
    // SAFETY: the caller guarantees both requirements.
    unsafe { (*raft_pop(state)).value() }
}
