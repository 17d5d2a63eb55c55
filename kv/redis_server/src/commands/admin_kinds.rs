//! What a row says of an administrative command. The command itself is in `host/admin`.

/// What a command lets a client do. This decides how fresh the users must be against which
/// `connection::admission` checks it.
#[derive(Clone, Copy, Debug)]
pub enum Power {
    /// Read the node's state, or go on with what was admitted before.
    Inspect,
    /// Have nodes do work that changes no data.
    Maintain,
    /// Change the cluster, through its leader.
    Change,
    /// Copy the data, or report on such copies.
    Export,
    /// Copy the data without a leader.
    StaleExport,
    /// Read the digests that such a copy must have.
    Digests,
    /// Read and replace all data without a leader.
    Takeover,
}

/// Where a command may stand among a client's other requests.
#[derive(Clone, Copy, Debug)]
pub enum Placement {
    Anywhere,
    /// Later requests wait for its reply.
    EndsBatch,
    /// Likewise, and inside `MULTI` it is answered with an error.
    OutsideMulti,
}
