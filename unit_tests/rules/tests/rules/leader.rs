//! Golden scripts of the leader's rules.

scripts!("leader": replication conflict forgetful limits no_op reads stepping_down levels hand_over members);
