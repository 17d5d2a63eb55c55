// Each step in words: a label, what has happened, and the rule for it. "Paper" is Ongaro and
// Ousterhout, "In Search of an Understandable Consensus Algorithm"; "thesis" is Ongaro's.

import { nodes } from "units";

// A and B stand for the node and for those that the step is about, T for its term.
const STEPS = {
  loses: ["loses its link to B", "A loses its connection to B.", "The connections of a process close when it exits. That is a hint, not proof."],
  suspects: ["suspects B", "A suspects that its leader, B, is gone.", "After such a hint a follower need not wait for the election timeout. That changes when it asks for votes, and not who gets them."],
  "hears-again": ["hears B again", "A hears its leader, B, again.", "A follower stays one as long as it hears its leader (paper, 5.2)."],
  "makes-way": ["lets B go first", "A lets B try first.", "If two stand at once, the votes may split and nobody wins (paper, 5.2)."],
  "becomes pre-candidate": ["hears no leader", "A hears no leader, and becomes a pre-candidate.", "A node first asks whether it could win, so that one that is cut off raises no term (thesis, 9.6)."],
  "sends pre-vote": ["would you vote?", "A asks B for a pre-vote.", "A pre-vote changes nobody's term, and binds nobody (thesis, 9.6)."],
  "sends pre-vote-yes": ["I would", "A would vote for B.", "A node agrees if it hears no leader, and the other's log is at least as up to date as its own (thesis, 9.6)."],
  "sends pre-vote-no": ["I would not", "A would not vote for B.", "Without a majority of pre-votes, no election begins (thesis, 9.6)."],
  "becomes candidate": ["stands in term T", "A becomes a candidate in term T.", "A candidate raises its term by one, and votes for itself (paper, 5.2)."],
  "sends vote": ["vote for me", "A asks B for a vote in term T.", "The request names the candidate's last entry. It leaves when term and vote are on disk (paper, Figure 2)."],
  votes: ["votes for B", "A votes for B in term T.", "A node has one vote in a term, and gives it only for a log that is at least as up to date as its own (paper, 5.2 and 5.4.1)."],
  "sends vote-yes": ["you have my vote", "A tells B of its vote.", "The vote is on disk before it is sent, so that no restart can give it twice (paper, Figure 2)."],
  "sends vote-no": ["no vote", "A denies B its vote.", "A candidate needs the votes of a majority of all voters (paper, 5.2)."],
  "refuses hears-leader": ["refuses B: hears a leader", "A refuses B, since it still hears a leader.", "A node that hears its leader votes for nobody, so that no single node can depose it (thesis, 4.2.3)."],
  "refuses old-term": ["refuses B: old term", "A refuses B, whose term is over.", "A request of an older term is refused (paper, 5.1)."],
  "refuses has-voted": ["refuses B: has voted", "A refuses B, since it has voted for another node.", "A node has one vote in a term, so a term has at most one leader (paper, 5.2)."],
  "refuses log-behind": ["refuses B: log is behind", "A refuses B, whose log is behind its own.", "Only a node with all committed entries can win (paper, 5.4.1)."],
  "refuses forgetful": ["refuses B: has lost its disk", "A refuses B, since it is recovering and may have lost votes and entries.", "A node that has lost its disk must not vote as if nothing had happened (thesis, 3.8)."],
  borrows: ["borrows entries of B", "A gets the entries that it lacks from B.", "With them its log is up to date, as that of a leader must be (paper, 5.4.1)."],
  "no-winner": ["no winner", "A gives up its election.", "After a split vote each candidate waits for a random time, and tries again (paper, 5.2)."],
  "becomes leader": ["leads term T", "A has the votes of a majority, and leads term T.", "Any two majorities share a node, and that has only one vote: so a term has at most one leader (paper, 5.2)."],
  "sends append": ["append", "A sends its first entries of term T to B.", "A new leader appends an empty entry. Committing it commits all entries before it (paper, 5.4.2 and 8)."],
  "becomes follower": ["is a follower", "A becomes a follower in term T.", "A node that learns of a higher term, or of the leader of its own, follows (paper, 5.1 and 5.2)."],
  follows: ["follows B", "A follows B in term T.", "A node accepts a leader whose term is at least its own (paper, 5.2)."],
  "sends append-yes": ["on my disk", "A tells B that the entries are on its disk.", "A follower accepts entries only if the one before them is also in its log (paper, 5.3)."],
  "sends append-no": ["log mismatch", "A tells B that the entries do not match its log.", "The leader goes back until it finds where both logs agree (paper, 5.3)."],
  truncates: ["drops entries", "A drops the entries that the leader's log contradicts.", "They were never committed, so they were never acknowledged to a client (paper, 5.3)."],
  commits: ["commits", "A knows that an entry of term T is committed.", "An entry of the leader's term is committed when a majority has it on disk. From then on, clients are answered (paper, 5.3)."],
  "lost-majority": ["hears no majority", "A hears no majority, and steps down.", "A leader in the minority can commit nothing, and lets its clients look elsewhere (thesis, 6.2)."],
  "hands-over": ["transfers to B", "A transfers leadership to B.", "A leader first brings its successor's log up to date (thesis, 3.10)."],
  "sends timeout-now": ["stand now", "A asks B to start an election at once.", "The successor begins an election without waiting for its timeout (thesis, 3.10)."],
  distrusts: ["does not count B", "A learns that B may have lost entries.", "What a node has promised counts only as long as its disk remembers it (thesis, 3.8)."],
  trusts: ["counts B again", "A counts B again, which has all entries.", "Now that node holds all that it may have promised before."],
  "offers-snapshot": ["snapshot for B", "A no longer has the entries that B needs.", "Such a follower gets a snapshot (paper, 7)."],
  installs: ["installs a snapshot", "A replaces its log by the leader's snapshot.", "A snapshot stands for all entries up to its last one (paper, 7)."],
};

export function words({ node, what, detail, all, term, stand }) {
  const key = `${what} ${detail}`.trim();
  const [label, sentence, rule] = Object.hasOwn(STEPS, key) ? STEPS[key] : [key, `A: ${key}.`, ""];
  const others = [...new Set(all.flatMap(({ about }) => about ?? []))];
  const filled = (text, B) =>
    text.replace(/\b[ABT]\b/g, (letter) => ({ A: `Node ${node}`, B, T: term ?? stand?.term })[letter]);
  return { label: filled(label, others.join(", ")), sentence: filled(sentence, nodes(others)), rule };
}
