//! Real nodes whose wall clocks are wrong and later corrected. This needs libfaketime, so the tests
//! only run with `--ignored`.

use std::time::{SystemTime, UNIX_EPOCH};

use behavioral_tests::chaos::clock::Clock;
use client::Reply;

use crate::common::cluster::{Cluster, await_some, ok};

const DAY: f64 = 86_400.0;

/// A cluster whose nodes' clocks can be set.
struct Clocks {
    cluster: Cluster,
    clocks: Vec<Clock>,
    _files: tempfile::TempDir,
}

impl Clocks {
    /// Starts three nodes whose clocks are ahead by these numbers of seconds.
    fn start(ahead: [f64; 3]) -> Clocks {
        Clocks::start_in(Cluster::bootstrap(3, &[]), &ahead)
    }

    fn start_in(mut cluster: Cluster, ahead: &[f64]) -> Clocks {
        let files = tempfile::tempdir().expect("a folder");
        let mut clocks = Vec::new();
        for (node, &ahead) in (1..).zip(ahead) {
            let clock = Clock::new(&files.path().join(format!("clock{node}"))).expect("faketime");
            clock.jump(ahead).expect("a file");
            for (variable, value) in clock.variables() {
                cluster.set(node, variable, value);
            }
            clocks.push(clock);
        }
        cluster.start_all();
        cluster.leader();
        Clocks { cluster, clocks, _files: files }
    }

    fn set(&self, ahead: f64) {
        self.clocks.iter().for_each(|clock| clock.jump(ahead).expect("a file"));
    }

    fn number(&self, words: &[&str]) -> i64 {
        match self.cluster.ask(1, words) {
            Reply::Integer(number) => number,
            other => panic!("{words:?}: {other:?}"),
        }
    }

    /// Waits until a key's time to live is at most `seconds`, and at most 10 s less.
    fn await_ttl(&self, key: &str, seconds: i64) {
        await_some("the time is right", || {
            let left = self.number(&["TTL", key]);
            (seconds - 10..=seconds).contains(&left).then_some(())
        });
    }
}

/// Returns the Unix time that is `seconds` after now by the machine's clock.
fn in_seconds(seconds: u64) -> String {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970").as_secs();
    (now + seconds).to_string()
}

#[test]
#[ignore = "needs faketime"]
fn one_wrong_clock_shifts_no_time() {
    for wrong in 0..3 {
        let mut ahead = [0.0; 3];
        ahead[wrong] = if wrong == 1 { DAY } else { -DAY };
        let clocks = Clocks::start(ahead);
        let until = in_seconds(100);
        assert_eq!(clocks.cluster.ask(1, &["SET", "z", "1"]), ok());
        clocks.cluster.ask(1, &["EXPIREAT", "z", &in_seconds(200_000)]);
        clocks.await_ttl("z", 200_000);
        assert_eq!(clocks.cluster.ask(1, &["SET", "z", "1", "EXAT", &until]), ok());
        clocks.await_ttl("z", 100);
        for node in clocks.cluster.all() {
            await_some("every node knows", || {
                (clocks.cluster.info(node).number("raft_wrong_clocks") == 1).then_some(())
            });
        }
    }
}

#[test]
#[ignore = "needs faketime"]
fn times_that_were_set_under_wrong_clocks_come_right_with_them() {
    let clocks = Clocks::start([0.0; 3]);
    assert_eq!(clocks.cluster.ask(1, &["SET", "span", "1", "EX", "1000"]), ok());
    clocks.set(-DAY);
    let until = in_seconds(900);
    assert_eq!(clocks.cluster.ask(1, &["SET", "moment", "1", "EXAT", &until]), ok());
    clocks.await_ttl("moment", 900 + DAY as i64);
    clocks.await_ttl("span", 1000);
    clocks.set(0.0);
    clocks.await_ttl("moment", 900);
    clocks.await_ttl("span", 1000);
}
