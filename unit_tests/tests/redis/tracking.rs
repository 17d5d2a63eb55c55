//! `CLIENT TRACKING`, on one node.

use std::io::{Read, Write};

use crate::redis::Redis;
use crate::resp_server::{Client, open, pipeline};
use crate::waiting::next;

/// Each line is a client, its requests, and all that each client gets until the next line, as Redis
/// 7.0 sends it. `a` tracks, `b` writes, and `c` listens; `ID` is the number of `c`.
const TALK: &str = "
    a client getredir; client trackinginfo => a :-1, a *6 $5 flags *1 $3 off $8 redirect :-1 $8 prefixes *0
    a client caching yes => a -ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled
    a client tracking on prefix x => a -ERR PREFIX option requires BCAST mode to be enabled
    a client tracking on bcast optin => a -ERR OPTIN and OPTOUT are not compatible with BCAST
    a client tracking on optin optout => a -ERR You can't specify both OPTIN mode and OPTOUT mode
    a client tracking on redirect 777 => a -ERR The client ID you want redirect to does not exist
    a client tracking maybe; client tracking on redirect => a -ERR syntax error, a -ERR syntax error
    a client tracking on bcast prefix ab prefix a => a -ERR Prefix 'ab' overlaps with another provided prefix 'a'. Prefixes for a single client must not overlap.
    c subscribe __redis__:invalidate => c *3 $9 subscribe $20 __redis__:invalidate :1
    a client tracking on redirect ID; get k => a +OK, a $-1
    b set k 1; set k 2 => b +OK, b +OK, c *3 $7 message $20 __redis__:invalidate *1 $1 k
    b flushall => b +OK, c *3 $7 message $20 __redis__:invalidate $-1
    a client tracking off; hello 3; client tracking on => a +OK, a +OK
    a set k 1; mget k l; hget h f => a +OK, a *2 $1 1 _, a _
    b set other 1; mset l 1 k 2 => a >2 $10 invalidate *1 $1 l, a >2 $10 invalidate *1 $1 k, b +OK, b +OK
    a hset h f 1 => a :1, a >2 $10 invalidate *1 $1 h
    a client tracking on noloop; get k; set k 3; get l => a +OK, a $1 2, a +OK, a $1 1
    b rename l m => a >2 $10 invalidate *1 $1 l, b +OK
    a multi; get m; incr n; exec; eval_ro return(redis.call('get',KEYS[1])) 1 s => a +OK, a +QUEUED, a +QUEUED, a *2 $1 1 :1, a _
    b del m; set n 5; set s 1 => a >2 $10 invalidate *1 $1 m, a >2 $10 invalidate *1 $1 s, b :1, b +OK, b +OK
    a client tracking on bcast => a -ERR You can't switch BCAST mode on/off before disabling tracking for this client, and then re-enabling it with a different mode.
    a client tracking off; client tracking on optin; client caching no => a +OK, a +OK, a -ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.
    a get i; client caching yes; client trackinginfo; get j => a _, a +OK, a %3 $5 flags ~3 $2 on $5 optin $11 caching-yes $8 redirect :0 $8 prefixes *0, a _
    a get o; client caching yes; multi; pttl p; get q; exec; get r => a _, a +OK, a +OK, a +QUEUED, a +QUEUED, a *2 :-2 _, a _
    b mset i 1 j 1 o 1 p 1 q 1 r 1 => a >2 $10 invalidate *1 $1 j, a >2 $10 invalidate *1 $1 p, a >2 $10 invalidate *1 $1 q, b +OK
    a client tracking on optout => a -ERR You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, and then re-enabling it with a different mode.
    a client tracking off; client tracking on optout; client caching no; get i; get j => a +OK, a +OK, a +OK, a $1 1, a $1 1
    b del i j => a >2 $10 invalidate *1 $1 j, b :2
    b client tracking on => b +OK
    a get s; client tracking off; client tracking on; get s; get u1 => a $1 1, a +OK, a +OK, a $1 1, a _
    b del s => a >2 $10 invalidate *1 $1 s, b :1
    a client tracking off; client tracking on bcast prefix u prefix v noloop; set u0 1 => a +OK, a +OK, a +OK
    b mset v1 1 u2 1 w 1 u1 1 => a >2 $10 invalidate *2 $2 u1 $2 u2, a >2 $10 invalidate *1 $2 v1, b +OK
    a client tracking on bcast prefix uu => a -ERR Prefix 'uu' overlaps with an existing prefix 'u'. Prefixes for a single client must not overlap.
    a client tracking on bcast prefix w; client trackinginfo => a +OK, a %3 $5 flags ~2 $2 on $5 bcast $8 redirect :0 $8 prefixes *3 $1 u $1 v $1 w
    b flushdb => a >2 $10 invalidate _, b +OK
    a reset; client getredir => a +RESET, a :-1
    b set u 1 => b +OK";

