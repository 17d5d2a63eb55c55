//! Passwords and users: what docs/security.md promises.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::atomic::Ordering;

use config::Password;
use messages::{Level, LogIndex, LogTime};
use servers::group::api::Outcome;
use servers::machine::{Applied, StateMachine};
use store::scope::Scope;
use store::users::UserId;
use store::users::mirror::UserMirror;
use store::{Store, arguments};

use crate::redis::Redis;
use crate::resp_server::{Client, Open, open, open_at, pipeline};

const NO_LEADER: Outcome = Outcome::NoLeader { waited: 0, heard: 1, members: 3 };

/// Sends each `request => reply`, and compares the whole reply. A space stands for a line end, and
/// `_` for any one word, such as a time.
#[track_caller]
pub fn talk(client: &mut Client<TcpStream>, lines: &str) {
    for line in lines.lines() {
        let (request, expected) = line.trim().split_once(" => ").expect("an arrow");
        let reply = client.text(request).replace("\r\n", " ");
        let mut wanted = expected.split(' ');
        let mask = |word| if wanted.next() == Some("_") { "_" } else { word };
        let masked = Vec::from_iter(reply.trim_end().split(' ').map(mask));
        assert_eq!(masked.join(" "), expected, "{request}");
    }
}

#[test]
#[should_panic = "incrby n 10"]
fn talk_rejects_a_reply_that_only_begins_as_expected() {
    talk(&mut open(|_| ()).connect(), "incrby n 10 => :1");
}

fn with_password() -> Open {
    open(|settings| settings.access.password = Password::new("secret"))
}

/// Returns a connection of `default`, and one of a new user `ann` with these rules.
pub fn with_ann(server: &Open, rules: &str) -> [Client<TcpStream>; 2] {
    let [mut admin, mut ann] = [server.connect(), server.connect()];
    talk(&mut admin, &format!("acl setuser ann on >pw {rules} => +OK"));
    talk(&mut ann, "auth ann pw => +OK");
    [admin, ann]
}

/// Changes users in the store while the server does not hear of it, like a node that lags.
fn unnoticed(server: &Open, admin: &mut Client<TcpStream>, change: &str) {
    server.script.is_deaf.store(true, Ordering::SeqCst);
    talk(admin, &format!("{change} => +OK"));
    server.script.is_deaf.store(false, Ordering::SeqCst);
}

/// Waiting for a leader would outlast the timeout of `raft recover`, which would then take the node
/// for lost.
#[test]
fn a_recovery_that_only_a_leader_could_authorize_is_refused_at_once() {
    let server = with_password();
    let [mut admin, mut ann] = [server.connect(), server.connect()];
    talk(&mut admin, "auth secret => +OK\nacl setuser ann on >pw +@all => +OK");
    let set_stranded = |is_stranded| {
        server.script.is_deaf.store(is_stranded, Ordering::SeqCst);
        server.script.is_stranded.store(is_stranded, Ordering::SeqCst);
    };
    let admitted = "raft.takeover => -ERR this server takes part in no takeover";

    set_stranded(true);
    talk(&mut ann, "auth ann pw => +OK");
    let refusal = ann.text("raft.takeover");
    assert!(refusal.starts_with("-NOAUTH this node is running"), "{refusal}");
    talk(&mut admin, &format!("auth secret => +OK\n{admitted}"));

    set_stranded(false);
    talk(&mut ann, admitted);
}

#[test]
fn a_script_has_the_permissions_of_its_user() {
    let server = open(|_| {});
    let [_, mut ann] = with_ann(&server, "~a +@scripting +incr");
    talk(
        &mut ann,
        "eval return(redis.call('incr','a')) 0 => :1
         eval return(1) 1 b => -NOPERM this user has no permissions to access one of the keys used as arguments
         eval redis.call('incr','b') 0 => -ERR The user executing the script can't access at least one of the keys mentioned in the command arguments script: _ on @user_script:1.
         eval redis.call('del','a') 0 => -ERR The user executing the script can't run this command or subcommand script: _ on @user_script:1.
         eval redis.call('select',1) 0 => -ERR The user executing the script can't run this command or subcommand script: _ on @user_script:1.
         eval return{redis.acl_check_cmd('incr','a'),redis.acl_check_cmd('incr','b')} 0 => *2 :1 $-1",
    );
}

