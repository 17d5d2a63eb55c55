//! The faults of profiles, and the events that they may follow.

use crate::counters::named;

named! {
    /// A fault that a profile injects at one node.
    Fault {
        /// The process is killed, and starts again at once.
        Restart = "immediate restart",
        /// The host loses power for a while.
        Crash = "outage",
        /// All hosts lose power.
        Blackout = "blackout",
        /// The process shuts down in order.
        Shutdown = "shutdown",
        /// The node is cut off.
        Isolate = "isolation",
        /// The network splits in two, between the twins if there are any.
        Split = "split",
        /// The data directory is lost.
        Empty = "lost directory",
        /// An empty host takes the name of a node that keeps running.
        Replace = "replacement of a running node",
        /// The directory with which the node was created is deployed again.
        Redeploy = "initial directory deployed again",
        /// The directory is copied, or its copy is put back.
        RollBack = "copied directory",
        /// The node ends, and its files are damaged before it starts.
        Corrupt = "start on damaged files",
        /// A bit flips in the files of the running node.
        Rot = "rotten file",
        /// A bit flips in its memory.
        Flip = "corrupt memory",
        /// The node restarts with a wrong wall clock, or with a corrected one.
        WrongClock = "start with another clock",
        /// The wall clock of a node in a fixed minority is set wrong, or is corrected.
        MinorityClock = "jump of a minority's clock",
        /// A sector becomes unreadable, and the node may be killed.
        BadSector = "unreadable sector",
        /// All hosts lose power, which leaves garbage after the ends of their logs.
        TornWrites = "torn writes",
        /// The node applies nothing for a while.
        Throttle = "throttling",
        /// A leadership transfer is requested.
        Transfer = "leadership transfer",
        /// A membership change is requested.
        Change = "membership change",
        /// A planned takeover is requested.
        Takeover = "takeover",
        /// The level is raised. Nodes of an older program first restart together with this one.
        Raise = "upgrade",
        /// The leader is asked to remove the node, which may be down meanwhile.
        Remove = "removal",
        /// A host that is no member is emptied.
        Rejoin = "removed host emptied",
        /// Nodes of another cluster start or stop on listed hosts.
        Foreign = "another cluster",
        /// The disk fails within a few operations.
        FailDisk = "failing disk",
        /// The syncs of the intact followers take seconds for a while.
        SlowDisks = "slow disks",
        /// The disk finishes no operation for a while.
        HangDisk = "hanging disk",
        /// The node restarts with another member list.
        EditList = "edited member list",
        /// The node's links lose large frames from now on.
        SmallMtu = "small MTU",
        /// The process is paused for a while.
        Pause = "pause",
        /// The process of a replaced host starts again.
        RestartTwin = "restart of a replaced host",
        /// The first node is cut off until the end.
        LongIsolation = "isolation until the end",
    }
}

named! {
    /// An event that a fault may follow within moments.
    Trigger {
        /// A node has won an election.
        Elected = "after an election",
        /// A leader has found that a follower needs a snapshot.
        Lagging = "after a snapshot was needed",
        /// A node has begun to restore a snapshot.
        Restoring = "during a restore",
        /// A node has installed a snapshot.
        Installed = "after a snapshot was installed",
        /// A node has forwarded a request.
        Forwarded = "after a request was forwarded",
        /// A leader has learnt that a follower is recovering.
        Distrusted = "after a recovery began",
        /// A node counts again.
        Readmitted = "after a readmission",
        /// A leader has begun to change the voters.
        Changing = "during a membership change",
        /// A leader has appended a higher level.
        Raising = "during an upgrade",
        /// A node has written a fence.
        Fencing = "after a fence was written",
        /// A node has quarantined its files.
        Quarantined = "after a quarantine",
        /// A node has written the roles of the members.
        Roles = "after roles were written",
        /// A node lends entries from its disk.
        Lending = "while entries are lent",
    }
}
