//! Golden scripts of the rules for followers.

scripts!("follower": append conflict voting heartbeats);
