//! Commands that wait, on one node.

use std::io::Write;
use std::net::TcpStream;

use messages::Level;
use servers::group::api::Outcome;

use crate::resp_server::{Client, Open, open, open_at, pipeline};

pub fn await_sleepers(server: &Open, count: usize) {
    let (mut client, line) = (server.connect(), format!("blocked_clients:{count}\r"));
    let is_reached = (0..20_000).any(|_| client.text("info clients").contains(&line));
    assert!(is_reached, "no {line}");
}

/// Returns clients that sleep in these requests, oldest first.
fn sleepers<const N: usize>(server: &Open, requests: [&str; N]) -> [Client<TcpStream>; N] {
    let mut count = 0;
    requests.map(|request| {
        let mut client = server.connect();
        client.send(&pipeline(request));
        count += 1;
        await_sleepers(server, count);
        client
    })
}

pub fn next(client: &mut Client<impl std::io::Read + Write>) -> String {
    String::from_utf8_lossy(&client.reply()).trim_end().replace("\r\n", " ")
}

fn entries(server: &Open) -> usize {
    server.batches().iter().filter(|batch| batch.commands > 0).count()
}

#[test]
fn the_oldest_waiters_are_served_and_the_others_sleep_on_without_an_entry() {
    let server = open(|_| {});
    let [mut one, mut two, _three] =
        sleepers(&server, ["blpop q 0", "brpop other q 0", "blpop q 0"]);
    assert_eq!(entries(&server), 0);
    server.connect().call("rpush q a b");
    assert_eq!([next(&mut one), next(&mut two)], ["*2 $1 q $1 a", "*2 $1 q $1 b"]);
    await_sleepers(&server, 1);
    assert_eq!(entries(&server), 2);
}

#[test]
fn a_plus_reads_the_last_entry_or_waits_for_one() {
    let server = open(|_| {});
    let [mut reader] = sleepers(&server, ["xread block 0 streams x +"]);
    server.connect().call("xadd x 1 f v");
    assert_eq!(next(&mut reader), "*1 *2 $1 x *1 *2 $3 1-0 *2 $1 f $1 v");
    reader.call("xadd x 2 g w");
    reader.send(&pipeline("xread block 0 streams x +"));
    assert_eq!(next(&mut reader), "*1 *2 $1 x *1 *2 $3 2-0 *2 $1 g $1 w");
}

#[test]
fn a_time_out_gives_nil_after_the_earlier_replies_and_before_the_later() {
    let server = open(|_| {});
    let mut client = server.connect();
    client.send(&pipeline(
        "ping \n blmove a b left left 0.001 \n hello 3 \n bzpopmin z 0.01 \n ping",
    ));
    let replies = [(); 5].map(|()| next(&mut client));
    assert_eq!(
        [&replies[0], &replies[1], &replies[3], &replies[4]],
        ["+PONG", "*-1", "_", "+PONG"]
    );
    let attempts = entries(&server);
    assert!(attempts <= 2, "a command in a pipeline is tried once within its batch");
    assert_eq!(client.text("blmove a b left left 0.001"), "_\r\n");
    assert_eq!(entries(&server), attempts, "one that is alone times out without an entry");
    client.send(&pipeline("set a 1 \n blpop q 0"));
    assert_eq!(next(&mut client), "+OK");
}

#[test]
fn bad_time_outs_and_other_types_get_the_words_of_redis() {
    let server = open(|_| {});
    let mut client = server.connect();
    client.call("set s 1");
    for (request, error) in [
        ("blpop q -1", "-ERR timeout is negative"),
        ("blpop q soon", "-ERR timeout is not a float"),
        ("blpop q 1e300", "-ERR timeout is out of range"),
        ("xread block 1.5 streams x $", "-ERR timeout is not an integer"),
        ("blpop q s 0", "-WRONGTYPE"),
        ("xread block 0 streams s $", "-WRONGTYPE"),
        ("xreadgroup group g c block 0 streams x >", "-NOGROUP No such key"),
    ] {
        assert!(client.text(request).starts_with(error), "{request}");
    }
}

