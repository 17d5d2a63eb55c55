//! The program `growth`, on the `raft` that was built beside it. The tests never assert measured
//! values, except lower bounds that hold on any machine.

use std::process::{Command, Output};

use serde_json::Value;

fn run(arguments: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_growth")).args(arguments).output().expect("the program runs")
}

fn text(bytes: &[u8]) -> &str {
    std::str::from_utf8(bytes).expect("text")
}

#[track_caller]
fn json(output: &Output) -> Value {
    serde_json::from_slice(&output.stdout).unwrap_or_else(|error| panic!("{error}\n{output:?}"))
}

/// The program also checks that no command and no Lua function lacks a case.
#[test]
#[ignore = "needs redis-server"]
fn commands_are_compared_with_redis_through_each_interface() {
    for interface in ["pipeline", "transaction", "script"] {
        let output =
            run(&["commands", "--only", "lcs a b idx", "--through", interface, "-o", "json"]);
        assert_eq!(output.status.code(), Some(0), "{output:?}");
        let results = json(&output);
        assert_eq!([&results[0]["size"], &results[1]["size"]], [10, 1000], "{results}");
        for server in ["ours", "redis"] {
            let time = |place: usize| results[place][server].as_f64().expect("a time");
            assert!(time(0) > 0.0 && time(1) > 0.0, "{results}");
        }
    }
}

#[test]
#[ignore = "needs redis-server"]
fn a_case_that_gets_an_error_is_not_measured() {
    let cases = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&cases, "[wrong] 1\nonce set k v\ntime llen k\n").expect("written");
    let output = run(&["commands", "--cases", cases.path().to_str().expect("text")]);
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert!(text(&output.stderr).contains("wrong of 1: llen k: WRONGTYPE"), "{output:?}");
}

#[test]
fn cost_is_measured_along_its_causes_and_drawn() {
    let directory = tempfile::tempdir().expect("a folder");
    let plots = directory.path().join("made/plots");
    let shown = plots.to_str().expect("text");
    let quick = ["series", "--quick", "--only", "restart,where", "--plots", shown];
    let output = run(&[&quick[..], &["-o", "json"]].concat());
    assert_eq!((output.status.code(), text(&output.stderr)), (Some(0), ""), "{output:?}");
    let told = json(&output);
    let points = |at: usize| told[at]["points"].as_array().expect("a list");
    assert_eq!([&told[0]["series"], &told[1]["series"]], ["where", "restart"], "{told}");
    let asked = ["leader", "leader", "one follower", "one follower", "all", "all"];
    for (point, at) in points(0).iter().zip(asked) {
        assert_eq!(point["at"], at, "{told}");
        assert!(point["sample"]["rate"].as_f64().expect("a number") > 0.0, "{point}");
    }
    assert_eq!([points(0).len(), points(1).len()], [asked.len(), 2]);
    for point in points(1) {
        let figure = |name: &str| point["figures"][name].as_f64().expect(name);
        assert!(figure("entries") >= point["cause"].as_f64().expect("a number"), "{point}");
        assert!(figure("log_bytes") > 64.0 * figure("writes"), "every write has 64 bytes: {point}");
        for start in ["first", "again"] {
            let [read, serves] = ["read", "serves"].map(|what| figure(&format!("{start}_{what}")));
            assert!(0.0 < read && read < serves, "{point}");
        }
    }
    assert!(told.as_array().expect("a list").iter().all(|one| one["ended"].is_null()), "{told}");
    for name in ["where", "restart"] {
        let svg = std::fs::read_to_string(plots.join(format!("growth-{name}.svg")));
        assert!(svg.expect(name).contains("polyline"), "{name}");
    }
}

#[test]
#[ignore = "needs redis-server"]
fn much_data_is_measured_beside_redis_idle_and_under_load() {
    let output = run(&["series", "--quick", "--only", "gigabyte", "-o", "json"]);
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    let told = json(&output);
    let points = told[0]["points"].as_array().expect("a list");
    let has = |name: &str| points.iter().filter(|it| it["figures"][name].is_number()).count();
    assert_eq!(["time_ratio", "rate_kept", "redis_p99_ratio"].map(has), [9, 3, 3], "{told}");
    assert!(points[1]["figures"]["memory"].as_f64() > Some(10e6), "{told}");
}

#[test]
fn snapshots_and_sessions_are_measured_on_nodes_that_have_them() {
    let only = "once,sessions,snapshot,catchup,time";
    let output = run(&["series", "--quick", "--only", only, "-o", "json"]);
    assert_eq!((output.status.code(), text(&output.stderr)), (Some(0), ""), "{output:?}");
    let told = json(&output);
    let names: Vec<&Value> =
        told.as_array().expect("a list").iter().map(|one| &one["series"]).collect();
    assert_eq!(names, ["once", "sessions", "snapshot", "catchup", "time"], "{told}");
    let points = |at: usize| told[at]["points"].as_array().expect("a list");
    let figure = |point: &Value, name: &str| point["figures"][name].as_f64().expect(name);

    for pair in points(0).chunks(2) {
        assert_eq!([&pair[0]["load"], &pair[1]["load"]], ["SET", "RAFT.DO SET"], "{told}");
        assert_eq!(pair[0]["at"], pair[1]["at"], "{told}");
        assert!(pair.iter().all(|one| one["sample"]["rate"].as_f64() > Some(0.0)), "{told}");
    }
    assert_eq!([0, 1, 2, 3, 4].map(|at| points(at).len()), [8, 2, 1, 1, 8], "{told}");
    for point in points(1) {
        // The figures may even fall: the allocator can return more memory than so few sessions
        // take.
        let memory = ["empty", "open", "full"].map(|name| figure(point, name));
        assert!(memory.iter().all(|bytes| *bytes > 0.0), "{point}");
    }
    let keys = 10_000.0;
    let (snapshot, catchup) = (&points(2)[0], &points(3)[0]);
    assert!(figure(snapshot, "longest") >= snapshot["sample"]["p99"].as_f64().expect("p99"));
    assert!(figure(snapshot, "again_read") < figure(snapshot, "again_serves"), "{snapshot}");
    assert!(figure(catchup, "p99_before") > 0.0 && figure(catchup, "serves") > 0.0, "{catchup}");
    for point in [snapshot, catchup] {
        assert!(figure(point, "snapshot_bytes") > 64.0 * keys, "all keys are in it: {point}");
    }
    let seconds: Vec<&Value> = points(4).iter().map(|point| &point["cause"]).collect();
    assert_eq!(seconds, (1..=8).collect::<Vec<u64>>(), "{told}");
    for point in points(4) {
        assert!(figure(point, "memory") > 0.0 && figure(point, "disk") > 64.0 * keys, "{point}");
    }
}

#[test]
fn what_was_measured_is_kept_when_descriptors_end_a_series() {
    let program = env!("CARGO_BIN_EXE_growth");
    let script =
        format!("ulimit -Sn 300 && ulimit -Hn 1000 && exec {program} series --quick --only idle");
    let output = Command::new("sh").args(["-c", &script]).output().expect("it runs");
    assert_eq!(output.status.code(), Some(2), "{output:?}");
    assert!(
        text(&output.stderr).contains("a load beside 1000 idle connections needs"),
        "{output:?}"
    );
    let lines: Vec<&str> = text(&output.stdout).lines().collect();
    let begins = |text: &str| lines.iter().any(|line| line.starts_with(text));
    assert!(begins("0  ") && begins("100  ") && !begins("1,000  "), "{lines:?}");
    assert!(begins("ended early: a load beside 1000 idle connections"), "{lines:?}");
}
