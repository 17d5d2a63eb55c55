//! An application whose program is chosen when a node starts.

use std::cell::{Cell, RefCell};

use messages::digests::{Digest, hash_bytes};
use servers::machine::hooks::{Replies, StateDigestSteps, Versioned};
use servers::machine::{Applied, Chunks, StateMachine, Unreadable, one_chunk};

/// How a release differs from the first one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Edit {
    None,
    /// A new field, which stays empty.
    NewField,
    /// `Validator` and `Fee`, but only once version 2 is in force.
    BranchedFix,
    /// Another word for success.
    Reworded,
    /// Odd ids are refused.
    Validator,
    /// Another fee is stored, with the same reply.
    Fee,
    /// Both `NewField` and `Fee`.
    NewFieldAndFee,
    /// Odd ids cannot be read.
    Unreadable,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Release {
    pub edit: Edit,
    pub version: u32,
    /// Whether each entry gets a digest.
    pub is_cheap: bool,
}

thread_local! {
    /// The release of the next node that starts.
    pub static INSTALLED: Cell<Release> =
        const { Cell::new(Release { edit: Edit::None, version: 1, is_cheap: true }) };
}

pub const REFUSED: &[u8] = b"refused";

/// A command is an id of one byte. The state is each accepted id, followed by its fee.
pub struct Ledger {
    pub release: Release,
    /// A cell lets a test corrupt it.
    pub rows: RefCell<Vec<u8>>,
    version_in_force: u32,
}

impl Default for Ledger {
    fn default() -> Ledger {
        Ledger { release: INSTALLED.get(), rows: RefCell::default(), version_in_force: 0 }
    }
}

impl Ledger {
    fn has(&self, edit: Edit) -> bool {
        let is_fixed = self.release.edit == Edit::BranchedFix && self.version_in_force >= 2;
        let has_both = self.release.edit == Edit::NewFieldAndFee;
        self.release.edit == edit
            || (is_fixed && matches!(edit, Edit::Validator | Edit::Fee))
            || (has_both && matches!(edit, Edit::NewField | Edit::Fee))
    }
}

impl StateMachine for Ledger {
    fn apply(&mut self, _: Applied, command: &[u8], reply: &mut Vec<u8>) {
        match command {
            &[id] if id % 2 == 0 || !self.has(Edit::Validator) => {
                self.rows.borrow_mut().extend([id, if self.has(Edit::Fee) { 5 } else { 2 }]);
                reply.extend(if self.has(Edit::Reworded) { b"fine" } else { b"done" });
            }
            _ => reply.extend(REFUSED),
        }
    }

    fn set_version(&mut self, version: u32) {
        self.version_in_force = version;
    }

    fn query(&self, _: &[u8], reply: &mut Vec<u8>) {
        reply.extend(&*self.rows.borrow());
    }

    fn fresh(&self) -> Ledger {
        Ledger { release: self.release, ..Ledger::default() }
    }

    fn snapshot(&mut self) -> Box<dyn Chunks> {
        one_chunk([&[0], &self.rows.borrow()[..]].concat())
    }

    fn restore(&mut self, chunk: &[u8]) -> Result<(), Unreadable> {
        self.rows = chunk[1..].to_vec().into();
        Ok(())
    }

    fn digest(&self) -> u64 {
        hash_bytes(&self.rows.borrow())
    }

    fn has_stable_digest(&self) -> bool {
        true
    }

    fn versioned(&self) -> Option<&dyn Versioned> {
        Some(self)
    }

    fn versioned_mut(&mut self) -> Option<&mut dyn Versioned> {
        Some(self)
    }
}

impl Versioned for Ledger {
    fn apply_and_record(
        &mut self,
        at: Applied,
        command: &[u8],
        reply: &mut Vec<u8>,
        outcome: &mut Replies,
    ) -> Result<(), String> {
        if self.refuse_if_unreadable(command).is_some() {
            return Err("it is odd".to_owned());
        }
        let begin = reply.len();
        self.apply(at, command, reply);
        outcome.add_bytes(&reply[begin..]);
        Ok(())
    }

    fn state_digest(&mut self, _: u32) -> Option<StateDigestSteps> {
        let rows = Digest::opaque(1 + self.rows.borrow().len() as u64, self.digest());
        let digest = if self.has(Edit::NewField) { rows.named(2) } else { rows };
        Some(Box::new(std::iter::once(digest.into())))
    }

    fn is_hashing_cheap(&mut self) -> bool {
        self.release.is_cheap
    }

    fn refuse_if_unreadable(&self, command: &[u8]) -> Option<Vec<u8>> {
        (self.has(Edit::Unreadable) && matches!(command, [id] if id % 2 == 1)).then(Vec::new)
    }
}
