//! The requests of several connections share a batch, and each keeps its reply and its limits.

use std::collections::BTreeSet;

use client::{Client, Reply};

use crate::common::cluster::{Cluster, ask, bulk, ok};

const CLIENTS: usize = 8;

/// Has the node find a request of each of some new clients at once. Returns them with their replies.
fn at_once(cluster: &mut Cluster, request: impl Fn(usize) -> String) -> Vec<(Client, Reply)> {
    let mut clients = [(); CLIENTS].map(|()| cluster.client(1));
    clients.iter_mut().for_each(|client| drop(ask(client, &["dbsize"])));
    cluster.pause(1);
    for (number, client) in clients.iter_mut().enumerate() {
        let words = Vec::from_iter(request(number).split(' ').map(str::to_owned));
        client.send_all(&[words]).expect("sent");
    }
    cluster.resume(1);
    let receive = |mut client: Client| {
        let reply = client.receive().expect("a reply");
        (client, reply)
    };
    clients.map(receive).into()
}

fn entries(answered: Vec<(Client, Reply)>) -> usize {
    let position = |(mut client, _)| format!("{:?}", ask(&mut client, &["raft.position"]));
    BTreeSet::from_iter(answered.into_iter().map(position)).len()
}

#[test]
fn plain_commands_share_an_entry_and_keep_their_limits() {
    let mut cluster = Cluster::start_new(1, &[("RAFT_CLIENT_TIMEOUT", "20s")]);
    cluster.ask(1, &["set", "k", "v"]); // only commands that have proved to be cheap share
    assert!(entries(at_once(&mut cluster, |number| format!("set k{number} {number}"))) < CLIENTS);
    let read = at_once(&mut cluster, |number| format!("get k{number}"));
    for (number, (_, reply)) in read.iter().enumerate() {
        assert_eq!(*reply, bulk(&number.to_string()));
    }
    for alone in ["flushall", "eval return 0"] {
        assert_eq!(entries(at_once(&mut cluster, |_| alone.to_owned())), CLIENTS, "{alone}");
    }

    // Five such replies are more than a batch may have.
    let value = "v".repeat(4 << 20);
    assert_eq!(cluster.ask(1, &["config", "set", "maxmemory", "32mb"]), ok());
    assert_eq!(cluster.ask(1, &["set", "large", &value]), ok());
    for request in ["get large", "getex large persist"] {
        let answered = at_once(&mut cluster, |_| request.to_owned());
        assert!(answered.iter().all(|(_, reply)| *reply == bulk(&value)), "{request}");
    }
}
