//! Tasks that run only while their node is the leader.

use std::future::pending;

use servers::group::requests::pending::Placement;
use servers::node::mailbox::Mailbox;

use crate::consensus::Term;
use crate::{Application, Handle, ProposeError, Role};

/// A handle to this node's leadership in one specific term. It is passed to the task of
/// [`Handle::while_leading`], and can propose commands only in that term.
#[derive(Debug)]
pub struct Leader<A> {
    handle: Handle<A>,
    term: Term,
}

impl<A: Application> Leader<A> {
    /// Returns the term of this leadership.
    ///
    /// A leader that was paused or partitioned may not know yet that it has been replaced, so pass
    /// the term to external systems as a fencing token. A restored or recovered cluster derives its
    /// first term from the time, so with correct clocks, terms also rise from one restore to the
    /// next.
    pub fn term(&self) -> Term {
        self.term
    }

    /// Like [`Handle::propose`], but the command is appended to the log in this leader's term or
    /// not at all, so it cannot overwrite the decisions of a later leader.
    ///
    /// # Errors
    /// Returns the errors of [`Handle::propose`], and [`ProposeError::Deposed`] if this node is no
    /// longer the leader of this term.
    pub async fn propose(&self, command: A::Command) -> Result<A::Reply, ProposeError> {
        self.handle.propose_at(command, Placement::InTerm(self.term)).await
    }
}

impl<A: Application> Handle<A> {
    /// Runs `task` once in each term in which this node is the leader. The task starts after the
    /// node has applied the commands of all earlier terms, and its future is dropped when the node
    /// loses leadership. This method returns only when the node has stopped.
    pub async fn while_leading<F>(&self, mut task: impl FnMut(Leader<A>) -> F)
    where
        F: Future<Output = ()>,
    {
        while let Some(mailbox) = self.running.next_node().await {
            let mut leadership = mailbox.published().leadership();
            let present = *leadership.borrow_and_update();
            let leading = async {
                if present.role == Role::Leader {
                    self.confirm_leadership(&mailbox, present.term).await;
                    task(Leader { handle: self.clone(), term: present.term }).await;
                }
                pending().await
            };
            tokio::select! {
                biased;
                () = mailbox.stopping() => {}
                _ = leadership.changed() => {}
                () = leading => {}
            }
        }
    }

    /// Waits until a majority has confirmed this node's leadership in `term`, and the term's first
    /// entry is applied.
    async fn confirm_leadership(&self, mailbox: &Mailbox, term: Term) {
        while self.route(Placement::InTerm(term)).barrier().await.is_err() {
            tokio::select! {
                biased;
                () = mailbox.stopping() => pending().await,
                () = self.running.sleep(self.running.config().heartbeat) => {}
            }
        }
    }
}
