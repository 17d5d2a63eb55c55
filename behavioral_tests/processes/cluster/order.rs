//! A request does not overtake what another connection has sent to the same node before it.

use client::{Client, Reply};

use crate::common::cluster::{Cluster, ask};

/// What one client sends without waiting, what another sends next, and which of them then gets
/// which text last. `#` makes names unique.
const RACES: &[(&str, &str, usize, &str)] = &[
    ("subscribe a#; subscribe b#; subscribe c#", "publish c# m", 1, "1"),
    ("subscribe a#; ping; psubscribe p#:*", "multi; publish p#:1 m; exec", 1, "1"),
    ("set a 1; ssubscribe a#", "spublish a# m", 1, "1"),
    ("psubscribe a#; subscribe b#", "eval return(redis.call('publish','b#',1)) 0", 1, "1"),
    ("auth default any; subscribe a#", "publish a# m", 1, "1"),
    ("subscribe a#", "pubsub numsub a#", 1, "1"),
    ("subscribe a#; unsubscribe", "publish a# m", 1, "0"),
    ("psubscribe a#; subscribe __keyspace@0__:k#", "set k# 1", 0, "set"),
    ("xread block 0 streams s# $", "xadd s# * f new", 0, "new"),
    ("xread block 0 streams s# 0", "xadd s# * f new; del s#", 0, "new"),
    (
        "xreadgroup group g c block 0 streams jobs >",
        "xadd jobs * f job; xtrim jobs maxlen 0",
        0,
        "job",
    ),
    ("blpop q# 0", "rpush q# job; lpop q#", 0, "job"),
    ("bzpopmin z# 0", "zadd z# 7 job; del z#", 0, "7"),
];

fn last_word(reply: &Reply) -> String {
    match reply {
        Reply::Array(all) => all.last().map(last_word).unwrap_or_default(),
        Reply::Bulk(bytes) => String::from_utf8_lossy(bytes).into_owned(),
        Reply::Integer(number) => number.to_string(),
        other => format!("{other:?}"),
    }
}

fn send(client: &mut Client, requests: &str, round: usize) -> usize {
    let requests = requests.replace('#', &round.to_string());
    let words = |request: &str| Vec::from_iter(request.split(' ').map(str::to_owned));
    let requests = Vec::from_iter(requests.split("; ").map(words));
    client.send_all(&requests).expect("sent");
    requests.len()
}

#[test]
#[ignore = "slow"]
fn later_requests_find_earlier_clients_subscribed_and_served() {
    let cluster = Cluster::start_new(3, &[("RAFT_CLIENT_TIMEOUT", "20s")]);
    cluster.ask(1, &["xgroup", "create", "jobs", "g", "$", "mkstream"]);
    cluster.ask(1, &["config", "set", "notify-keyspace-events", "K$"]);
    cluster.caught_up();
    let rounds =
        cluster.all().into_iter().flat_map(|node| RACES.iter().map(move |race| (node, race)));
    for (round, (node, &(first, second, who, wanted))) in rounds.enumerate() {
        let [mut early, mut late] = [(); 2].map(|()| cluster.client(node));
        ask(&mut late, &["dbsize"]);
        ask(&mut early, &["dbsize"]);
        send(&mut early, first, round);
        let replies = Vec::from_iter(
            (0..send(&mut late, second, round)).map(|_| late.receive().expect("a reply")),
        );
        if who == 1 {
            assert_eq!(last_word(&Reply::Array(replies)), wanted, "{first}");
        } else {
            while last_word(&early.receive().expect(first)) != wanted {}
        }
    }
}
