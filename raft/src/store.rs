//! The key-value store: the state machine that the program `raft` replicates.

pub use ::store::{MAX_EXPIRED_PER_ENTRY, MAX_REPLY, MAX_VALUE, Store};

/// Commands and queries, which are lists of arguments.
pub mod arguments {
    pub use ::store::arguments::{Arguments, encode, number_size, put_number};
}

/// Replies, in RESP.
pub mod reply {
    pub use ::store::reply::{
        MAX_DECIMAL_LENGTH, NOT_AN_INTEGER, NULL, SYNTAX_ERROR, array, boolean, bulk, count,
        decimal, double, error, error_bytes, integer, lines, map, null, null_array, ok,
        optional_bulk, pairs, parse_decimal, quotable, set, status, unknown_command,
        unknown_subcommand, wrong_arity,
    };
}
