//! The text of a script or a library.

use std::sync::Arc;

use scripting::{Program, Sha};

/// A text with its hash. Clones share the text.
#[derive(Clone, Debug)]
pub struct ScriptSource {
    pub sha: Sha,
    pub text: Arc<[u8]>,
}

impl ScriptSource {
    pub fn new(text: &[u8]) -> ScriptSource {
        ScriptSource { sha: scripting::sha(text), text: text.into() }
    }

    pub fn program(&self) -> Program<'_> {
        Program { sha: self.sha, source: &self.text }
    }
}
