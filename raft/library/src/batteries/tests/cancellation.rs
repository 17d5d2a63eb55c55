//! Calls that take an item or a lock, and are dropped before they return it.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use super::TestResult;
use super::cluster::{Cluster, LONG};
use crate::batteries::Error;

/// Drops a call once it has been woken `wakes` times, unless it finishes before that.
async fn cancel_after<T>(wakes: usize, call: impl Future<Output = T>) -> Option<T> {
    let (mut call, mut polls) = (pin!(call), 0..=wakes);
    poll_fn(|context| match polls.next() {
        Some(poll) if poll < wakes => call.as_mut().poll(context).map(Some),
        _ => Poll::Ready(None),
    })
    .await
}

/// Repeats a call, and cancels it at each of its waits in turn, until it finishes.
async fn despite_cancellations<F: Future>(call: impl Fn() -> F) -> F::Output {
    let mut wakes = 1;
    loop {
        match cancel_after(wakes, call()).await {
            Some(output) => return output,
            None => wakes += 1,
        }
    }
}

#[tokio::test]
async fn cancelled_calls_neither_lose_nor_repeat_nor_reorder_items() -> TestResult {
    let cluster = Cluster::of(1).await;
    let batteries = cluster.batteries(0);
    // An item that is too long for a session to remember is removed by another command.
    for length in [1, 5000] {
        let (queue, list) = (batteries.queue::<String>("q"), batteries.list::<String>("l"));
        let [a, b, c] = ["a", "b", "c"].map(|letter| letter.repeat(length));
        for item in [&a, &b, &c] {
            queue.push(item).await?;
            list.push(item).await?;
        }
        let [a, b, c] = [a, b, c].map(Some);
        assert_eq!(despite_cancellations(|| queue.pop()).await?, a);
        assert_eq!(despite_cancellations(|| queue.pop_within(Duration::ZERO)).await?, b);
        assert_eq!((&queue.pop().await?, queue.pop().await?), (&c, None));
        queue.push(a.as_ref().unwrap()).await?;
        let (item, receipt) =
            despite_cancellations(|| queue.take(LONG, Duration::ZERO)).await?.unwrap();
        assert_eq!(
            (&Some(item), receipt.attempts(), queue.acknowledge(receipt).await?),
            (&a, 1, true)
        );
        assert_eq!(despite_cancellations(|| list.remove(1)).await?, b);
        assert_eq!(despite_cancellations(|| list.pop()).await?, c);
        assert_eq!((list.pop().await?, list.pop().await?), (a, None));
    }
    Ok(())
}

#[tokio::test]
async fn a_cancelled_acquisition_frees_only_its_own_lock() -> TestResult {
    let cluster = Cluster::of(1).await;
    let lock = cluster.batteries(0).lock("lock");
    let acquire = || lock.acquire_within(LONG, Duration::ZERO);
    let token = despite_cancellations(acquire).await?.expect("it is free");
    assert_eq!(despite_cancellations(|| lock.try_acquire(LONG)).await?, None);
    assert_eq!(lock.holder().await?, Some(token));
    lock.release_in_background(token);
    assert!(lock.try_acquire(LONG).await? > Some(token));
    Ok(())
}

#[tokio::test]
async fn a_shutdown_waits_until_the_item_is_back() -> TestResult {
    let mut cluster = Cluster::of(1).await;
    let queue = cluster.batteries(0).queue::<u8>("q");
    queue.push(&1).await?;
    if let Some(popped) = cancel_after(1, queue.pop()).await {
        queue.put_back(&popped?.expect("an item"))?;
    }
    cluster.stop(0).await;
    cluster.start(0).await;
    assert_eq!(cluster.batteries(0).queue::<u8>("q").pop().await?, Some(1));
    Ok(())
}

#[tokio::test]
async fn a_pop_that_gives_up_without_a_majority_loses_nothing() -> TestResult {
    let mut cluster = Cluster::of(2).await;
    let leader = cluster.leader().await;
    let batteries = cluster.batteries(leader);
    let queue = batteries.queue::<u8>("q");
    queue.push(&1).await?;
    cluster.stop(1 - leader).await;
    let failed = batteries.with_patience(Duration::ZERO).queue::<u8>("q").pop().await;
    assert!(matches!(failed, Err(Error::Unresolved { .. } | Error::Unavailable(_))), "{failed:?}");
    cluster.start(1 - leader).await;
    assert_eq!((queue.pop().await?, queue.pop().await?), (Some(1), None));
    Ok(())
}
