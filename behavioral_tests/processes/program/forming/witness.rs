//! Two data nodes, `a` and `b`, and the witness `c`, as `docs/witness.md` promises.

mod features;

use client::{Client, Reply};

use super::{Site, logs};
use crate::common::application::{also_embedded, data_address, failure_code, is_embedded};
use crate::common::cluster::{await_some, ok};
use crate::common::{Process, TIMEOUT, peak_of};
use crate::program::output::failed;

type Variables<'a> = &'a [(&'a str, &'a str)];

const WITNESS: [(&str, &str); 1] = [("RAFT_WITNESS", "true")];
const SMALL: [(&str, &str); 2] = [WITNESS[0], ("RAFT_WITNESS_LOG", "1MiB")];
const IMPATIENT: [(&str, &str); 3] = [SMALL[0], SMALL[1], ("RAFT_WITNESS_ABANDON_AFTER", "1s")];

/// Size of a value, in bytes. Twenty-one use up a [`SMALL`] budget.
const VALUE: usize = 50_000;

impl Site {
    fn with_witness(&self, witness: Variables) -> [Process; 3] {
        let nodes = [self.start(0, &[]), self.start(1, &[]), self.start(2, witness)];
        self.await_status(0, "survives 1 more failure");
        nodes
    }

    fn await_status(&self, node: usize, words: &str) -> String {
        self.awaits(node, &["status", "--at", &self.address(node)], |status| status.contains(words))
    }

    fn call(&self, node: usize, words: &[&str]) -> Option<Reply> {
        let mut client = Client::connect(&data_address(&self.address(node)), TIMEOUT).ok()?;
        if !is_embedded() {
            client.call(&["AUTH", "hush"]).ok()?;
        }
        client.call(words).ok()
    }

    fn set(&self, node: usize, key: &str, value: &str) {
        await_some("a write", || self.call(node, &["SET", key, value]).filter(|it| *it == ok()));
    }

    fn fill(&self, node: usize, values: usize) {
        (0..values).for_each(|_| self.set(node, "filler", &"x".repeat(VALUE)));
    }

    fn await_value(&self, node: usize, key: &str, value: &str) {
        let read = await_some("a read", || match self.call(node, &["GET", key])? {
            Reply::Error(_) => None,
            read => Some(read),
        });
        assert_eq!(read, Reply::Bulk(value.into()));
    }

    /// Writes until the budget is used up. Returns the refusal.
    fn use_up_budget(&self, node: usize) -> String {
        await_some("a refusal", || {
            match self.call(node, &["SET", "filler", &"x".repeat(VALUE)])? {
                Reply::Error(text) if text.contains("budget") => Some(text),
                _ => None,
            }
        })
    }
}

also_embedded!(each_node_can_fail_with_the_newest_write_on_the_witness, a_role_is_fixed);

#[test]
fn each_node_can_fail_with_the_newest_write_on_the_witness() {
    let site = Site::new();
    let [a, b, c] = site.with_witness(&WITNESS);
    drop(b);
    site.fill(0, 120); // more than the witness keeps in memory
    site.set(0, "kept", "by a and c");
    drop(a);
    let _b = site.start(1, &[]);
    site.await_value(1, "kept", "by a and c");

    let _a = site.start(0, &[]);
    site.await_status(0, "survives 1 more failure");
    drop(c);
    site.set(0, "kept", "by a and b");
    site.empty(2);
    let mut c = site.start(2, &WITNESS);
    logs(&mut c, "has everything, and votes");
    site.await_status(0, "survives 1 more failure");
    let refusal = await_some("the witness", || match site.call(2, &["GET", "kept"])? {
        Reply::Error(text) => text.contains("is a witness").then_some(text),
        value => panic!("it serves {value:?}"),
    });
    assert!(refusal.contains(&site.address(0)), "{refusal}");
}

#[test]
#[ignore = "slow"]
fn the_witness_lends_the_largest_entries_within_its_memory() {
    let site = Site::new();
    let [a, b, c] = site.with_witness(&WITNESS);
    drop(b);
    (0..6).for_each(|_| site.set(0, "filler", &"x".repeat(16_000_000)));
    site.set(0, "kept", "by a and c");
    drop(a);
    let _b = site.start(1, &[]);
    site.await_value(1, "kept", "by a and c");

    let peak = peak_of(c.pid()).expect("it runs") >> 20;
    assert!(peak < 128, "{peak} MiB");
}

