//! Which commands `raft cli` sends in a pipeline.

use client::session_client::PipelineKind;

#[test]
fn only_commands_on_data_that_answer_at_once_are_pipelined() {
    let kinds = |lines: &str| {
        Vec::from_iter(lines.split(", ").map(|it| PipelineKind::of(&Vec::from_iter(it.split(' ')))))
    };
    assert_eq!(kinds("SET k v, del k, flushall, xadd s * f v"), [Some(PipelineKind::Writes); 4]);
    assert_eq!(kinds("get k, dbsize"), [Some(PipelineKind::Reads); 2]);
    assert_eq!(kinds("select 1, multi, watch k, auth x, subscribe c, quit, get"), [None; 7]);
    assert_eq!(kinds("blpop k 0, wait 1 0, eval return 0, fcall_ro f 0"), [None; 4]);
}