#[test]
fn without_the_password_no_command_is_executed() {
    let server = with_password();
    let mut client = server.connect();
    let subcommands =
        ["acl list", "acl setuser", "raft.backup begin", "raft.session open", "raft.do 1 1 get"];
    for name in redis_server::commands().into_iter().chain(subcommands) {
        for count in (0..5).filter(|_| !["auth", "quit", "reset"].contains(&name)) {
            let reply = client.text(&format!("{name}{}", " 2".repeat(count)));
            assert!(reply.starts_with('-'), "{name}: {reply}");
        }
    }
    assert!(server.batches().is_empty());
    talk(
        &mut client,
        "auth default other => -WRONGPASS invalid username-password pair or user is disabled.
         hello 3 auth default Secret => -WRONGPASS invalid username-password pair or user is disabled.
         get a => -NOAUTH Authentication required.
         hello 3 auth default secret => %7 $6 server $5 redis $7 version $5 7.4.7 $5 proto :3 $2 id :1 $4 mode $10 standalone $4 role $6 master $7 modules *0
         auth other => -WRONGPASS invalid username-password pair or user is disabled.
         set a 1 => +OK",
    );
    client.send(&pipeline("get a\nreset\nget a\nauth secret\nmget a a a a a a a a a a a\nquit"));
    let replies = String::from_utf8(client.rest()).unwrap().replace("\r\n", " ");
    assert!(
        replies.starts_with("$1 1 +RESET -NOAUTH Authentication required. +OK *11"),
        "{replies}"
    );
}

#[test]
fn strangers_send_only_small_requests() {
    let server = with_password();
    for (sent, what) in [("*11\r\n", "multibulk"), ("*1\r\n$16385\r\n", "bulk")] {
        let mut client = server.connect();
        client.send(sent.as_bytes());
        let expected = format!("-ERR Protocol error: unauthenticated {what} length\r\n");
        assert_eq!(client.rest(), expected.as_bytes());
    }
}

#[test]
fn a_thousand_wrong_passwords_write_nothing_and_lock_nobody_out() {
    let server = with_password();
    let mut client = server.connect();
    client.send(&pipeline(&"auth guess\n".repeat(1000)));
    assert!((0..1000).all(|_| client.reply().starts_with(b"-WRONGPASS")));
    talk(
        &mut client,
        "auth secret => +OK\nacl log => *1 *20 $5 count :1000 $6 reason $4 auth $7 context $8 toplevel $6 object $4 AUTH $8 username $7 default $11 age-seconds _ _ $11 client-info _ _ $8 entry-id :0 $17 timestamp-created _ $22 timestamp-last-updated _",
    );
    assert!(server.batches().iter().all(|batch| batch.commands == 0));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs 127.0.0.2")]
fn protected_mode_refuses_other_hosts_until_there_is_a_password() {
    let server = open(|settings| settings.access.protected = true);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build().unwrap();
    let stranger = || {
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 2], 0).into()).unwrap();
        let stream = runtime.block_on(socket.connect(([127, 0, 0, 1], server.port).into()));
        let stream = stream.unwrap().into_std().unwrap();
        stream.set_nonblocking(false).unwrap();
        Client::new(stream)
    };
    assert!(stranger().text("set a 1").starts_with("-DENIED "));
    talk(&mut server.connect(), "acl setuser default >pw => +OK\nget a => $-1");
    talk(
        &mut stranger(),
        "get a => -NOAUTH Authentication required.\nauth pw => +OK\nget a => $-1",
    );
}