#[test]
fn a_transaction_with_a_command_of_a_higher_level_has_no_effect() {
    let server = open_at(Level::TWELFTH, |_| {});
    let mut client = server.connect();
    client.send(&pipeline("multi \n select 1 \n rpush l 1 \n increx n \n exec"));
    assert!([(); 5].map(|()| next(&mut client))[4].contains("raft upgrade"));
    client.call("select 1");
    assert_eq!(client.text("llen l"), ":0\r\n");
}

#[test]
fn whatever_gives_a_key_elements_wakes_its_waiter() {
    for commands in [
        "rpush a 1 \n rename a q",
        "rpush a 1 \n set q text \n sort a store q",
        "select 1 \n rpush q 1 \n swapdb 0 1",
        "select 1 \n rpush q 1 \n move q 0",
        "eval redis.call('rpush','q',1) 0",
        "multi \n rpush q 2 \n del q \n exec \n set other text \n rpush q 1",
    ] {
        let server = open(|_| {});
        let ([mut waiter], mut client) = (sleepers(&server, ["blpop other q 0"]), server.connect());
        commands.lines().for_each(|command| drop(client.call(command.trim())));
        assert_eq!(next(&mut waiter), "*2 $1 q $1 1", "{commands}");
    }
}

/// Without a leader, a batch waits in the node, and takes effect even if its client has left.
#[test]
fn a_pop_shares_a_batch_only_while_a_leader_is_known() {
    for (is_led, commands) in [(true, 2), (false, 1)] {
        let server = open(|_| {});
        let mut client = server.connect();
        client.call("rpush q job");
        server.set_led(is_led);
        let before = server.batches().len();
        client.send(&pipeline("set a 1 \n blpop q 0"));
        assert_eq!([(); 2].map(|()| next(&mut client)), ["+OK", "*2 $1 q $3 job"]);
        let first = server.batches()[before..].iter().map(|it| it.commands).find(|it| *it > 0);
        assert_eq!(first, Some(commands));
    }
}

#[test]
fn a_client_that_has_gone_pops_nothing() {
    let server = open(|_| {});
    let [gone, mut staying] = sleepers(&server, ["blpop q 0 \n ping", "blpop q 0"]);
    drop(gone);
    await_sleepers(&server, 1);
    server.connect().call("rpush q a");
    assert_eq!(next(&mut staying), "*2 $1 q $1 a");
}

#[test]
fn a_waiter_whose_target_is_wrong_lets_the_next_one_in() {
    let server = open(|_| {});
    let [mut one, mut two] = sleepers(&server, ["brpoplpush q text 0", "brpoplpush q list 0"]);
    ["set text 1", "rpush q a"].iter().for_each(|command| drop(server.connect().call(command)));
    assert!(next(&mut one).starts_with("-WRONGTYPE"));
    assert_eq!(next(&mut two), "$1 a");
}

#[test]
fn a_read_right_after_a_push_sees_the_waiters_served() {
    let server = open(|_| {});
    let _waiters = sleepers(&server, ["brpoplpush a b 0", "brpoplpush b c 0"]);
    let mut client = server.connect();
    client.call("rpush a 1");
    assert_eq!(
        ["llen a", "llen b", "llen c"].map(|read| client.text(read)),
        [":0\r\n", ":0\r\n", ":1\r\n"]
    );
}

#[test]
fn client_unblock_ends_a_wait() {
    let server = open(|_| {});
    let [mut one, mut two] = sleepers(&server, ["blpop q 0", "xread block 0 streams x $"]);
    let mut client = server.connect();
    let listed = client.text("client list");
    let ids = Vec::from_iter(
        listed
            .lines()
            .filter(|line| line.contains("flags=b"))
            .map(|line| line.split(['=', ' ']).nth(1).unwrap()),
    );
    assert_eq!(client.text(&format!("client unblock {}", ids[0])), ":1\r\n");
    assert_eq!(client.text(&format!("client unblock {} error", ids[1])), ":1\r\n");
    assert_eq!(next(&mut one), "*-1");
    assert!(next(&mut two).starts_with("-UNBLOCKED"));
    assert_eq!(client.text(&format!("client unblock {}", ids[0])), ":0\r\n");
}

