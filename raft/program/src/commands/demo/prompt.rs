//! The prompt of `raft demo` on a terminal, with history and completion. Role changes of nodes, and
//! replies to blocked and subscribed clients, are printed above it as they happen.

use std::thread;
use std::time::Duration;

use anyhow::Context;
use rustyline::history::MemHistory;
use rustyline::{Editor, ExternalPrinter};
use testbed::view::View;

use super::parser::COMMAND_WORDS;
use super::session::Session;
use crate::terminal::line_editor::{self, PromptHelper, PromptInput};

/// Interval at which each node is asked for its role.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A line editor. Its history is not saved.
#[derive(Debug)]
pub struct Prompt {
    editor: Editor<PromptHelper, MemHistory>,
}

impl Prompt {
    /// Prepares the terminal, and starts a thread for each node that announces its role changes.
    pub fn new(session: &mut Session) -> anyhow::Result<Prompt> {
        let mut editor = Editor::with_history(line_editor::settings(), MemHistory::new())
            .context("cannot use the terminal")?;
        editor.set_helper(Some(PromptHelper::new(completions)));
        for node in &session.cluster.nodes {
            // Some terminals cannot print above the prompt. Role changes are not announced there.
            if let Ok(printer) = editor.create_external_printer() {
                let (number, address) = (node.number, node.address.clone());
                thread::spawn(move || announce_role_changes(number, &address, printer));
            }
        }
        if let Ok(mut printer) = editor.create_external_printer() {
            session.background.set_printer(move |text| drop(printer.print(text + "\n")));
        }
        Ok(Prompt { editor })
    }

    /// Waits for the next line, or for a key that ends the input.
    pub fn line(&mut self) -> anyhow::Result<PromptInput> {
        line_editor::read_line(&mut self.editor, "raft> ")
    }
}

/// Prints each change of a node's role, and each new term of a leader, until the terminal is gone.
fn announce_role_changes(number: usize, address: &str, mut printer: impl ExternalPrinter) {
    let mut connection = None;
    let mut known: Option<View> = None;
    loop {
        if let Some(view) = View::ask(&mut connection, address) {
            if let Some(text) = describe_role_change(number, known.as_ref(), &view)
                && printer.print(text).is_err()
            {
                return;
            }
            known = Some(view);
        }
        thread::sleep(POLL_INTERVAL);
    }
}

fn describe_role_change(number: usize, known: Option<&View>, view: &View) -> Option<String> {
    let known = known?;
    let became = known.role != view.role || (view.is_leader() && known.term != view.term);
    became.then(|| format!("node {number}: {} -> {}, term {}\n", known.role, view.role, view.term))
}

/// Returns where the word to complete begins in `typed`, and the texts that can replace it.
fn completions(typed: &str) -> (usize, Vec<String>) {
    let start = typed.rfind(' ').map_or(0, |space| space + 1);
    let before: Vec<&str> = typed[..start].split_whitespace().collect();
    let begun = &typed[start..];
    let fitting = match before[..] {
        [] => line_editor::words_with_prefix(
            begun,
            COMMAND_WORDS.into_iter().chain(redis_server::commands()),
        ),
        ["at", _] => line_editor::words_with_prefix(begun, redis_server::commands().into_iter()),
        ["kill" | "pause" | "isolate" | "unplug" | "wipe" | "slow"] => {
            line_editor::words_with_prefix(begun, ["leader"].into_iter())
        }
        ["load"] => line_editor::words_with_prefix(begun, ["on", "off"].into_iter()),
        _ => Vec::new(),
    };
    (start, fitting)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn view(role: &str, term: u64) -> View {
        View { role: role.to_owned(), term, ..View::default() }
    }

    #[test]
    fn completes_words_and_the_leader() {
        assert_eq!(completions("inc").1, ["incr ", "incrby ", "incrbyfloat ", "increx "]);
        assert_eq!(completions("kill l"), (5, vec!["leader ".to_owned()]));
        assert_eq!(completions("isolate l"), (8, vec!["leader ".to_owned()]));
        assert_eq!(completions("load o").1, ["on ", "off "]);
        assert_eq!(completions("get l").1, [""; 0]);
        assert_eq!(completions("at 2 persi"), (5, vec!["persist ".to_owned()]));
    }

    #[test]
    fn announces_roles_and_new_terms_of_a_leader_only() {
        assert_eq!(describe_role_change(2, None, &view("leader", 1)), None);
        assert_eq!(describe_role_change(2, Some(&view("follower", 1)), &view("follower", 2)), None);
        let text = describe_role_change(2, Some(&view("follower", 1)), &view("leader", 2));
        assert_eq!(text.as_deref(), Some("node 2: follower -> leader, term 2\n"));
        assert!(describe_role_change(2, Some(&view("leader", 2)), &view("leader", 4)).is_some());
    }
}
