//! Golden scripts of the rules for snapshots (paper, section 7 and Figure 13).

scripts!("snapshots": sending receiving installing of_old_leader terms pinned failing);
