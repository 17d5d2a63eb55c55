//! Golden scripts of the rules for a witness ("A witness" in docs/internals/design.md).

scripts!("witness": following release budget abandoning stuck_snapshot members stalled_change lost_disks);
