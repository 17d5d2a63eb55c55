//! Keeps a `FAILOVER` on the master from promoting this process. The master picks the first replica
//! that has acknowledged its whole stream, and then tries forever to become its replica.

use client::{Client, Reply};
use console::exit::Failure;
use console::text::plain;

use crate::source_server::{Info, Server};

/// Returns whether to acknowledge one byte less than is committed, so that a failover picks a real
/// replica. `WAIT` still completes, since it adds to the stream. Not during a shutdown, which would
/// wait for that byte.
pub fn must_withhold_ack(master: &Info) -> bool {
    let is_real = |(name, line): (&str, &str)| {
        name.starts_with("slave") && line.contains(",port=") && !line.contains(",port=0,")
    };
    master.fields().any(is_real) && master.text("shutdown_in_milliseconds").is_none()
}

/// Aborts a failover that has picked a replica without a port, such as this process. Returns the
/// warning to print.
pub fn abort_if_chosen(
    server: &Server,
    client: &mut Client,
    master: &Info,
) -> Result<Option<String>, Failure> {
    if master.text("master_failover_state") != Some("failover-in-progress")
        || master.number("master_port") != Some(0)
    {
        return Ok(None);
    }
    let outcome = match server.call(client, &["FAILOVER", "ABORT"])? {
        Reply::Error(error) => {
            format!("It accepts no writes until you send it FAILOVER ABORT ({})", plain(&error))
        }
        _ => "The failover was aborted; specify a real replica with FAILOVER TO".to_owned(),
    };
    Ok(Some(format!(
        "warning: a FAILOVER at {server} chose raft follow, which cannot be a master. {outcome}"
    )))
}
