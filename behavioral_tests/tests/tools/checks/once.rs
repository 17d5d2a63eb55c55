//! Tests of the checks on commands in sessions.

use messages::{CommandNumber, SessionId};

use super::*;

fn numbered(index: u64, number: u64) -> Entry {
    let (session, number) = (SessionId(1024), CommandNumber(number));
    let item = Item::SessionCommand { session, number, command: command(10) };
    Entry { payload: Payload::Batch([item].into()), ..entry(index, 1, 0) }
}

fn opened() -> Entry {
    Entry { payload: Payload::Batch([Item::OpenSession].into()), ..entry(1, 1, 0) }
}

/// A session's command may be in the log several times. Under two numbers it would take effect
/// twice.
#[test]
fn a_number_takes_effect_once() {
    let checks = committed(&[opened(), numbered(2, 1), numbered(3, 1)]);
    assert_eq!(checks.committed_command_count(), 1);
    let mut checks = nothing_yet();
    refuses(commit(&mut checks, &[opened(), numbered(2, 1), numbered(3, 2)]), "twice");
}

#[test]
fn what_was_closed_never_takes_effect() {
    let (session, number) = (SessionId(1024), CommandNumber(1));
    let asked = Item::QueryOutcome { session, number };
    let asked = Entry { payload: Payload::Batch([asked].into()), ..entry(2, 1, 0) };
    let mut checks = committed(&[opened(), asked, numbered(3, 1)]);
    assert_eq!(checks.committed_command_count(), 0);
    assert_eq!(checks.on_command_refused(10), Ok(()));
    let mut checks = committed(&[opened(), numbered(2, 1)]);
    refuses(checks.on_command_refused(10), "committed, and refused");
}
