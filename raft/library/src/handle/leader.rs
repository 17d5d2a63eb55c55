//! Tasks that run only while their node leads.

use std::future::pending;

use servers::group::requests::pending::Placement;
use servers::node::mailbox::Mailbox;

use crate::{Application, Handle, ProposeError, Role, Term};

/// A node's leadership of one term.
#[derive(Debug)]
pub struct Leader<A> {
    handle: Handle<A>,
    term: Term,
}

impl<A: Application> Leader<A> {
    /// Returns the term. A leader that was paused or cut off learns late that another one leads, so
    /// send the term to outside systems as a fencing token. A restored or recovered cluster begins a
    /// billion terms above its source, so terms only repeat if one source is used twice.
    pub fn term(&self) -> Term {
        self.term
    }

    /// Like [`Handle::propose`], but the command enters the log in this term or never. So it cannot
    /// overwrite the decisions of a later leader.
    ///
    /// # Errors
    /// Also [`ProposeError::Deposed`], if this node no longer leads the term.
    pub async fn propose(&self, command: A::Command) -> Result<A::Reply, ProposeError> {
        self.handle.propose_at(command, Placement::InTerm(self.term)).await
    }
}

impl<A: Application> Handle<A> {
    /// Runs a task once in each term that this node leads. It begins when the node has applied the
    /// commands of all earlier terms, and is dropped when the leadership ends. Returns when the node
    /// has ended.
    pub async fn while_leading<F>(&self, mut task: impl FnMut(Leader<A>) -> F)
    where
        F: Future<Output = ()>,
    {
        while let Some(mailbox) = self.running.next_node().await {
            let mut leadership = mailbox.published().leadership();
            let present = *leadership.borrow_and_update();
            let leading = async {
                if present.role == Role::Leader {
                    self.confirm(&mailbox, present.term).await;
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

    /// Waits until a majority has confirmed this leader, and its first entry is applied.
    async fn confirm(&self, mailbox: &Mailbox, term: Term) {
        while self.route(Placement::InTerm(term)).barrier().await.is_err() {
            tokio::select! {
                biased;
                () = mailbox.stopping() => pending().await,
                () = self.running.sleep(self.running.config().heartbeat) => {}
            }
        }
    }
}