#[test]
#[ignore = "slow"]
fn tools_and_clients_know_the_witness() {
    let site = Site::new();
    let _nodes = site.with_witness(&SMALL);
    site.set(0, "kept", "yes");
    let status = site.await_status(2, "witness");
    assert!(!status.contains("(node c retains"), "{status}");
    let verified = site.awaits(0, &["verify"], |_| true);
    assert!(verified.contains("node c: a witness") && verified.contains("hold the same data"));
    site.awaits(0, &["backup", "--at", &site.address(2), "backup"], |it| it.contains("1 key"));

    let mut client = Client::connect(&site.address(0), TIMEOUT).expect("a node");
    for words in [
        &["AUTH", "hush"][..],
        &["ACL", "SETUSER", "app", "on", ">word", "+@all"],
        &["SET", "kept", "again"],
    ] {
        assert_eq!(client.call(words).expect("a reply"), ok());
    }
    assert_eq!(client.call(&["WAIT", "1", "0"]).expect("a reply"), Reply::Integer(1));
    assert_eq!(client.call(&["WAIT", "2", "500"]).expect("a reply"), Reply::Integer(1));

    let address = config::Address::read(&site.address(2)).expect("an address");
    let sentinel = address.with_port(address.port() + config::create::SENTINEL_PORT_OFFSET);
    let mut sentinel = Client::connect(&sentinel.to_string(), TIMEOUT).expect("a sentinel");
    assert_eq!(sentinel.call(&["AUTH", "app", "word"]).expect("a reply"), ok());
    let replicas = sentinel.call(&["SENTINEL", "REPLICAS", "mymaster"]).expect("a reply");
    assert!(matches!(&replicas, Reply::Array(all) if all.len() == 1), "{replicas:?}");
    assert!(!format!("{replicas:?}").contains(&format!("{:?}", site.address(2).as_bytes())));
}

#[derive(Clone, Copy, PartialEq)]
enum Remedy {
    Returns,
    ReturnsEmpty,
    IsReplaced,
}

/// Lets `b` be down beyond the budget. Afterwards the cluster must survive the loss of `a` again.
fn outlast_the_budget(witness: Variables, remedy: Remedy) {
    let site = Site::new();
    let [mut a, b, _c] = site.with_witness(witness);
    drop(b);
    site.awaits(0, &["status", "--at", &site.address(0)], |status| {
        site.set(0, "trickle", "x");
        status.contains("at the current rate")
    });
    let warning = if witness == SMALL {
        let refusal = site.use_up_budget(0);
        assert!(refusal.starts_with("TRYAGAIN") && refusal.contains("node b lacks"), "{refusal}");
        site.await_value(0, "filler", &"x".repeat(VALUE));
        "the witness is full: writes are refused"
    } else {
        site.fill(0, 60);
        "have had one copy less"
    };
    site.await_status(0, warning);

    if remedy == Remedy::ReturnsEmpty {
        site.empty(1);
    }
    let (other, _other) = if remedy == Remedy::IsReplaced {
        drop(a);
        a = site.start(0, &[]);
        site.await_status(0, warning);
        failed(&site.run(0, &["member", "remove", "b", "--yes"]), 1, "at least two data nodes");
        let members = site.members(4);
        let d = site.start(3, &[("RAFT_CLUSTER_MEMBERS", &members)]);
        site.awaits(0, &["member", "list"], |list| list.contains(&site.address(3)));
        site.awaits(0, &["member", "replace", "b", &site.address(3), "--yes"], |_| true);
        (3, d)
    } else {
        (1, site.start(1, &[]))
    };
    site.set(0, "kept", "yes");
    site.awaits(0, &["status"], |it| {
        it.contains("survives 1 more") && !it.contains("one copy less")
    });
    drop(a);
    site.await_value(other, "kept", "yes");
}

macro_rules! outlasting {
    ($($test:ident: $witness:ident, $remedy:ident;)*) => {$(
        #[test]
        #[ignore = "slow"]
        fn $test() {
            outlast_the_budget(&$witness, Remedy::$remedy);
        }
    )*};
}

outlasting! {
    writes_wait_until_the_data_node_returns: SMALL, Returns;
    writes_wait_until_the_data_node_returns_empty: SMALL, ReturnsEmpty;
    writes_wait_until_the_data_node_is_replaced: SMALL, IsReplaced;
    an_abandoned_data_node_returns: IMPATIENT, Returns;
    an_abandoned_data_node_returns_empty: IMPATIENT, ReturnsEmpty;
    an_abandoned_data_node_is_replaced: IMPATIENT, IsReplaced;
}

