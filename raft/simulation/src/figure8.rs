//! Plays the paper's Figure 8: cuts and heals links at the right moments, so that an entry of an
//! older term comes to lie on a majority of disks and is still replaced. Random faults get there
//! too seldom. Must never do more than cut and heal links: the rest is up to the nodes.

use messages::{LogIndex, LogPosition, NodeId};
use states::Role;

use crate::checks::Violation;
use crate::coverage::Mark;
use crate::network::LinkId;
use crate::workload::Workload;
use crate::world::World;

/// Padding of each command meanwhile. A leader that has yet to find out where logs match sends
/// fewer bytes than this, so that it sends its old entries before its own first one.
const PADDING: usize = 6_000;
/// Maximum number of election timeouts that each act takes.
const TIMEOUT: u64 = 20;

impl<W: Workload> World<W> {
    /// For a cluster of three or four, in which one node that is ahead can keep two others from
    /// winning. The letters in the comments are the figure's.
    pub(crate) fn play_figure_8(&mut self) -> Result<(), Violation> {
        self.await_leader()?;
        self.clients.padding = PADDING;
        let played = self.play();
        self.clients.padding = 0;
        self.asked = (0..self.nodes.len()).collect();
        self.repair_links();
        played
    }

    fn play(&mut self) -> Result<(), Violation> {
        // (a) S1 leads, and its entries reach no other node.
        let Some(first) = self.nodes.iter().position(|node| node.is_leader()) else {
            return Ok(());
        };
        self.asked = vec![first];
        let alone = self.cut_all(|&(from, to)| from == first || to == first);
        if !self.until(|world| world.old_tail(first).is_some())? {
            return Ok(());
        }
        self.asked.clear();
        // (b) Another node wins the next term by the votes of the rest, and nothing that it sends
        // from then on arrives: the first entry of its term is on its own disk only.
        if !self.until(|world| world.stands(first).is_some())? {
            return Ok(());
        }
        let Some(second) = self.stands(first) else { return Ok(()) };
        let unheard = self.cut_all(|&(from, _)| from == second);
        if !self.until(|world| world.leads_alone(second))? {
            return Ok(());
        }
        let deaf = self.cut_all(|&(_, to)| to == second);
        // (c) S1 is reachable again, wins, and replicates its old entry to a majority.
        self.network.heal(alone);
        let Some(old) = self.old_tail(first) else { return Ok(()) };
        if !self.until(|world| {
            2 * world.checks.durable_on_mask(old).count_ones() as usize > world.nodes.len()
        })? {
            return Ok(());
        }
        // (d) S1 is cut off before it commits anything, and the other node wins by its later term.
        self.cut_all(|&(from, to)| from == first || to == first);
        self.network.heal(unheard);
        self.network.heal(deaf);
        let before = self.report.coverage.of(Mark::Figure8);
        self.until(|world| world.report.coverage.of(Mark::Figure8) > before)?;
        Ok(())
    }

    fn cut_all(&mut self, cut: impl FnMut(&LinkId) -> bool) -> u64 {
        let links = self.network.all().filter(cut).collect();
        self.trace(|| format!("figure 8: cut are {links:?}"));
        self.network.cut(links)
    }

    /// Runs until the condition holds. Returns false if it does not within the timeout.
    fn until(&mut self, so: impl Fn(&mut World<W>) -> bool) -> Result<bool, Violation> {
        let end = self.now + TIMEOUT * self.conditions.election;
        while self.now < end {
            if so(self) {
                return Ok(true);
            }
            self.process_next_event()?;
        }
        Ok(false)
    }

    /// The node's first uncommitted entry, if it is larger than `PADDING` and on no other disk.
    fn old_tail(&mut self, node: usize) -> Option<LogPosition> {
        let log = self.nodes[node].replica()?.log();
        let entry =
            self.checks.entry_from_log_or_record(log, LogIndex(self.checks.committed() + 1))?;
        let (position, size) = (entry.position, entry.size());
        let alone = self.checks.durable_on_mask(position) == 1 << node;
        (alone && size > PADDING).then_some(position)
    }

    /// A candidate other than this node, whose vote for itself is durable.
    fn stands(&mut self, but: usize) -> Option<usize> {
        (0..self.nodes.len()).find(|place| {
            let node = &self.nodes[*place];
            let own = |term| node.durable_state().voted_in(term) == Some(node.id);
            *place != but
                && node.role() == Role::Candidate
                && node.replica().is_some_and(|replica| own(replica.term()))
        })
    }

    fn leads_alone(&mut self, node: usize) -> bool {
        let Some(last) = self.nodes[node].replica().map(|replica| replica.log().last()) else {
            return false;
        };
        let leader: Option<NodeId> = self.checks.leader_of(last.term);
        leader == Some(self.nodes[node].id) && self.checks.durable_on_mask(last) == 1 << node
    }
}
