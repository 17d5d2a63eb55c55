//! The code that the page shows is the code that it runs.

use std::collections::BTreeSet;

use learn::Player;

use crate::{count_blocks, read, scripts};

/// Returns the name, the file and the code of each excerpt.
fn excerpts() -> Vec<[String; 3]> {
    let text = read("excerpts.txt");
    let excerpt = |text: &str| {
        let (heading, code) = text.split_once('\n').unwrap();
        let [name, _title, _source, file] = Vec::from_iter(heading.split(" | "))[..] else {
            panic!("{heading}: expected name, title, source and file");
        };
        [name, file, code].map(str::to_owned)
    };
    text.split("\n== ").skip(1).map(excerpt).collect()
}

#[test]
fn every_excerpt_is_in_its_file() {
    let letters = |code: &str| String::from_iter(code.split_whitespace());
    for [name, file, code] in excerpts() {
        let source = letters(&read(format!("../{file}")));
        code.split("// ...").map(letters).fold(source.as_str(), |rest, lines| {
            rest.split_once(&lines).unwrap_or_else(|| panic!("{name}: {file} lacks {lines}")).1
        });
    }
}

#[test]
fn every_excerpt_closes_its_brackets() {
    for [name, _, code] in excerpts() {
        for [open, close] in [['{', '}'], ['(', ')']] {
            assert_eq!(code.matches(open).count(), code.matches(close).count(), "{name}: {open}");
        }
    }
}

#[test]
fn the_scripts_show_every_excerpt_and_need_no_other() {
    let mut acted = BTreeSet::new();
    for script in scripts().iter().map(read) {
        let mut player = Player::new(&script).unwrap();
        let events = (1..=count_blocks(&script)).flat_map(|blocks| player.play(blocks, "").events);
        acted.extend(events.filter_map(|event| Some(format!("{:?}", event.rule?))));
    }
    assert_eq!(acted, excerpts().into_iter().map(|[name, ..]| name).collect());
}