#[test]
#[ignore = "slow"]
fn a_cluster_gets_a_witness_and_gives_it_up() {
    let mut site = Site::new();
    let compacting = [("RAFT_STORAGE_SNAPSHOT", "64KiB")];
    let [_a, _b, c] = [0, 1, 2].map(|node| site.start(node, &compacting));
    site.fill(0, 120); // so the witness begins with a snapshot
    site.listed = 4;
    let _d = site.start(3, &WITNESS);
    site.await_voters(4);
    site.awaits(0, &["member", "remove", "c", "--yes"], |_| true);
    drop(c);
    site.await_voters(3);

    site.listed = 5;
    logs(&mut site.start(4, &WITNESS), "a cluster can have only one witness");
    let _e = site.start(4, &[]);
    site.await_voters(4);
    site.awaits(0, &["member", "remove", "d", "--yes"], |_| true);
    site.await_value(4, "filler", &"x".repeat(VALUE));
}

#[test]
#[ignore = "slow"]
fn a_role_is_fixed() {
    let site = Site::new();
    let [_a, b, c] = site.with_witness(&WITNESS);
    let changes: [(usize, Process, Variables, Variables, &str); 2] = [
        (2, c, &WITNESS, &[], "node c is a witness"),
        (1, b, &[], &WITNESS, "node b is a data node"),
    ];
    let _returned = changes.map(|(node, process, right, wrong, cause)| {
        drop(process);
        let mut edited = site.start(node, wrong);
        logs(&mut edited, cause);
        assert_eq!(edited.exit_code(), Some(failure_code(65)));
        site.empty(node);
        logs(&mut site.start(node, wrong), cause);
        let mut returned = site.start(node, right);
        logs(&mut returned, "has everything, and votes");
        site.await_status(0, "survives 1 more failure");
        returned
    });
}

#[test]
fn no_cluster_forms_with_too_many_witnesses() {
    let site = Site::new();
    let mut nodes = [site.start(0, &[]), site.start(1, &WITNESS), site.start(2, &WITNESS)];
    logs(&mut nodes[0], "a cluster can have only one witness");

    let site = Site { listed: 2, ..Site::new() };
    let mut nodes = [site.start(0, &[]), site.start(1, &WITNESS)];
    logs(&mut nodes[0], "a witness needs at least two data nodes");
}

#[test]
#[ignore = "slow"]
fn recovery_takes_the_state_of_a_data_node_and_the_later_entries_of_the_witness() {
    let site = Site::new();
    let [a, b, c] = site.with_witness(&SMALL);
    site.fill(0, 30); // the witness drops these
    site.await_value(1, "filler", &"x".repeat(VALUE));
    drop(b);
    site.set(0, "kept", "yes");
    drop((a, c));
    failed(&site.run(0, &["recover", "--from", "c", "--save", "none"]), 65, "holds no data");
    let told =
        site.awaits(0, &["recover", "--from", "b", "--from", "c", "--save", "saved"], |_| true);
    assert!(told.contains("2 keys"), "{told}");

    (0..3).for_each(|node| drop(site.awaits(node, &["restore", "saved"], |_| true)));
    let [a, _b, _c] = site.with_witness(&SMALL);
    drop(a);
    site.await_value(1, "kept", "yes");
}

#[test]
#[ignore = "slow"]
fn recovery_refuses_an_entry_that_is_older_than_the_state_of_the_data_node() {
    let site = Site::new();
    let forgetful = [("RAFT_STORAGE_SEGMENT", "1MiB"), ("RAFT_STORAGE_RETENTION", "0")];
    let [a, b] = [0, 1].map(|node| site.start(node, &forgetful));
    let c = site.start(2, &WITNESS);
    site.await_status(0, "survives 1 more failure");
    for _ in 0..3 {
        site.fill(0, 30);
        site.set(1, "kept", "yes");
        site.await_value(1, "kept", "yes");
        site.awaits(1, &["snapshot", "--at", &site.address(1)], |_| true);
    }
    drop(b);
    site.set(0, "kept", "no");
    drop((a, c));
    let words = ["recover", "--from", "b", "--from", "c", "--until", "20", "--save", "saved"];
    failed(&site.run(0, &words), 65, "no directory has the entry");
}

#[test]
#[ignore = "slow"]
fn an_abandoned_data_node_never_leads_and_recovery_states_the_loss() {
    let site = Site::new();
    let [a, b, c] = site.with_witness(&IMPATIENT);
    drop(b);
    site.fill(0, 60);
    drop(a);
    site.empty(0);
    let mut b = site.start(1, &[]);
    logs(&mut b, "no leader for");
    drop((b, c));
    site.awaits(0, &["recover", "--from", "b", "--from", "c", "--plan"], |it| {
        it.contains("are lost") && it.contains("has discarded")
    });
}
