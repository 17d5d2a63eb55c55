//! Messages of a peer that the test plays.

use messages::{
    AppendEntriesReply, AppendOutcome, Content, Heartbeat, HeartbeatReply, Level, LogIndex,
    LogPosition, Message, PreVote, PreVoteReply, RequestVoteReply, Round, Term,
};
use states::WallTime;

/// A heartbeat of the leader of this term.
pub fn heartbeat(term: Term) -> Content {
    Content::Raft { term, message: Message::Heartbeat(Heartbeat::new(Round(1), LogIndex(0))) }
}

/// The reply of a peer that grants every vote and accepts every entry. `wall` goes with its vote.
pub fn consent(term: Term, request: &Message, wall: WallTime) -> Option<Content> {
    let (granted, level) = (true, Level::NEWEST);
    let message = match request {
        &Message::PreVote(PreVote { proposed, round, .. }) => {
            Message::PreVoteReply(PreVoteReply { proposed, granted, round })
        }
        Message::RequestVote(_) => Message::RequestVoteReply(RequestVoteReply {
            request_term: term,
            granted,
            wall_clock: wall.0,
            max_feature_level: level,
            candidate_last_position: LogPosition::ZERO,
        }),
        Message::AppendEntries(append) => {
            let last = LogIndex(append.previous.index.0 + append.entries.len() as u64);
            Message::AppendEntriesReply(AppendEntriesReply {
                outcome: AppendOutcome::Matched(last),
            })
        }
        &Message::Heartbeat(Heartbeat { round, .. }) => Message::HeartbeatReply(HeartbeatReply {
            round,
            is_disk_full: false,
            max_feature_level: level,
            wall_clock: 0,
            budget: Default::default(),
        }),
        _ => return None,
    };
    Some(Content::Raft { term, message })
}
