//! Calls at a witness, and upgrades with a standby.

use library::batteries::{self, Batteries, Objects};
use library::{Consistency, Node, ProposeError};

use crate::cluster::{Site, assert_contains, counter, read, wait_until, with_timeout, write};
use crate::upgrades::later;

#[tokio::test]
async fn a_witness_never_asks_to_repeat() {
    let site = Site::new(3);
    let nodes =
        site.start_all(|node| if node == 2 { counter().witness() } else { counter() }).await;
    let opened = wait_until("a session", async || nodes[0].session().await.ok()).await;
    let (witness, mut session) = (&nodes[2], nodes[2].resume_session(opened.id(), 0));
    for refused in [
        witness.propose(1).await,
        witness.query((), Consistency::Linearizable).await,
        witness.query((), Consistency::Stale).await,
        witness.read_barrier().await.map(|_| 0),
        witness.session().await.map(|_| 0),
        session.propose(1).await,
    ] {
        let Err(ProposeError::Witness(why)) = refused else { panic!("{refused:?}") };
        assert_contains(why, &site.address(0));
    }
    assert_eq!(session.last_number(), 0);
}

#[tokio::test]
async fn batteries_give_up_at_a_witness() {
    let (site, objects) = (Site::new(3), || Node::builder_of_bytes("objects", Objects::default));
    let nodes =
        site.start_all(|node| if node == 2 { objects().witness() } else { objects() }).await;
    let counter = Batteries::new(&nodes[2]).counter("visits");
    assert_eq!(counter.add(1).await, Err(batteries::Error::Witness));
    assert_eq!(counter.get().await, Err(batteries::Error::Witness));
}

#[tokio::test]
#[ignore = "slow"]
async fn the_version_waits_for_a_standby_that_is_down() {
    let mut site = Site::new(1);
    let voter = site.start_all(|_| counter()).await.remove(0);
    write(&voter, 5).await;
    site.listed = 2;
    let standby = site.start(1, counter().standby()).await;
    assert_eq!(read(&standby).await, 5);
    with_timeout(standby.shutdown()).await.unwrap();
    with_timeout(voter.shutdown()).await.unwrap();

    let voter = site.start(0, later::<2>()).await;
    let warning =
        async || voter.status()?.troubles.iter().find(|it| it.kind == "upgrade-waits").cloned();
    assert_contains(wait_until("the warning", warning).await.text, &site.port(1).to_string());
    assert_eq!(voter.version(), Some(1));

    let standby = site.start(1, later::<2>().standby()).await;
    wait_until("the new version", async || standby.version().filter(|it| *it == 2)).await;
}
