//! Golden scripts of the leader's rules.

unit_tests::scripts!("leader": replication conflict forgetful limits no_op reads stepping_down levels hand_over members);
