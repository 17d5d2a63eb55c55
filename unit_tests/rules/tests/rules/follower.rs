//! Golden scripts of the rules for followers.

unit_tests::scripts!("follower": append conflict voting heartbeats);
