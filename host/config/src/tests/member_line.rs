//! The members in one line, with which nodes form their cluster themselves.

use std::path::Path;

use crate::members::line::parse;
use crate::members::this_host::{Location, Unidentified, choose, identify};
use crate::{Config, MEMBERS_VARIABLE, Unavailable};

const SECRET: &str = "cluster.secret = '0123456789abcdef0123'\n";

/// Reads the file of node `a` with these further lines, and with the variable of the members.
fn read(lines: &str, variable: &str) -> Result<Config, String> {
    let text = format!("node = {{ name = 'a', data = 'd' }}\n{lines}");
    let environment = |name: &str| (name == MEMBERS_VARIABLE).then(|| variable.to_owned());
    let loaded = crate::read(Path::new("f"), &text, environment, &[]);
    loaded.map(|loaded| loaded.config).map_err(|error| error.to_string())
}

#[test]
fn a_name_follows_from_its_own_entry() {
    let members = parse("A.example 10.0.0.2, x=c.example:8000;d.example:7002,v6=[2001:db8::1]");
    let members = members.expect("a list");
    let shown = members.iter().map(|it| format!("{} {} {}", it.name, it.client, it.peer));
    let expected = [
        "a A.example:7001 A.example:17001",
        "10.0.0.2 10.0.0.2:7001 10.0.0.2:17001",
        "x c.example:8000 c.example:18000",
        "d-7002 d.example:7002 d.example:17002",
        "v6 [2001:db8::1]:7001 [2001:db8::1]:17001",
    ];
    assert_eq!(Vec::from_iter(shown), expected);
}

#[test]
fn a_text_a_list_and_the_variable_mean_the_same() {
    let config = read(SECRET, "\"a.example, b.example,\"\r").expect("a variable");
    for members in ["'a.example,b.example'", "['a.example', 'b.example']"] {
        assert_eq!(read(&format!("{SECRET}cluster.members = {members}"), ""), Ok(config.clone()));
    }
    assert_eq!((config.protected, config.unavailable), (true, Unavailable::Loading));
    assert_eq!(read(SECRET, "a=127.0.0.2").expect("a list").client_listen, "127.0.0.2:7001");
    let config = read(SECRET, "a=192.0.2.1").expect("a list");
    assert_eq!([config.client_listen, config.peer_listen], ["0.0.0.0:7001", "0.0.0.0:17001"]);
}

#[test]
fn a_mistake_names_its_cause() {
    for (lines, members, expected) in [
        ("", "a.example", "f: cluster.secret is missing"),
        (SECRET, "a.east.example,a.west.example", "two members are called \"a\""),
        (SECRET, "a.example:60000", "'a.example:60000': expected a port up to 55535"),
        (SECRET, "a.example,[::1]", "expected a NAME= prefix"),
        (SECRET, "a=0.0.0.0", "expected an address that other hosts can reach"),
        (SECRET, "redis://a.example", "without \"redis://\""),
        (SECRET, "['a', 'b']", "without brackets or quotes"),
        (SECRET, "[a.example b.example]", "without brackets or quotes"),
        (SECRET, "b.example", "expected the name of a member: b"),
    ] {
        let error = read(lines, members).expect_err(members);
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_host_is_the_only_member_whose_address_it_has() {
    let own = |line| {
        identify(&Config { members: parse(line).expect("a list"), ..Config::default() }).ok()
    };
    assert_eq!(own("x=192.0.2.1,y=127.0.0.1").as_deref(), Some("y"));
    assert_eq!(own("x=127.0.0.1:7001,y=127.0.0.2:7002"), None);
    assert_eq!(own("x=192.0.2.1"), None);
}

#[test]
fn the_data_directory_only_decides_between_members_on_this_host() {
    use Location::{Elsewhere, Here, Unresolved};
    use Unidentified::{OwnerIsElsewhere, OwnerIsUnresolved, Several, Unlisted};
    let members = parse("a,b,c").expect("a list");
    let (a, name) = (|| members[0].clone(), str::to_owned);
    for (locations, owner, expected) in [
        ([Here, Here, Elsewhere], Some("b"), Ok(name("b"))),
        ([Here, Here, Elsewhere], None, Err(Several(vec![name("a"), name("b")]))),
        ([Elsewhere, Here, Elsewhere], Some("a"), Ok(name("b"))),
        ([Elsewhere, Here, Here], Some("a"), Err(OwnerIsElsewhere(a()))),
        ([Elsewhere; 3], Some("a"), Err(OwnerIsElsewhere(a()))),
        ([Unresolved, Here, Elsewhere], Some("a"), Err(OwnerIsUnresolved(a()))),
        ([Unresolved; 3], Some("a"), Err(OwnerIsUnresolved(a()))),
        (
            [Elsewhere, Elsewhere, Unresolved],
            Some("d"),
            Err(Unlisted { unresolved: vec![name("c")] }),
        ),
    ] {
        let located = Vec::from_iter(members.iter().zip(locations));
        assert_eq!(choose(&located, owner), expected, "{locations:?}");
    }
}
