//! Publishing and subscribing, on one node.

use std::net::TcpStream;

use crate::resp_server::{Client, Open, open, pipeline, request};
use crate::waiting::next;

fn subscriber(server: &Open, requests: &str, replies: usize) -> Client<TcpStream> {
    let mut client = server.connect();
    client.send(&pipeline(requests));
    (0..replies).for_each(|_| assert!(!next(&mut client).starts_with('-')));
    client
}

fn await_reply(client: &mut Client<TcpStream>, request: &str, reply: &str) {
    assert!(
        (0..20_000).any(|_| client.text(request).ends_with(reply)),
        "{request} never gets {reply}"
    );
}

#[test]
fn confirmations_keep_their_place_and_count_the_subscriptions() {
    let server = open(|_| {});
    let mut client = server.connect();
    client.send(&pipeline("ping \n subscribe a b a \n ping \n psubscribe p* \n ssubscribe s \n get a \n unsubscribe \n unsubscribe \n reset \n ping"));
    for expected in [
        "+PONG",
        "*3 $9 subscribe $1 a :1",
        "*3 $9 subscribe $1 b :2",
        "*3 $9 subscribe $1 a :2",
        "*2 $4 pong $0",
        "*3 $10 psubscribe $2 p* :3",
        "*3 $10 ssubscribe $1 s :1",
        "-ERR Can't execute 'get': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context",
        "*3 $11 unsubscribe $1 a :2",
        "*3 $11 unsubscribe $1 b :1",
        "*3 $11 unsubscribe $-1 :1",
        "+RESET",
        "+PONG",
    ] {
        assert_eq!(next(&mut client), expected);
    }
    await_reply(&mut client, "pubsub numpat", ":0\r\n");
}

#[test]
fn a_message_reaches_its_channel_and_the_patterns_and_counts_both() {
    let server = open(|_| {});
    let mut both = subscriber(&server, "subscribe news \n psubscribe n* x*", 3);
    let (mut shard, mut client) = (subscriber(&server, "ssubscribe news", 1), server.connect());
    assert_eq!(
        [client.text("publish news 1"), client.text("spublish news 2")],
        [":2\r\n", ":1\r\n"]
    );
    assert_eq!(
        [next(&mut both), next(&mut both)],
        ["*3 $7 message $4 news $1 1", "*4 $8 pmessage $2 n* $4 news $1 1"]
    );
    assert_eq!(next(&mut shard), "*3 $8 smessage $4 news $1 2");
    drop(both);
    await_reply(&mut client, "pubsub numsub news", ":0\r\n");
}

#[test]
fn in_resp3_messages_come_only_between_whole_replies() {
    let server = open(|_| {});
    let mut client =
        subscriber(&server, "hello 3 \n subscribe c \n multi \n publish c 1 \n ping \n exec", 5);
    assert_eq!([next(&mut client), next(&mut client)], ["*2 :1 +PONG", ">3 $7 message $1 c $1 1"]);
    client.send(&pipeline("blpop q 0"));
    server.connect().call("publish c 2");
    assert_eq!(next(&mut client), ">3 $7 message $1 c $1 2");
}

#[test]
fn a_script_that_is_rolled_back_has_published_nothing() {
    let server = open(|_| {});
    let (mut listener, mut client) = (subscriber(&server, "subscribe c", 1), server.connect());
    assert!(
        client
            .text("eval redis.call('publish','c','lost')string.rep('x',2^31-1) 0")
            .contains("not applied")
    );
    client.call("eval redis.call('publish','c','kept') 0");
    assert!(next(&mut listener).ends_with("kept"));
}

#[test]
fn a_subscriber_that_never_reads_is_closed_and_the_others_get_all() {
    let server = open(|_| {});
    let [_deaf, mut reader] = [(); 2].map(|()| subscriber(&server, "subscribe c", 1));
    let (mut client, text) = (server.connect(), "x".repeat(1_000_000));
    for _ in 0..60 {
        client.send(&request(&["publish", "c", &text]));
        client.reply();
        assert!(reader.reply().len() > text.len());
    }
    await_reply(&mut client, "pubsub numsub c", ":1\r\n");
}

#[test]
fn channels_need_permissions_and_a_subscriber_that_loses_them_gets_no_more() {
    let server = open(|_| {});
    let mut admin = server.connect();
    admin.call("acl setuser u on nopass +@all &news.*");
    let mut user = subscriber(&server, "auth u any", 1);
    for refused in ["subscribe secret", "psubscribe news.a*", "publish secret 1"] {
        assert!(
            user.text(refused)
                .contains("NOPERM this user has no permissions to access one of the channels")
        );
    }
    assert!(user.text("subscribe news.a").ends_with(":1\r\n"));
    admin.send(&pipeline("multi \n acl setuser u resetchannels \n publish news.a secret \n exec"));
    assert_eq!(user.rest_or_reset(), b"");
}

#[test]
#[ignore = "slow"]
fn a_hundred_thousand_channels_come_and_go() {
    let server = open(|settings| settings.max_request = 4 << 20);
    let (mut listener, mut client) = (server.connect(), server.connect());
    listener.send(&request(&Vec::from_iter(
        ["subscribe".into()].into_iter().chain((0..100_000).map(|n| n.to_string())),
    )));
    (0..100_000).for_each(|_| drop(listener.reply()));
    assert_eq!(client.text("publish 99999 1"), ":1\r\n");
    drop(listener);
    await_reply(&mut client, "pubsub channels 1", "*0\r\n");
}