#[test]
fn readers_of_a_stream_get_what_is_new_and_each_group_gets_it_once() {
    let server = open(|_| {});
    let mut client = server.connect();
    ["xadd x 1 f old", "xgroup create x g $", "xgroup create x h $"]
        .iter()
        .for_each(|command| drop(client.call(command)));
    let [mut plain, mut later, mut first, mut second, mut other] = sleepers(
        &server,
        [
            "xread block 0 streams x $",
            "xread block 0 streams x 2",
            "xreadgroup group g a block 0 streams x >",
            "xreadgroup group g b block 0 streams x >",
            "xreadgroup group h a block 0 streams x >",
        ],
    );
    client.call("xadd x 2 f new");
    for reader in [&mut plain, &mut first, &mut other] {
        assert_eq!(next(reader), "*1 *2 $1 x *1 *2 $3 2-0 *2 $1 f $3 new");
    }
    client.call("xgroup destroy x g");
    assert!(next(&mut second).starts_with("-NOGROUP No such key 'x' or consumer group 'g'"));
    client.call("xadd x 3 f last");
    assert!(next(&mut later).ends_with("$3 3-0 *2 $1 f $4 last"));
}

#[test]
fn a_blocked_claim_wakes_when_an_entry_is_released_or_has_been_idle_long_enough() {
    let server = open(|_| {});
    let mut client = server.connect();
    for request in
        ["xgroup create s g 0 mkstream", "xadd s 1-1 f v", "xreadgroup group g a streams s >"]
    {
        client.call(request);
    }
    let [mut patient] =
        sleepers(&server, ["xreadgroup group g b block 0 claim 9000000 streams s >"]);
    client.call("xnack s g fatal ids 1 1-1");
    let reply = next(&mut patient);
    assert!(reply.contains(" 1-1 ") && reply.ends_with(&format!(":{}", i64::MAX)), "{reply}");
    client.send(&pipeline("xreadgroup group g c block 0 claim 150 streams s >"));
    let reply = next(&mut client);
    let idle = reply.split(" :").nth(1).and_then(|it| it.parse::<u64>().ok());
    assert!(reply.contains(" 1-1 ") && idle >= Some(150), "{reply}");
}

#[test]
fn a_released_entry_belongs_to_no_consumer_that_could_be_deleted() {
    let server = open_at(Level::THIRTEENTH, |_| {});
    let mut client = server.connect();
    let setup = ["xadd s 1-1 f v", "xgroup create s g 0", "xreadgroup group g a streams s >"];
    setup.into_iter().for_each(|request| drop(client.call(request)));
    client.call("xnack s g fail ids 1 1-1");
    client.send(b"*5\r\n$6\r\nxgroup\r\n$11\r\ndelconsumer\r\n$1\r\ns\r\n$1\r\ng\r\n$0\r\n\r\n");
    assert_eq!(next(&mut client), ":0");
    client.send(&pipeline("xpending s g"));
    assert!(next(&mut client).starts_with("*4 :1 "));
}

#[test]
fn the_commands_and_the_scores_of_level_13_need_that_level() {
    let setup = ["xgroup create s g 0 mkstream", "zadd z 19.99 book", "set text ab"];
    let cases = [
        ("zscore z book", "$18 19.989999999999998", "$5 19.99"),
        ("eval return(redis.call('zscore','z','book')) 0", "$18 19.989999999999998", "$5 19.99"),
        ("zscan z 0 noscores", "-ERR syntax error", "*2 $1 0 *1 $4 book"),
        ("bitcount text 1", "-ERR syntax error", ":3"),
        ("increx n byint 7 ubound 5 saturate", "-ERR unknown command", "*2 :5 :5"),
        ("xnack s g fail ids 1 1-1", "-ERR unknown command", ":0"),
        ("xreadgroup group g c claim 0 streams s >", "-ERR syntax error", "*-1"),
        ("xreadgroup group g c claim 0 block 1 streams s >", "-ERR syntax error", "*-1"),
    ];
    for level in [Level::TWELFTH, Level::THIRTEENTH] {
        let server = open_at(level, |_| {});
        let mut client = server.connect();
        setup.into_iter().for_each(|request| drop(client.call(request)));
        for (request, before, after) in cases {
            client.send(&pipeline(request));
            let reply = next(&mut client);
            let expected = if level == Level::TWELFTH { before } else { after };
            assert!(reply.starts_with(expected), "{request} at level {level}: {reply}");
        }
    }
}

