//! Golden scripts of the rules for pre-candidates and candidates.

scripts!("candidate": election lost pre_vote);
