//! The requests that wait for their entries to be applied.

use messages::LogPosition;
use states::RequestId;

use super::{Applier, FinishedRequest};
use crate::machine::StateMachine;

impl<M: StateMachine> Applier<M> {
    /// Lets a request wait for its entry, which was appended at `position`. Its result is known
    /// when an entry is applied at that index.
    pub fn wait_for(&mut self, position: LogPosition, id: RequestId) {
        let before = self.proposals.insert((position.index, position.term), id);
        assert!(before.is_none(), "one proposal at a position");
    }

    /// Forgets the request that waits for the entry at `position`. The entry is still applied.
    pub fn forget_proposal(&mut self, position: LogPosition) {
        self.proposals.remove(&(position.index, position.term));
    }

    /// Marks the entry at `position` as applied. Completes all proposals that waited at its index,
    /// and the local request `own`, whose batch the entry holds.
    pub(super) fn complete_proposals(
        &mut self,
        position: LogPosition,
        mut own: Option<RequestId>,
        is_repeated: bool,
        finished: &mut Vec<FinishedRequest>,
    ) {
        self.applied = position.index;
        while let Some(first) = self.proposals.first_entry() {
            let (index, term) = *first.key();
            if index > position.index {
                break;
            }
            let id = first.remove();
            finished.push(match term == position.term {
                true if is_repeated => FinishedRequest::Repeated { id, position },
                true => {
                    own.take_if(|own| *own == id);
                    FinishedRequest::Applied { id, position, replies: self.replies.take() }
                }
                false => FinishedRequest::Replaced { id },
            });
        }
        if let Some(id) = own {
            finished.push(FinishedRequest::Applied { id, position, replies: self.replies.take() });
        }
        self.replies.clear();
    }
}