#[test]
fn permissions_are_checked_at_the_place_in_the_log() {
    let server = open(|_| {});
    let [mut admin, mut ann] = with_ann(&server, "~* +@all");
    unnoticed(&server, &mut admin, "acl setuser ann resetkeys ~b");
    talk(
        &mut ann,
        "set a 1 => -NOPERM this user has no permissions to access one of the keys used as arguments
         get a => -NOPERM this user has no permissions to access one of the keys used as arguments
         multi => +OK
         set b 1 => +QUEUED
         set a 1 => +QUEUED
         exec => -NOPERM this user has no permissions to access one of the keys used as arguments
         get b => $-1
         watch a => -NOPERM this user has no permissions to access one of the keys used as arguments",
    );
    unnoticed(&server, &mut admin, "acl setuser default off");
    talk(
        &mut server.connect(),
        "ping => +PONG\nget a => -NOAUTH Authentication required.\nset a 1 => -NOAUTH Authentication required.",
    );
}

#[test]
fn a_node_that_lags_knows_new_passwords_and_permissions() {
    let server = open(|_| {});
    let [mut admin, mut ann] = with_ann(&server, "~*");
    unnoticed(&server, &mut admin, "acl setuser ann +get");
    talk(&mut ann, "get a => $-1");
    unnoticed(&server, &mut admin, "acl setuser ann <pw >new");
    talk(
        &mut server.connect(),
        "auth ann pw => -WRONGPASS invalid username-password pair or user is disabled.\nauth ann new => +OK",
    );
}

#[test]
fn an_old_password_at_a_node_that_is_cut_off_reaches_no_data() {
    let server = open(|_| {});
    let [mut admin, _] = with_ann(&server, "~* +@all");
    unnoticed(&server, &mut admin, "acl setuser ann <pw >new");
    server.script.outcomes.lock().unwrap().extend([NO_LEADER, NO_LEADER]);
    talk(
        &mut server.connect(),
        "auth ann pw => +OK\nping => +PONG\nget a => -CLUSTERDOWN no leader for 0.0 s; not applied, safe to repeat; nodes heard: 1 of 3\nget a => -NOAUTH Authentication required.",
    );
}

#[test]
fn a_subscriber_whose_login_cannot_be_confirmed_is_closed() {
    let server = open(|_| {});
    let _clients = with_ann(&server, "allchannels +@all");
    server.script.outcomes.lock().unwrap().extend([NO_LEADER, NO_LEADER]);
    let mut ann = server.connect();
    talk(&mut ann, "auth ann pw => +OK");
    ann.send(b"subscribe news\r\n");
    assert_eq!(ann.rest(), b"");
}

#[test]
fn a_deleted_user_does_not_become_the_next_of_that_name() {
    let server = open(|_| {});
    let [mut admin, mut ann] = with_ann(&server, "~* +@all");
    talk(&mut admin, "acl deluser ann => :1\nacl setuser ann on >pw ~* +@all => +OK");
    talk(&mut ann, "get a => -NOAUTH Authentication required.");
    assert_eq!(ann.rest(), b"");
}

#[test]
fn a_session_shows_a_reply_only_to_its_user() {
    let server = open(|_| {});
    let [mut admin, mut ann] = with_ann(&server, "~ann +@all");
    let id = admin.text("raft.session open")[1..].trim().to_owned();
    let numbered = |lines: &str| lines.replace("ID", &id);
    talk(&mut admin, &numbered("raft.do ID 1 incr a => :1"));
    let lines = "raft.do ID 1 get ann => -NOPERM another user has used this number of the session
                 raft.outcome ID 1 => -NOPERM another user has used this number of the session
                 raft.do ID 2 get a => -NOPERM this user has no permissions to access one of the keys used as arguments
                 raft.do ID 2 incr ann => :1
                 raft.outcome ID 2 => *2 +applied :1";
    talk(&mut ann, &numbered(lines));
    talk(
        &mut admin,
        &numbered(
            "raft.outcome ID 2 => -NOPERM another user has used this number of the session\nraft.do ID 1 incr a => :1",
        ),
    );
    talk(
        &mut server.connect(),
        &numbered("raft.outcome ID 1 => -NOPERM another user has used this number of the session"),
    );
}

