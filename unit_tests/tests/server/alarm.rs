//! The timer of the event loop.

use std::time::Duration;

use servers::node::alarm::Alarm;
use tokio::time::Instant;

#[tokio::test]
async fn an_alarm_rings_when_it_was_last_asked_to_and_never_before() {
    let mut alarm = Alarm::default();
    for (first, last) in [(3_600_000, 5), (5, 30)] {
        let (first, last) = (Duration::from_millis(first), Duration::from_millis(last));
        let begun = Instant::now();
        let _ = tokio::time::timeout(Duration::ZERO, alarm.sleep(first)).await; // dropped
        alarm.sleep(last).await; // an hour, if the first still counted
        assert!(begun.elapsed() >= last);
    }
}
