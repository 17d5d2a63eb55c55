//! Golden scripts of the rules for pre-candidates and candidates.

unit_tests::scripts!("candidate": election lost pre_vote);
