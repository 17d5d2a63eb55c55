//! A migration refuses to expose the data, or to switch while Sentinels could undo the fence.

use client::Reply;
use tls::testing::CertificateAuthority;

use super::compare::run;
use super::follow::caught_up;
use super::redis::Redis;
use super::switch::{LONG, Move, command, ends_with};
use crate::common::Ports;
use crate::common::cluster::{Cluster, ask, await_some, bulk};

const ALLOW: &str = "--allow-less-protection";

/// Checks that neither the plan nor the migration proceeds.
fn is_refused(url: &str, cluster: &Cluster, flags: &[&str], why: &str) {
    for plan in [&[][..], &["--plan"]] {
        ends_with(command("follow", url, cluster).args(flags).args(plan), 1, &[why, ALLOW]);
    }
}

#[test]
#[ignore = "needs redis-server"]
fn restricted_data_reaches_an_open_cluster_only_with_a_flag() {
    let (redis, cluster) = (Redis::start(&[]), Cluster::start_new(1, &[]));
    let (url, mut admin) = (format!("redis://mover:@{}", redis.address()), redis.client());
    run(&mut admin, &["set a 1", "acl setuser mover on >s3cret ~* +@all", "auth mover s3cret"]);
    for rules in [">other", "off", "-@all", "-@read", "resetkeys ~public:*"] {
        run(&mut admin, &[&format!("acl setuser default reset on nopass ~* +@all {rules}")]);
        is_refused(&url, &cluster, &[], "without a password");
    }
    assert_eq!(cluster.ask(1, &["DBSIZE"]), Reply::Integer(0));
    caught_up(command("follow", &url, &cluster).arg(ALLOW)).kill();
    assert_eq!(cluster.ask(1, &["GET", "a"]), bulk("1"));
    is_refused(&url, &cluster, &[], "without a password");

    // The copy is read-only, so a restriction of writes is not lost.
    run(&mut admin, &["acl setuser default allkeys -@write"]);
    caught_up(&mut command("follow", &url, &cluster));
}

#[test]
#[ignore = "needs redis-server"]
fn a_password_suffices_unless_a_user_of_the_cluster_needs_none() {
    let redis = Redis::start(&["--requirepass", "s3cret"]);
    let mut cluster = Cluster::bootstrap(1, &[("RAFT_CLIENT_PASSWORD", "ours")]);
    cluster.start_all();
    let mut admin = cluster.client(1);
    run(&mut admin, &["auth ours"]);
    let guest = ["ACL", "SETUSER", "guest", "on", "nopass", "~*", "+get"];
    await_some("a leader", || (!matches!(ask(&mut admin, &guest), Reply::Error(_))).then_some(()));
    let mut follow = command("follow", &redis.url(), &cluster);
    follow.env("RAFT_PASSWORD", "ours");
    ends_with(&mut follow, 1, &["\"guest\" can log in without a password", ALLOW]);
    run(&mut admin, &["acl setuser guest >pw"]);
    caught_up(&mut follow);
}

#[test]
#[ignore = "needs redis-server"]
fn tls_is_demanded_only_if_the_old_server_requires_it() {
    let (authority, ports) = (CertificateAuthority::default(), Ports::claim(1).unwrap());
    let files = [authority.file(), authority.issue(&["127.0.0.1"], 4000)];
    let [ca, own] = files.each_ref().map(|file| file.to_str().unwrap());
    let settings = format!(
        "--tls-port {} --tls-cert-file {own} --tls-key-file {own} --tls-auth-clients no",
        ports.first()
    );
    let redis = Redis::start(&Vec::from_iter(settings.split(' ')));
    let (cluster, url) = (Cluster::start_new(1, &[]), format!("rediss://{}", ports.address(0)));
    let mut admin = redis.client();
    run(&mut admin, &["config set port 0"]);
    is_refused(&url, &cluster, &["--old-ca", ca], "requires TLS");
    run(&mut admin, &[&format!("config set port {}", redis.port())]);
    caught_up(command("follow", &url, &cluster).args(["--old-ca", ca]));
}

/// Returns a connection like the one on which a Sentinel listens to a server.
fn sentinel(redis: &Redis) -> client::Client {
    let mut client = redis.client();
    run(&mut client, &["client setname sentinel-0a1b2c3d-pubsub", "subscribe __sentinel__:hello"]);
    client
}

#[test]
#[ignore = "needs redis-server"]
fn no_switch_happens_in_either_direction_while_sentinels_watch() {
    for arguments in [&[][..], &["--rename-command", "pubsub", ""]] {
        let it = Move::begin(Redis::start(arguments), 1);
        let (watcher, why) = (sentinel(&it.redis), ["Sentinels monitor", "--allow-sentinels"]);
        it.ends_with(&["--yes", LONG], 1, &why);
        it.is_as_before();
        it.ends_with(&["--compare"], 0, &["No difference"]);
        run(&mut it.redis.client(), &["client kill type pubsub"]);
        drop(watcher);
        it.ends_with(&["--yes", LONG], 0, &["Switched"]);

        let _watcher = sentinel(&it.redis);
        let mut back = it.command(&["--back", "--yes", LONG, "--save", "old.rdb"]);
        ends_with(back.current_dir(it.redis.directory()), 1, &why);
        assert_eq!(it.redis.info().text("role"), "master");
        ends_with(back.arg("--allow-sentinels"), 0, &["Switched"]);
    }
}
