// The tours of the demonstration. Each stop has a text, the button that goes on, and what that does:
// lines of the prompt, `replay` or `live`. LEADER and FOLLOWER are such nodes at the tour's start.

export const TOURS = {
  "An election": [
    ["Node LEADER leads: it orders all writes, and sends the others a heartbeat. Its process is real, so it can die.", "Kill it", "kill LEADER"],
    ["Another node leads already. That took less time than a screen needs for one frame.", "Replay it slowly", "replay"],
    ["Follow the steps in the diagram; the bottom of the page has the rule for each. The keys ← and → step by hand.", "Start node LEADER again", "live", "restart LEADER"],
    ["Node LEADER has learnt of the newer term, and follows. It does not get its lead back: nobody needs that."],
  ],
  "A leader in the minority": [
    ["Clients will write to all nodes. Then node LEADER, the leader, loses its links to the others, but not its clients.", "Cut it off", "load on", "unplug LEADER"],
    ["For a moment, two nodes claimed to lead. But only the new leader has a majority, so only it can commit.", "Replay that moment", "replay"],
    ["Under “Logs”, node LEADER has entries that nobody else has. They were never acknowledged, so they can be discarded.", "Heal the links", "live", "heal"],
    ["Node LEADER has replaced those entries by the new leader's. Did any client get a wrong answer?", "Verify", "load off", "verify"],
    ["The line below has the verdict. “Linearizable” means that one single copy could have given all those answers."],
  ],
  "A lost disk": [
    ["Clients will write, and node FOLLOWER loses its disk, with every vote and entry that it has promised to keep.", "Lose the disk", "load on", "wipe FOLLOWER"],
    ["The others are a majority, and keep serving. An empty node must not vote, or it could elect a leader that lacks acknowledged writes.", "Start it empty", "restart FOLLOWER"],
    ["The leader has sent node FOLLOWER everything, and only then counted it again. Was a write lost?", "Verify", "load off", "verify"],
    ["The line below has the verdict. “Linearizable” means that one single copy could have given all those answers."],
  ],
};
