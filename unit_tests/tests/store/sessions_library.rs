//! Sessions and snapshots of the library, with a state machine of the test's own.

use library::{At, Chunks, Handle, ProposeError, StateMachine, Unreadable, Untyped, one_chunk};
use messages::LogIndex;

/// Adds up the lengths of all commands; the reply to a command contains the sum and the command.
#[derive(Clone, Default)]
struct Sum(u64);

impl StateMachine for Sum {
    fn apply(&mut self, _at: At, command: &[u8], reply: &mut Vec<u8>) {
        self.0 += command.len() as u64;
        reply.extend_from_slice(format!("{} ", self.0).as_bytes());
        reply.extend_from_slice(command);
    }

    fn query(&self, _query: &[u8], reply: &mut Vec<u8>) {
        reply.extend_from_slice(self.0.to_string().as_bytes());
    }

    fn fresh(&self) -> Sum {
        Sum::default()
    }

    fn snapshot(&mut self) -> Box<dyn Chunks> {
        one_chunk(self.0.to_le_bytes().to_vec())
    }

    fn restore(&mut self, chunk: &[u8]) -> Result<(), Unreadable> {
        self.0 = u64::from_le_bytes(chunk.try_into().map_err(|_| Unreadable("eight bytes"))?);
        Ok(())
    }

    fn digest(&self) -> u64 {
        self.0
    }
}

async fn sum(node: &Handle<Untyped>) -> Vec<u8> {
    node.query("".into(), library::Consistency::Linearizable).await.expect("answered").to_vec()
}

fn on_a_cluster(test: impl AsyncFnOnce(&[Handle<Untyped>])) {
    let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
    runtime.block_on(async {
        let cluster = library::testing::cluster(3, Sum::default()).await.expect("a cluster");
        test(&cluster.nodes).await;
        cluster.shutdown().await;
    });
}

#[test]
fn a_number_is_applied_once_whichever_node_it_is_sent_through() {
    on_a_cluster(async |nodes| {
        let mut session = nodes[0].session().await.expect("a session");
        assert_eq!(&session.propose("abc".into()).await.expect("applied")[..], b"3 abc");
        assert_eq!(&session.propose("de".into()).await.expect("applied")[..], b"5 de");
        assert_eq!(session.last_number(), 2);
        for node in nodes {
            let mut again = node.resume_session(session.id(), 1);
            assert_eq!(&again.propose("de".into()).await.expect("applied")[..], b"5 de");
        }
        assert_eq!(sum(&nodes[2]).await, b"5");
    });
}

/// The table refuses numbers more than 64 above the highest in the log, so commands that never
/// reached the log must not use up numbers.
#[test]
fn numbers_of_refused_commands_are_given_out_again() {
    on_a_cluster(async |nodes| {
        let mut session = nodes[0].session().await.expect("a session");
        session.propose("a".into()).await.expect("applied");
        for _ in 0..70 {
            let refused = session.propose(vec![0; 16 << 20].into()).await;
            assert!(matches!(refused, Err(ProposeError::Refused(_))), "too large");
        }
        assert_eq!(session.last_number(), 1);
        assert_eq!(&session.propose("bc".into()).await.expect("applied")[..], b"3 bc");
    });
}

#[test]
fn outcomes_are_told_and_what_is_not_applied_never_is() {
    on_a_cluster(async |nodes| {
        let mut session = nodes[1].session().await.expect("a session");
        session.propose("abc".into()).await.expect("applied");
        session.propose(vec![b'x'; 5_000].into()).await.expect("applied");
        assert_eq!(session.outcome(1).await, Ok(Some("3 abc".into())));
        assert_eq!(session.outcome(2).await, Err(ProposeError::AnswerNotKept));
        assert_eq!(session.outcome(3).await, Ok(None));
        assert_eq!(session.last_number(), 3, "what is closed is not given out");
        session.propose("d".into()).await.expect("applied");

        let mut late = nodes[0].resume_session(session.id(), 1);
        assert_eq!(late.propose("lost".into()).await, Err(ProposeError::AnswerNotKept));
        let refused = late.propose("late".into()).await;
        assert!(matches!(refused, Err(ProposeError::NotApplied(_))), "{refused:?}");
        assert_eq!(sum(&nodes[0]).await, b"5004");
    });
}

#[test]
fn a_session_that_never_was_answers_so() {
    on_a_cluster(async |nodes| {
        let mut nobodys = nodes[0].resume_session(7, 0);
        let refused = nobodys.propose("abc".into()).await;
        assert_eq!(refused, Err(ProposeError::Unresolved { session: 7, number: 1 }));
        assert_eq!(nobodys.outcome(1).await, Err(ProposeError::Unknown(None)));
        let large = nobodys.propose(vec![0; library::MAX_COMMAND + 1].into()).await;
        assert!(matches!(large, Err(ProposeError::Refused(_))), "{large:?}");
        assert_eq!(sum(&nodes[0]).await, b"0");
    });
}

#[test]
fn a_session_that_is_closed_takes_no_more() {
    on_a_cluster(async |nodes| {
        let mut session = nodes[0].session().await.expect("a session");
        session.propose("abc".into()).await.expect("applied");
        assert_eq!(session.close().await, Ok(()));
        assert_eq!(session.close().await, Ok(()), "it has ended already");
        assert_eq!(session.outcome(1).await, Err(ProposeError::Unknown(None)));
        let refused = session.propose("de".into()).await;
        assert_eq!(refused, Err(ProposeError::SessionEnded));
        assert_eq!(sum(&nodes[0]).await, b"3");
    });
}

/// On any node, the snapshot is in place when the request is answered.
#[test]
fn a_node_takes_a_snapshot_when_it_is_told_to() {
    on_a_cluster(async |nodes| {
        for node in nodes {
            node.propose("abc".into()).await.expect("applied");
            // A follower learns from the leader that the entry is committed, and applies it a
            // moment later.
            while node.status().expect("it runs").applied_index == LogIndex(0) {
                tokio::task::yield_now().await;
            }
            let applied = node.status().expect("it runs").applied_index;
            let snapshot = node.snapshot().await.expect("something is applied");
            assert!(snapshot.position.index >= applied, "{snapshot:?} covers {applied}");
            assert_eq!(node.status().expect("it runs").snapshot, Some(snapshot));
        }
    });
}