#[test]
fn rules_may_name_commands_that_only_redis_has() {
    talk(
        &mut open(|_| {}).connect(),
        "acl setuser ann +@all -debug +debug|object -config|rewrite +publish => +OK
         acl setuser ann -module|load -cluster|reset -hotkeys|start -vadd (-acl|load) => +OK
         acl setuser ann (-module|lode) => -ERR Error in ACL SETUSER modifier '(-module|lode)': Unknown command or category name in ACL
         acl setuser ann -debugg => -ERR Error in ACL SETUSER modifier '-debugg': Unknown command or category name in ACL",
    );
}

#[test]
fn a_key_that_may_only_be_written_tells_nothing_of_its_value() {
    let server = open(|_| {});
    let [_, mut ann] = with_ann(&server, "+@all %W~in* %R~price");
    talk(
        &mut ann,
        "set inbox secret => +OK
         get inbox => -NOPERM this user has no permissions to access one of the keys used as arguments
         set inbox other get => -NOPERM this user has no permissions to access one of the keys used as arguments
         getdel inbox => -NOPERM this user has no permissions to access one of the keys used as arguments
         copy inbox in2 => -NOPERM this user has no permissions to access one of the keys used as arguments
         eval return(redis.call('get','inbox')) 0 => -ERR The user executing the script can't access at least one of the keys mentioned in the command arguments script: _ on @user_script:1.
         eval return(redis.call('del','inbox')) 0 => :1
         copy price inbox => :0
         copy inbox price => -NOPERM this user has no permissions to access one of the keys used as arguments
         msetex 2 in2 a price b => -NOPERM this user has no permissions to access one of the keys used as arguments
         msetex 1 in2 price ex 100 => :1
         hgetex in3 fields 1 a => -NOPERM this user has no permissions to access one of the keys used as arguments
         watch inbox => +OK
         multi => +OK
         rpush inbox a => +QUEUED
         exec => *1 :1",
    );
}

#[test]
fn one_selector_must_allow_a_whole_request() {
    let server = open(|_| {});
    let rules = "~a +@scripting +mget +sort (+mget +set ~b) (+get %R~*) (+subscribe &news)";
    let [mut admin, mut ann] = with_ann(&server, rules);
    talk(
        &mut ann,
        "mget a => *1 $-1
         mget b => *1 $-1
         mget a b => -NOPERM this user has no permissions to access one of the keys used as arguments
         set a 1 => -NOPERM this user has no permissions to access one of the keys used as arguments
         eval return(redis.call('set','b',1)) 0 => +OK
         eval return(redis.call('set','a',1)) 0 => -ERR The user executing the script can't access at least one of the keys mentioned in the command arguments script: _ on @user_script:1.
         sort a get * => -ERR GET option of SORT denied due to insufficient ACL permissions.
         subscribe sport => -NOPERM this user has no permissions to access one of the channels used as arguments",
    );
    unnoticed(&server, &mut admin, "acl setuser ann clearselectors (+subscribe &news)");
    talk(
        &mut ann,
        "set b 2 => -NOPERM this user has no permissions to run the 'set' command \n subscribe news => *3 $9 subscribe $4 news :1",
    );
    talk(&mut admin, "acl setuser ann clearselectors => +OK");
    assert_eq!(ann.rest_or_reset(), b"");
}

#[test]
fn level_9_keeps_its_rules_for_keys() {
    let server = open_at(Level::NINTH, |_| {});
    let [mut admin, mut ann] = with_ann(&server, "+@all %R~a ~b");
    talk(
        &mut ann,
        "copy a b => -NOPERM this user has no permissions to access one of the keys used as arguments",
    );
    talk(
        &mut admin,
        "acl setuser ann %W~c => -ERR Error in ACL SETUSER modifier '%W~c': Keys that may be written but not read are not supported
         acl setuser ann (+get) => -ERR Error in ACL SETUSER modifier '(+get)': Selectors are not supported",
    );
}

