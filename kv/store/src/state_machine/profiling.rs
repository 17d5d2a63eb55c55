//! Passes client commands to the node's slow-command timer and hot-key sampler. The commands that a
//! script calls are attributed to the script.

use crate::commands::row::{Call, Row};
use crate::events::command_timer::SlowCommand;
use crate::keyspace::store::Store;
use crate::keyspace::view::View;
use crate::protocol::arguments::Arguments;

#[inline]
pub fn apply(store: &mut Store, mut call: Call, request: &Arguments) {
    let before = store.meter().steps();
    call.apply(store);
    note(store.view(), call.row, request, before);
}

#[inline]
pub fn query(view: View, mut call: Call, request: &Arguments) {
    let before = view.store.meter().steps();
    call.query(view);
    note(view, call.row, request, before);
}

#[inline]
fn note(View { store, scope, .. }: View, row: &Row, request: &Arguments, steps_before: usize) {
    let steps = store.meter().steps().saturating_sub(steps_before);
    if let Some(took) = store.stopwatch().after_command(row.is_quick(), steps) {
        report(store, row, request.clone(), took, steps);
    }
    if store.hot_keys().should_sample() {
        sample(store, scope.database, row, request.clone());
    }
}

#[cold]
fn report(store: &Store, row: &Row, request: Arguments, took: u64, steps: usize) {
    let shown = if row.changes_users() { 2 } else { usize::MAX };
    store
        .stopwatch()
        .report(SlowCommand { steps, ..SlowCommand::new(row.name, request, shown, took) });
}

#[cold]
fn sample(store: &Store, database: u8, row: &Row, mut request: Arguments) {
    request.nth(row.name.matches('|').count());
    let keys = row.keys.named(request).filter(|_| !row.name.starts_with("object|"));
    store.hot_keys().sample(database, keys);
}
