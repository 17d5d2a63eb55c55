// The tours of the demonstration. A stop is shown only once the cluster is as its text says.
//
// - `holds` says whether it is, and `text` describes it. Both get a scene: the live `view`, the `record`,
//   the newest `election`, the last `answer` of the prompt, the view at the tour's `start`, and the nodes
//   that were `leader` and `follower` then.
// - `needsLeader` ends the tour if that node stops leading while the stop is shown.
// - `about` is the id of the element that the text is about.
// - `button` goes on, and runs `actions`: lines of the prompt, or `replay`, `victory` or `live` for the player.
//
// `undo` has the lines that repair the cluster if a tour ends early. LEADER and FOLLOWER stand for the names.

import { direction } from "links";
import { countDoomed } from "logs";
import { marksOf } from "record";
import { counted, time } from "units";

/** Number of entries from which on the load is seen in the logs. */
const LOADED = 20;

const committed = ({ leaders: [leader] }) => (leader ? marksOf(leader.stand).committed : 0);
const isLoaded = ({ view, start }) => committed(view) >= committed(start) + LOADED;

const isSucceeded = ({ view: { leaders }, election, leader }) =>
  leaders.length === 1 && leaders[0].name !== leader.name && election?.term === leaders[0].stand.term && election.isCommitted;

const isCutOff = ({ view, leader }) =>
  view.nodes.every((other) => other === leader || (direction(leader, other) === "silent" && direction(other, leader) === "silent"));

const follows = ({ role, stand }, { leaders }) => role === "follower" && stand.leader === leaders[0]?.name && !stand.forgetful;

const VERIFY = { button: "Verify", actions: ["load off", "verify"] };
const VERIFIED = {
  text: ({ answer }) => `The checker says “${answer}”. That means that one single copy could have given all those answers.`,
};

const election = {
  undo: ["restart LEADER"],
  stops: [
    {
      text: () => "Node LEADER leads: it orders all writes, and sends the others a heartbeat. Its process is real, so it can die.",
      about: "nodes",
      needsLeader: true,
      button: "Kill it",
      actions: ["kill LEADER"],
    },
    {
      holds: (scene) => !scene.leader.isKnown && isSucceeded(scene),
      text: ({ election }) => `Node ${election.winner} leads now. Its election took ${time(election.took)}.`,
      about: "nodes",
      button: "Replay it slowly",
      actions: ["replay"],
    },
    {
      text: () => "Follow the steps in the diagram; the rule for each is below. The keys ← and → step by hand.",
      about: "elections",
      button: "Start node LEADER again",
      actions: ["live", "restart LEADER"],
    },
    {
      holds: ({ leader, view }) => follows(leader, view),
      text: () => "Node LEADER has learnt of the newer term, and follows. It does not get its lead back: nobody needs that.",
      about: "nodes",
    },
  ],
};

const minority = {
  undo: ["load off", "heal"],
  stops: [
    {
      text: () => "Node LEADER leads. First, clients will write to all nodes.",
      about: "nodes",
      needsLeader: true,
      button: "Start the load",
      actions: ["load on"],
    },
    {
      holds: isLoaded,
      text: () => "The logs grow. Now node LEADER loses its links to the others, but not its clients.",
      about: "logs",
      needsLeader: true,
      button: "Cut it off",
      actions: ["unplug LEADER"],
    },
    {
      holds: (scene) => isSucceeded(scene) && isCutOff(scene),
      text: ({ election }) => `The majority has elected node ${election.winner}, and node LEADER has stepped down.`,
      about: "nodes",
      button: "Go back to the election",
      actions: ["victory"],
    },
    {
      text: ({ record, election }) =>
        record.viewAt(election.at).leaders.length > 1
          ? `At this moment, two nodes claim to lead. But only node ${election.winner} has a majority, so only it can commit.`
          : `At this moment, node ${election.winner} wins. Node LEADER has already noticed that it has no majority.`,
      about: "nodes",
      button: "Look at the logs",
      actions: ["live"],
    },
    {
      text({ leader, view }) {
        const doomed = countDoomed(leader, view.leaders[0]);
        return doomed
          ? `The log of node LEADER has stopped growing. It ends with ${counted(doomed, "entry", "entries")} that the new leader lacks, outlined in red. No client was told that a write in that part had succeeded.`
          : "The log of node LEADER has stopped growing, while the others go on. It has acknowledged no write since the cut.";
      },
      about: "logs",
      button: "Heal the links",
      actions: ["heal"],
    },
    {
      holds: ({ leader, view }) => follows(leader, view) && !countDoomed(leader, view.leaders[0]),
      text: () => "Node LEADER follows, and its log agrees with the new leader's. Did any client get a wrong answer?",
      about: "logs",
      ...VERIFY,
    },
    VERIFIED,
  ],
};

const lostDisk = {
  wipes: true,
  undo: ["load off", "restart FOLLOWER"],
  stops: [
    { text: () => "Node FOLLOWER follows. First, clients will write to all nodes.", about: "nodes", button: "Start the load", actions: ["load on"] },
    {
      holds: isLoaded,
      text: () => "The logs grow. Now node FOLLOWER loses its disk, with every vote and entry that it has promised to keep.",
      about: "logs",
      button: "Lose the disk",
      actions: ["wipe FOLLOWER"],
    },
    {
      holds: ({ follower, view }) => !follower.isKnown && view.leaders[0]?.frame.health?.writes,
      text: () => "The others are a majority, and keep serving. An empty node must not vote, or it could elect a leader that lacks acknowledged writes.",
      about: "nodes",
      button: "Start it empty",
      actions: ["restart FOLLOWER"],
    },
    {
      holds: ({ follower, view }) => follows(follower, view),
      text: () => "The leader has sent node FOLLOWER everything, and only then counted it again. Was a write lost?",
      about: "logs",
      ...VERIFY,
    },
    VERIFIED,
  ],
};

export const TOURS = { "An election": election, "A leader in the minority": minority, "A lost disk": lostDisk };