#[test]
fn nothing_runs_as_if_a_refused_select_or_watch_had_succeeded() {
    let server = open(|_| {});
    let [_, mut ann] = with_ann(&server, "~a +@all -select +select|1");
    talk(
        &mut ann,
        "select 2 => -NOPERM this user has no permissions to run the 'select' command\nset a 1 => -ERR DB index is out of range\nselect 1 => +OK",
    );
    talk(
        &mut ann,
        "watch b => -NOPERM this user has no permissions to access one of the keys used as arguments\nmulti => +OK\nset a 1 => +QUEUED\nexec => *-1",
    );
}

const WRONG: &str = "-WRONGPASS invalid username-password pair or user is disabled.";

#[test]
fn rules_for_default_treat_the_nodes_password_as_redis_treats_requirepass() {
    let cases = [
        (">new", true),
        ("-@all", true),
        (">new <new", true),
        ("reset on >new keepnodepass", true),
        ("resetpass nopass", true),
        ("off", false),
        ("resetpass", false),
        ("resetpass >new", false),
        ("reset on >new", false),
        ("nopass >new", false),
        (">new <secret", false),
        ("<secret", false),
        ("resetpass >secret", true),
    ];
    for (rules, logs_in) in cases {
        let server = with_password();
        talk(
            &mut server.connect(),
            &format!(
                "auth secret => +OK
acl setuser default {rules} => +OK"
            ),
        );
        let reply = server.connect().text("auth secret");
        assert_eq!(reply.trim_end(), if logs_in { "+OK" } else { WRONG }, "{rules}");
        talk(&mut server.connect(), "get a => -NOAUTH Authentication required.");
    }
}

#[test]
fn revoking_a_password_closes_its_connections_except_the_one_that_revokes_it() {
    for rules in ["resetpass >new", "<secret", "reset on >new +@all ~*"] {
        let server = with_password();
        let [mut revoking, mut old, mut idle, mut new] = [(); 4].map(|()| server.connect());
        talk(&mut revoking, "auth secret => +OK\nacl setuser default >new => +OK");
        talk(&mut old, "auth secret => +OK");
        talk(&mut idle, "auth secret => +OK\nmonitor => +OK");
        talk(&mut new, "auth new => +OK");
        talk(&mut revoking, &format!("acl setuser default {rules} => +OK\nincr n => :1"));
        talk(&mut new, "incr n => :2");
        let _ = old.stream_is_closed_by(&pipeline("acl setuser default >secret\nincr n"));
        let replies = old.rest_or_reset();
        assert!(
            replies.is_empty() || replies == b"-NOAUTH Authentication required.\r\n",
            "{rules}"
        );
        idle.rest_or_reset();
        talk(&mut server.connect(), &format!("auth secret => {WRONG}"));
    }
}

#[test]
fn a_connection_outlasts_changes_that_do_not_revoke_its_password() {
    let server = open(|_| {});
    let [mut admin, mut ann] = with_ann(&server, "+@all ~*");
    for rules in [">other", "<other", "resetpass >pw", "nopass", ">pw", "off"] {
        talk(&mut admin, &format!("acl setuser ann {rules} => +OK"));
        talk(&mut ann, "get a => $-1");
    }
}

#[test]
fn only_rules_for_default_revoke_the_nodes_password_and_only_once() {
    let server = with_password();
    talk(
        &mut server.connect(),
        "auth secret => +OK
acl setuser ann reset resetpass => +OK",
    );
    talk(
        &mut server.connect(),
        "auth secret => +OK
         acl setuser default revoke-node-passwords => -ERR Error in ACL SETUSER modifier 'revoke-node-passwords': Syntax error
         acl setuser default <secret => +OK
         acl setuser default <secret => -ERR Error in ACL SETUSER modifier _ The password you are trying to remove from the user does not exist",
    );
}

