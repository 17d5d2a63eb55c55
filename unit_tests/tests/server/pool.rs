//! The threads for blocking work. `thread_shortage.rs` of the process tests refuses them.

use std::sync::mpsc;

use servers::os::pool::Pool;

#[test]
fn slow_work_holds_up_no_other_and_is_finished_at_the_end() {
    let (pool, (release, released)) = (Pool::start(), mpsc::channel());
    let mut slow = pool.run(move || released.recv());
    assert_eq!(pool.run(|| 1).blocking_recv(), Ok(1));
    release.send(2).expect("it waits");
    pool.close();
    assert_eq!(slow.try_recv(), Ok(Ok(2)));
    assert!(pool.run(|| 3).blocking_recv().is_err());
}
