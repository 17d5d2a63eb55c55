//! What a driver does for a takeover, a restore or a recovery: it answers `RAFT.TAKEOVER`, and
//! creates the directory of the successor.

use std::io;
use std::time::Duration;

use admin::protocol::archives::ArchiveStatus;
use admin::protocol::takeover::transfer::{Transfer, Uploads};
use admin::protocol::takeover::{COMMAND, EmptyState, arguments};
use admin::server::takeover::{Answer, Answering, Asked, Call};
use console::exit::Failure;
use messages::ClusterId;
use servers::lifecycle::takeover::RequestTarget;
use servers::os::{clock, log};
use servers::storage::{self, Disk, Identity};
use succession::Request;

use super::{Driver, Service};
use crate::{takeover, uploads};

/// Maximum time for which a node waits until another has stored a mandate.
const YIELD_TIMEOUT: Duration = Duration::from_secs(10);

impl<S: Service> Driver<S> {
    /// Executes a call, and answers as soon as its effect is durable.
    pub(super) async fn answer(&mut self, (call, to): Asked) -> Result<(), Failure> {
        let own = self.report();
        let request_target = match (&own, &self.node, &self.bootstrap_port) {
            (Some(own), Some(node), _) => {
                RequestTarget::Running(own, node.mailbox().published().status().last)
            }
            (_, _, Some(port)) => RequestTarget::Empty(port.offer().ticket),
            _ => return Ok(()),
        };
        let stored = uploads::verified(&self.settings.config.data);
        let actions = match call {
            Call::Look => Ok(Vec::new()),
            Call::Step(request) => self.lifecycle.request(*request, request_target, stored),
            Call::Transfer(transfer) => {
                self.transfer(transfer, to);
                return Ok(());
            }
        };
        let mut actions = match actions {
            Ok(actions) => actions.into_iter(),
            Err(why) => {
                drop(to.send(Err(why.to_owned())));
                return Ok(());
            }
        };
        if let Some(mark) = actions.next() {
            self.create_directory()?;
            self.perform(mark).await?;
        }
        drop(to.send(Ok(self.state(request_target))));
        for action in actions {
            self.perform(action).await?;
        }
        Ok(())
    }

    /// A node from `raft init` that has lost its disk may have no directory at all.
    fn create_directory(&self) -> Result<(), Failure> {
        Ok(storage::create_directory(&self.settings.config.data)?)
    }

    fn state(&self, request_target: RequestTarget) -> Answer {
        let (config, settings) = (&self.settings.config, self.lifecycle.settings());
        let uploads = self.service.check_upload().map(|_| Uploads {
            states: uploads::verified(&config.data),
            max_request: config.max_request,
            capacity: self.settings.capacity,
        });
        let RequestTarget::Empty(ticket) = request_target else {
            let mut settings = Box::new(settings.clone());
            settings.others.retain(|host| !self.lifecycle.was_removed(&host.name));
            return Answer::Running(settings, uploads);
        };
        let state = EmptyState {
            name: settings.name.clone(),
            ticket: ticket.0,
            kind: settings.kind.name().to_owned(),
            peer: config.me().map(|own| own.peer.clone()).unwrap_or_default(),
            listed: config.members.iter().map(|it| (it.name.clone(), it.client.clone())).collect(),
            takeover_state: settings.takeover_state.clone().into(),
            uploads,
            clock_us: clock::wall().0,
            free_bytes: self.disk.as_ref().and_then(Disk::volume).map(|volume| volume.available),
        };
        Answer::Bytes(serde_json::to_vec(&state).expect("plain values only"))
    }

    fn transfer(&self, transfer: Transfer, to: Answering) {
        let reply = |to: Answering, result: io::Result<Vec<u8>>| {
            drop(to.send(result.map(Answer::Bytes).map_err(|error| error.to_string())));
        };
        let Some(check) = self.service.check_upload() else {
            return reply(to, Err(io::Error::other("an embedded node transfers no files")));
        };
        let (data, takeover_state) =
            (self.settings.config.data.clone(), &self.lifecycle.settings().takeover_state);
        let result = match transfer {
            Transfer::Upload { state, offset, bytes } => {
                uploads::write(&data, state, offset, &bytes).map(|()| Vec::new())
            }
            Transfer::Verify { state } => {
                let verify = move || uploads::verify(&data, state, check).map(|()| Vec::new());
                return drop(self.settings.security.pool.run(move || reply(to, verify())));
            }
            Transfer::Discard => uploads::discard(&data, takeover_state).map(|()| Vec::new()),
            Transfer::Files => serde_json::to_vec(&uploads::node_files(&data)).map_err(Into::into),
            Transfer::Read { name, offset } => uploads::read(&data, &name, offset),
            // The server of a running node answers this itself, so this node is empty.
            Transfer::Users => Ok(Vec::new()),
        };
        reply(to, result);
    }

    /// Deletes the uploads that have been used, or that an interrupted command has left behind.
    pub(super) fn discard_uploads(&self) {
        let data = &self.settings.config.data;
        if let Err(error) = uploads::discard(data, &self.lifecycle.settings().takeover_state) {
            log::warn!("cannot delete an uploaded backup in {}: {error}", data.display());
        }
    }

    /// Creates a successor. The node's files move only after all of its state was read.
    pub(super) fn found(&mut self, old: ClusterId, identity: &Identity) -> Result<(), Failure> {
        self.disk = None;
        let data = self.settings.config.data.clone();
        let plan = self
            .lifecycle
            .settings()
            .takeover_state
            .plan
            .clone()
            .filter(|it| it.to == identity.cluster);
        let source = match plan.as_ref().and_then(|plan| plan.upload.as_ref()) {
            Some(upload) => Ok(uploads::path(&data, upload.state)),
            None => takeover::source(&data, old),
        };
        let archive = plan.as_ref().and_then(|plan| plan.upload.as_ref()?.archive.clone());
        let read = source.and_then(|it| self.service.inherit(&self.settings, &it, plan));
        let restore = read.map_err(|failure| takeover::with_advice(&failure, &data))?;
        self.bootstrap_port = None;
        let cluster = identity.cluster.0;
        match takeover::quarantine_any(&data)? {
            Some(quarantine) => log::warn!(
                "this node is taking over as cluster {cluster:016x}. Its old files are quarantined \
                 in {}; delete them when you no longer need them",
                quarantine.display()
            ),
            None => log::info!("this node is a first member of cluster {cluster:016x}"),
        }
        if let Some(place) = archive.filter(|_| ArchiveStatus::stored_in(&data).is_none())
            && let Err(error) = ArchiveStatus::expect_in(&data, &place)
        {
            log::warn!("this node will not warn if its archiver is not running: {error}");
        }
        Ok(restore(&mut self.take_disk()?, identity)?)
    }

    /// Sends a request to a node of another cluster. The next round shows whether it has arrived.
    pub(super) fn tell(&self, address: String, request: Request) {
        let mut words = arguments::write(request);
        words.insert(0, COMMAND.to_owned());
        let (dialer, pool) = (self.settings.security.dialer.clone(), &self.settings.security.pool);
        drop(pool.run(move || drop(dialer.call(&address, YIELD_TIMEOUT, &words))));
    }
}