#[test]
fn the_nodes_password_has_only_the_permissions_of_default() {
    let server = with_password();
    talk(
        &mut server.connect(),
        "auth secret => +OK
         acl setuser default -@all => +OK
         acl setuser extra on => -NOPERM this user has no permissions to run the 'acl|setuser' command",
    );
}

#[test]
fn the_secret_is_bound_by_the_rules_of_default_only_below_level_14() {
    for (level, expected) in [(Level::THIRTEENTH, "-NOPERM"), (Level::FOURTEENTH, "+OK")] {
        let (mut store, mut reply) = (Store::new(), Vec::new());
        store.raise_level(level);
        let at = |index| Applied { index: LogIndex(index), place: 0, time: LogTime(1) };
        store.apply(at(1), &logged("acl setuser default reset"), &mut Vec::new());
        let operator = Scope { user: UserId::OPERATOR, ..Scope::default() };
        store.apply(
            at(2),
            &operator.wrap(&arguments::encode([&b"set"[..], b"a", b"1"])),
            &mut reply,
        );
        assert!(reply.starts_with(expected.as_bytes()), "{level}");
    }
}

#[test]
fn in_a_log_of_level_14_a_password_is_required_once_all_members_have_one_and_snapshots_keep_that() {
    let (mut store, mut index) = (Store::new(), 0);
    store.raise_level(Level::NEWEST);
    let mut apply = |store: &mut Store, command: &[u8]| {
        let mut reply = Vec::new();
        index += 1;
        let at = Applied { index: LogIndex(index), place: 0, time: LogTime(1) };
        store.apply(at, command, &mut reply);
        String::from_utf8(reply).unwrap()
    };
    let members = [1_u64, 2].map(u64::to_le_bytes).concat();
    for (node, has_password, expected) in [
        (1, true, "+OK"),
        (1, false, "+OK"),
        (2, true, "+OK"),
        (1, true, "-NOAUTH"),
        (1, false, "-NOAUTH"),
    ] {
        let report =
            [&b"raft.password"[..], &u64::to_le_bytes(node), &[has_password.into()], &members];
        apply(&mut store, &Scope::default().wrap(&arguments::encode(report)));
        assert!(apply(&mut store, &logged("set a 1")).starts_with(expected), "{node}");
        let (mut restored, mut chunks) = (store.fresh(), store.snapshot());
        while let Some(chunk) = chunks.next() {
            restored.restore(&chunk).unwrap();
        }
        assert_eq!(restored.digest(), store.digest());
        restored.raise_level(Level::NEWEST);
        store = restored;
    }
}

fn logged(line: &str) -> Vec<u8> {
    Scope::default().wrap(&arguments::encode(Vec::from_iter(line.split(' ').map(str::as_bytes))))
}

#[test]
fn users_are_part_of_snapshots_and_digests() {
    let after = |line: &str| {
        let mut store = Store::new();
        store.raise_level(Level::NEWEST);
        let at = Applied { index: LogIndex(1), place: 0, time: LogTime(1) };
        store.apply(at, &logged(line), &mut Vec::new());
        store
    };
    assert_eq!(after("acl setuser ann nonsense").digest(), after("del a").digest());
    let mut store = after("acl setuser ann on nopass %R~a ~b &c +@read -get +select|1 %R~* %W~*");
    assert_ne!(store.digest(), after("acl setuser ann").digest());
    let selectors = [&b"acl"[..], b"setuser", b"ann", b"(%W~a) &c +set)", b"()"];
    let (before, at) = (store.digest(), Applied { index: LogIndex(2), place: 0, time: LogTime(1) });
    store.apply(at, &Scope::default().wrap(&arguments::encode(selectors)), &mut Vec::new());
    assert_ne!(store.digest(), before);
    let (mirror, mut chunks) = (UserMirror::default(), store.snapshot());
    let mut restored = Store::with_user_mirror(mirror.clone()).fresh();
    while let Some(chunk) = chunks.next() {
        restored.restore(&chunk).unwrap();
    }
    assert_eq!(restored.digest(), store.digest());
    assert!(mirror.users().named(b"ann").is_some());
}

