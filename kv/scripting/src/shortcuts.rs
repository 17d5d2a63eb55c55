//! The calls between Lua and Rust that bypass mlua, from level 11 on. A shortcut raises no errors:
//! it declines, and then the function that it stands in for runs.

use lua::{Callee, Request, Scalar, Stack};
use mlua::{Lua, MultiValue};

use super::budget::{Budget, VALUE};
use super::msgpack;
use super::native::{CALL, Context};
use super::redis::Commands;

// As `sandbox/shortcuts.lua` numbers them.
const COMMAND: i32 = 1;
const UNPACK: i32 = 2;

/// Maximum number of elements that get their memory before they are paid for.
const MAX_RESERVED: usize = 1024;

/// What one run calls.
pub struct Calls<'a> {
    pub context: &'a Context,
    pub commands: Commands<'a>,
}

impl Callee for Calls<'_> {
    fn shortcut(&mut self, number: i32, stack: &mut Stack, is_discarded: bool) -> Option<()> {
        let budget = &self.context.budget;
        budget.spend(CALL).ok()?;
        match number {
            COMMAND => {
                let is_resp3 = self.context.settings().is_resp3;
                self.commands.shortcut(stack, budget, is_resp3, is_discarded)
            }
            UNPACK => msgpack::shortcut(stack, budget),
            _ => None,
        }
    }

    fn request(&mut self, lua: &Lua, (kind, count, values): Request) -> mlua::Result<MultiValue> {
        self.context.call(lua, "call", count, values, |call| self.commands.ask(call, kind))
    }
}

/// Pays for a scalar, and pushes it.
pub fn push(stack: &mut Stack, budget: &Budget, value: Scalar) -> Option<()> {
    let size = if let Scalar::String(bytes) = value { bytes.len() } else { 0 };
    budget.spend_bytes(size).and_then(|()| budget.reserve(size)).ok()?;
    stack.push(value)
}

/// Pays for a table, and pushes it.
pub fn push_table(stack: &mut Stack, budget: &Budget, elements: usize, fields: u8) -> Option<()> {
    budget.spend(2 * VALUE).ok()?;
    stack.push_table(elements.min(MAX_RESERVED), fields)
}
