//! Reads lines at the prompts of `raft cli` and `raft demo`, with completion and Ctrl-C handling.

use std::cell::Cell;

use anyhow::Context as _;
use rustyline::completion::Completer;
use rustyline::error::ReadlineError;
use rustyline::highlight::Highlighter;
use rustyline::hint::Hinter;
use rustyline::history::History;
use rustyline::validate::Validator;
use rustyline::{CompletionType, Config, Context, Editor, Helper};

/// Result of a prompt.
#[derive(Debug)]
pub enum PromptInput {
    /// A complete line.
    Line(String),
    /// Ctrl-C on a line with text, which is discarded.
    Dropped,
    /// Ctrl-C on an empty line.
    Interrupt,
    /// Ctrl-D.
    End,
}

/// Returns where the part to complete begins in a line, and the texts that can replace it.
pub type Candidates = fn(&str) -> (usize, Vec<String>);

/// Completes words, and remembers whether the line has text: after Ctrl-C, the editor does not
/// return the line.
#[derive(Debug)]
pub struct PromptHelper {
    candidates: Candidates,
    has_text: Cell<bool>,
}

impl PromptHelper {
    /// Creates a helper that completes words with these candidates.
    pub fn new(candidates: Candidates) -> PromptHelper {
        PromptHelper { candidates, has_text: Cell::new(false) }
    }
}

/// Returns the settings of the line editor.
pub fn settings() -> Config {
    Config::builder().completion_type(CompletionType::List).build()
}

/// Waits for a line, or for a key that ends the input.
pub fn read_line(
    editor: &mut Editor<PromptHelper, impl History>,
    prompt: &str,
) -> anyhow::Result<PromptInput> {
    let has_text = |editor: &Editor<PromptHelper, _>| {
        editor.helper().is_some_and(|helper| helper.has_text.get())
    };
    if let Some(typing) = editor.helper() {
        typing.has_text.set(false);
    }
    match editor.readline(prompt) {
        Ok(line) => {
            if !may_hold_password(&line) {
                editor.add_history_entry(&line)?;
            }
            Ok(PromptInput::Line(line))
        }
        Err(ReadlineError::Interrupted) if has_text(editor) => Ok(PromptInput::Dropped),
        Err(ReadlineError::Interrupted) => Ok(PromptInput::Interrupt),
        Err(ReadlineError::Eof) => Ok(PromptInput::End),
        Err(error) => Err(error).context("cannot read from the terminal"),
    }
}

fn may_hold_password(line: &str) -> bool {
    let mut words =
        line.split_whitespace().map(|word| word.trim_matches(['"', '\'']).to_lowercase());
    words.any(|word| ["auth", "setuser", "requirepass"].contains(&&*word))
}

/// Returns the words that begin with `typed`, in any case, each with a space after it.
pub fn words_with_prefix<'w>(typed: &str, words: impl Iterator<Item = &'w str>) -> Vec<String> {
    let typed = typed.to_lowercase();
    words.filter(|word| word.starts_with(&typed)).map(|word| format!("{word} ")).collect()
}

impl Completer for PromptHelper {
    type Candidate = String;

    fn complete(
        &self,
        line: &str,
        position: usize,
        _: &Context<'_>,
    ) -> rustyline::Result<(usize, Vec<String>)> {
        Ok((self.candidates)(&line[..position]))
    }
}

impl Hinter for PromptHelper {
    type Hint = String;

    /// Records whether the line has text, since the editor calls this after each change. Returns no
    /// hint.
    fn hint(&self, line: &str, _: usize, _: &Context<'_>) -> Option<String> {
        self.has_text.set(!line.trim().is_empty());
        None
    }
}

impl Highlighter for PromptHelper {}
impl Validator for PromptHelper {}
impl Helper for PromptHelper {}
