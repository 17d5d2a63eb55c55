//! The examples of `docs/batteries.md`.

use std::time::Duration;

use super::TestResult;
use crate as raft;
use crate::batteries::{Change, Error};

#[tokio::test]
async fn the_examples_run_in_a_spawned_task() {
    tokio::spawn(async { examples().await.unwrap() }).await.unwrap();
}

#[rustfmt::skip] // as on the page
async fn examples() -> TestResult {
    use raft::batteries::{Batteries, Objects};

    let cluster = raft::testing::cluster(3, Objects::default()).await?;
    let batteries = Batteries::new(&cluster.nodes[0]);
    let visits = batteries.counter("visits");
    assert_eq!(visits.add(5).await?, 5);
    let elsewhere = Batteries::new(&cluster.nodes[1]);
    assert_eq!(elsewhere.counter("visits").get().await?, 5);

    let stock = batteries.map::<String, u32>("stock");
    stock.insert("pears", &10).await?;
    assert!(!stock.insert_if_absent("pears", &99).await?);
    stock.update("pears", |count| count.map(|count| count - 1)).await?; // atomic
    assert_eq!(stock.get("pears").await?, Some(9));
    assert_eq!(stock.page(None).await?, [("pears".to_owned(), 9)]);
    assert_eq!(stock.scan("pe", None, 100).await?, [("pears".to_owned(), 9)]); // by prefix
    assert!(stock.remove("pears").await?);

    let accounts = batteries.map::<String, i64>("accounts");
    let left = batteries.transact(async move |tx| {
        let ada = tx.get(&accounts, "ada").await?.unwrap_or(100);
        let bob = tx.get(&accounts, "bob").await?.unwrap_or(100);
        tx.insert(&accounts, "ada", &(ada - 30))?;
        tx.insert(&accounts, "bob", &(bob + 30))?;
        Ok::<_, Error>(ada - 30)
    });
    assert_eq!(left.await?, 70);

    let mut changes = stock.watch();
    assert_eq!(changes.next().await, Some(Ok(Change::Reset))); // read the map now
    stock.insert("figs", &3).await?;
    while changes.next().await != Some(Ok(Change::Inserted("figs".to_owned(), 3))) {}

    let paid = batteries.set::<u64>("paid orders");
    assert!(paid.insert(&17).await?);
    assert!(!paid.insert(&17).await?);
    assert!(paid.contains(&17).await?);
    assert_eq!(paid.page(None).await?, [17]);
    assert!(paid.remove(&17).await?);

    let steps = batteries.list::<String>("steps");
    steps.push("build").await?;
    steps.push("ship").await?;
    steps.insert(1, "test").await?;
    assert_eq!(steps.page(0).await?, ["build", "test", "ship"]);
    assert_eq!(steps.pop().await?.as_deref(), Some("ship"));

    let jobs = batteries.queue::<String>("jobs");
    jobs.push("resize").await?;
    assert!(jobs.try_push("upload", 2).await?);
    assert!(!jobs.try_push("notify", 2).await?); // two are waiting
    assert_eq!(jobs.pop().await?.as_deref(), Some("resize"));
    assert_eq!(jobs.peek().await?.as_deref(), Some("upload"));

    let (lease, timeout) = (Duration::from_secs(60), Duration::from_secs(5));
    let (job, receipt) = jobs.take(lease, timeout).await?.expect("one is left");
    assert_eq!(job, "upload");
    assert!(jobs.acknowledge(receipt).await?);
    assert_eq!(jobs.pop_within(Duration::from_millis(10)).await?, None);

    jobs.push("invoice").await?;
    let (job, receipt) = jobs.take(lease, timeout).await?.expect("it was pushed");
    let (done, emails) = (batteries.map::<String, u32>("done"), batteries.queue::<String>("emails"));
    batteries.transact(async move |tx| {
        tx.acknowledge(&jobs, receipt);
        tx.insert(&done, &job, &receipt.attempts())?;
        tx.push(&emails, "your invoice is ready")
    }).await?;

    let lock = batteries.lock("migration");
    let token = lock.acquire(lease).await?; // waits until it is free
    assert_eq!(lock.try_acquire(lease).await?, None);
    assert!(lock.renew(token, lease).await?);
    assert!(lock.release(token).await?);
    assert!(lock.try_acquire(lease).await? > Some(token));
    Ok(())
}

#[test]
fn the_page_shows_these_examples_in_ten_lines_each() {
    let tested = include_str!("examples.rs").replace("\n    ", "\n");
    let page = include_str!("../../../../../docs/batteries.md");
    let examples: Vec<_> =
        page.split("```").filter_map(|part| part.strip_prefix("rust\n")).collect();
    assert_eq!(examples.len(), 10);
    for example in examples {
        assert!(tested.contains(example) && example.lines().count() <= 10, "{example}");
    }
}