/// Requests, separated by semicolons.
const BESIDE_REDIS: &str = "
    acl; acl nosuch; acl setuser; acl deluser; acl whoami; acl list; acl cat; acl cat x; acl CAT a b;
    acl getuser default; acl getuser x; acl genpass 0; acl genpass x; acl log; acl log x;
    acl setuser u x; acl setuser u +nosuch; acl setuser u +@x; acl setuser u #ab; acl setuser u ~* ~a;
    acl setuser u &* &a; acl setuser u %X~a; acl setuser u +config|x; acl setuser u +config|get|x;
    acl setuser u -get|x; acl users; acl setuser u >p >q; auth u p; acl deluser default u;
    acl setuser u on <q ~a* %R~r &c +@all -incr; acl list; acl getuser u; auth u q; auth u p;
    acl whoami; set a 1; set r 1; get r; get b; mget a b; mset a b; incr a; incr; rename a b; watch a;
    acl dryrun u get a; acl dryrun u get b; acl dryrun u incr a; acl dryrun x get a; acl dryrun u x;
    acl dryrun u get; multi; set a 2; incr a; exec; multi; get a; acl setuser u -client|id; exec;
    client id; client getname; acl setuser u -exec; multi; exec; discard; hello 3 auth u x;
    acl setuser default >d; reset; get a; nosuch; get; hello 2; multi; exec; auth x; auth d;
    multi; auth u p; exec; acl whoami; auth default d; acl deluser u x; acl users;
    acl setuser s (+get ~a; acl setuser s (on); acl setuser s (+nosuch ~a); acl setuser s ((+get));
    acl setuser s (clearselectors); acl setuser s (~* ~a); acl setuser s (>pw);
    acl setuser s +@all %W~w %R~r %R~b %W~b %R~x* %W~*y ( ) (+get %R~g &c); acl getuser s;
    acl dryrun s get w; acl dryrun s strlen w; acl dryrun s set w 1; acl dryrun s set w 1 get;
    acl dryrun s incr w; acl dryrun s incr b; acl dryrun s incr xy; acl dryrun s copy r w;
    acl dryrun s copy w r; acl dryrun s lpop w; acl dryrun s lpush w 1; acl dryrun s sort r store w;
    acl dryrun s bitfield r get u8 0; acl dryrun s bitfield r set u8 0 1; acl dryrun s watch w;
    acl dryrun s zunionstore w 2 r b; acl dryrun s eval x 1 r; acl dryrun s eval_ro x 1 r;
    acl dryrun s get g; acl dryrun s mget g; acl setuser s clearselectors; acl getuser s";

fn names<S: Read + Write>(client: &mut Client<S>, request: &str) -> Vec<String> {
    client
        .text(request)
        .lines()
        .filter(|line| !line.starts_with(['*', '$']))
        .map(String::from)
        .collect()
}

#[test]
#[ignore = "needs redis-server"]
fn replies_and_categories_are_those_of_redis() {
    let (server, mut redis) = (open(|_| {}), Redis::start());
    let (mut ours, mut theirs) = (server.connect(), redis.connect());
    for request in BESIDE_REDIS.split(';').map(str::trim) {
        assert_eq!(ours.text(request), theirs.text(request), "{request}");
    }
    let mut listed = |category: &str| {
        let request = format!("acl cat {category}");
        (names(&mut ours, &request), names(&mut theirs, &request))
    };
    let (fast, slow) = (listed("fast"), listed("slow"));
    let mut shared = [fast.0, slow.0].concat();
    // Later versions count `WAIT` as blocking.
    shared.retain(|name| name != "wait" && (fast.1.contains(name) || slow.1.contains(name)));
    for category in store::categories::NAMES {
        let (ours, theirs) = listed(category);
        for name in &shared {
            assert_eq!(ours.contains(name), theirs.contains(name), "{name} in @{category}");
        }
    }
}
