//! Golden scripts of lending ("Lent entries" in docs/internals/design.md).

scripts!("lending": from_disk uncommitted hints one_piece_in_flight);