/// The replies at level 14 are those of Redis 8.8.
#[test]
fn the_replies_that_level_14_changes_stay_as_they_were_below_it() {
    let setup = "zadd z 19.99 book; geoadd places 13.361389 38.115556 p; xadd a 1 f v; xadd b 1 f v; \
        xgroup create a g 0; xgroup create b g 0";
    let cases = [
        (
            "eval redis.setresp(3)return(redis.call('zscore','z','book')) 0",
            "$18 19.989999999999998",
            "$5 19.99",
        ),
        (
            "eval return{{double=1.5e-9},{double=-tonumber('0')}} 0",
            "*2 $7 1.5e-09 $2 -0",
            "*2 $6 1.5e-9 $2 -0",
        ),
        (
            "geopos places p",
            "*1 *2 $20 13.36138933897018433 $20 38.11555639549629859",
            "*1 *2 $18 13.361389338970184 $16 38.1155563954963",
        ),
        ("xclaim a g c 1000 1 1 force justid", "*2 $3 1-0 $3 1-0", "*1 $3 1-0"),
        ("xclaim a g c 0 1 1 justid", "*2 $3 1-0 $3 1-0", "*2 $3 1-0 $3 1-0"),
        (
            "xreadgroup group g d claim 0 streams a b 0 >",
            "*2 *2 $1 a *0 *2 $1 b *1 *4 $3 1-0 *2 $1 f $1 v :0 :0",
            "*2 *2 $1 a *0 *2 $1 b *1 *2 $3 1-0 *2 $1 f $1 v",
        ),
    ];
    for level in [Level::THIRTEENTH, Level::FOURTEENTH] {
        let server = open_at(level, |_| {});
        let mut client = server.connect();
        setup.split("; ").for_each(|request| drop(client.call(request)));
        for (request, before, after) in cases {
            client.send(&pipeline(request));
            let expected = if level == Level::THIRTEENTH { before } else { after };
            assert_eq!(next(&mut client), expected, "{request} at level {level}");
        }
    }
}

#[test]
fn a_node_without_a_leader_ends_its_waits() {
    let server = open(|_| {});
    let [mut waiter] = sleepers(&server, ["blpop q 0"]);
    server.script.outcomes.lock().unwrap().push_back(Outcome::NoLeader {
        waited: 1,
        heard: 1,
        members: 3,
    });
    assert!(next(&mut waiter).starts_with("-CLUSTERDOWN no leader"));
}

#[test]
fn a_consumer_whose_stream_goes_gets_the_error_of_its_level() {
    for (level, command, error) in [
        (Level::TENTH, "del x", "-UNBLOCKED"),
        (Level::NEWEST, "del x", "-NOGROUP No such key"),
        (Level::NEWEST, "flushall", "-NOGROUP No such key"),
        (Level::NEWEST, "set x text", "-WRONGTYPE"),
    ] {
        let server = open_at(level, |_| {});
        server.connect().call("xgroup create x g $ mkstream");
        let [mut consumer] = sleepers(&server, ["xreadgroup group g c block 0 streams x >"]);
        server.connect().call(command);
        assert!(next(&mut consumer).starts_with(error), "{command}");
    }
}

#[test]
fn pipelined_subscriptions_share_an_entry_and_keep_their_replies() {
    let server = open(|_| {});
    let mut client = server.connect();
    client.send(&pipeline("subscribe a \n subscribe b \n SUBSCRIBE a \n get k"));
    for end in ["a :1", "b :2", "a :2", "allowed in this context"] {
        assert!(next(&mut client).ends_with(end), "{end}");
    }
    assert_eq!(entries(&server), 1);
}

#[test]
fn a_slow_subscription_holds_up_messages_and_no_other_write() {
    let server = open(|_| {});
    let [mut subscriber, mut publisher] = [(); 2].map(|()| server.connect());
    subscriber.send(&pipeline("subscribe hold c"));
    while entries(&server) == 0 {
        publisher.call("ping");
    }
    publisher.send(&pipeline("publish c m"));
    assert_eq!(server.connect().text("set k 1"), "+OK\r\n");
    server.script.hold.add_permits(1);
    assert_eq!(next(&mut publisher), ":1");
}

#[test]
fn a_subscriber_that_has_quit_is_not_counted() {
    let server = open(|_| {});
    let mut subscriber = server.connect();
    subscriber.call("subscribe c");
    subscriber.call("quit");
    assert_eq!(server.connect().text("publish c m"), ":0\r\n");
}