/// Returns all that a client has got, but for the reply to `HELLO`.
fn mail(client: &mut Client<impl Read + Write>) -> Vec<String> {
    let mut all = Vec::new();
    // An invalidation may follow a reply that shares its batch with the first.
    for _ in 0..2 {
        client.send(&pipeline("ping end"));
        all.extend(
            std::iter::repeat_with(|| next(client)).take_while(|it| !it.ends_with("$3 end")),
        );
    }
    all.retain(|reply| !reply.contains("$6 server"));
    all
}

fn talk(mut clients: [Client<impl Read + Write>; 3]) {
    let id = clients[2].text("client id");
    for line in TALK.lines().skip(1).map(str::trim) {
        let (requests, expected) = line[2..].split_once(" => ").expect("an arrow");
        let requests = requests.replace("ID", id[1..].trim()).replace(';', "\n");
        let sender = usize::from(line.as_bytes()[0] - b'a');
        clients[sender].send(&pipeline(&requests));
        let mut got = [(); 3].map(|()| Vec::new());
        for at in [sender, 0, 1, 2] {
            got[at].extend(mail(&mut clients[at]));
        }
        let named = got
            .iter()
            .zip('a'..)
            .flat_map(|(all, name)| all.iter().map(move |it| format!("{name} {it}")));
        assert_eq!(Vec::from_iter(named).join(", "), expected, "{line}");
    }
}

#[test]
fn each_mode_tells_of_the_keys_that_it_tracks() {
    let server = open(|_| {});
    talk([(); 3].map(|()| server.connect()));
}

#[test]
#[ignore = "needs redis-server"]
fn redis_tells_the_same() {
    let mut redis = Redis::start();
    talk([(); 3].map(|()| redis.connect()));
}

#[test]
fn an_invalidation_for_another_connection_waits_for_the_reply_that_it_is_about() {
    let server = open(|_| {});
    let [mut reader, mut listener, mut writer] = [(); 3].map(|()| server.connect());
    let id = listener.text("client id");
    listener.call("hello 3");
    reader.call(&format!("client tracking on bcast redirect {}", id[1..].trim()));
    reader.send(&pipeline("mget k hold"));
    while !server.batches().iter().any(|batch| batch.bytes == 13) {
        std::thread::yield_now();
    }
    writer.call("set k 1");
    assert_eq!(mail(&mut listener), [""; 0]);
    server.script.hold.add_permits(1);
    assert_eq!(next(&mut listener), ">2 $10 invalidate *1 $1 k");
}

#[test]
fn a_client_hears_that_the_connection_for_its_invalidations_has_gone() {
    let server = open(|_| {});
    let [mut reader, mut listener, mut writer] = [(); 3].map(|()| server.connect());
    let id = listener.text("client id");
    let id = id[1..].trim();
    reader.send(&pipeline(&format!("hello 3 \n client tracking on redirect {id} \n get k")));
    assert_eq!(mail(&mut reader), ["+OK", "_"]);
    listener.call("quit"); // the server still reads from it for a moment
    writer.call("set k 1");
    assert_eq!(next(&mut reader), format!(">2 $21 tracking-redir-broken :{id}"));
    let line = reader.text("client info");
    assert!(line.contains(" flags=tR ") && line.contains(&format!(" redir={id} ")), "{line}");
}

#[test]
fn a_broadcast_names_only_keys_that_the_user_may_read_and_a_transaction_cannot_begin_one() {
    let server = open(|_| {});
    let [mut reader, mut writer] = [(); 2].map(|()| server.connect());
    writer.call("acl setuser ann on nopass +@all ~own*");
    reader.send(&pipeline(
        "hello 3 auth ann x \n multi \n client tracking on \n discard \n client tracking on bcast",
    ));
    assert_eq!(
        mail(&mut reader),
        ["+OK", "-ERR Command not allowed inside a transaction", "+OK", "+OK"]
    );
    writer.call("mset secret 1 own 1");
    assert_eq!(next(&mut reader), ">2 $10 invalidate *1 $3 own");
}

#[test]
fn the_keys_that_a_script_reads_are_tracked_whatever_it_declares() {
    let server = open(|_| {});
    let [mut cache, mut writer] = [(); 2].map(|()| server.connect());
    cache.call("hello 3");
    cache.call("client tracking on optin");
    writer.call("mset read 1 declared 1 unwanted 1");
    for requests in ["eval_ro READ", "eval READ", "multi \n eval READ \n exec"] {
        let requests = requests.replace("READ", "return(redis.call('get','read')) 1 declared");
        cache.send(&pipeline(&format!(
            "eval redis.call('get','unwanted') 0 \n client caching yes \n {requests}"
        )));
        assert!(mail(&mut cache).concat().ends_with("$1 1"), "{requests}");
        writer.call("mset read 1 declared 1 unwanted 1");
        assert_eq!(mail(&mut cache), [">2 $10 invalidate *1 $4 read"], "{requests}");
    }
    for (script, keys) in [
        ("redis.call('get','k');redis.call('set','k',1)", "*1 $1 k"),
        ("redis.call('get',string.rep('k',2^21))", "_"),
    ] {
        cache.send(&pipeline(&format!("client caching yes \n eval {script} 0")));
        assert_eq!(mail(&mut cache), ["+OK", "_", &format!(">2 $10 invalidate {keys}")]);
    }
}
