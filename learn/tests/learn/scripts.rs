//! Under each block of a script stands what the page then shows. `UPDATE_GOLDENFILES=1 cargo test
//! -p learn` rewrites that; check that the lesson's text still agrees with it.

use std::error::Error;
use std::fmt::Write as _;
use std::path::Path;

use goldenscript::{Block, Command, Context};
use learn::{Player, View};

use crate::{read, scripts, violations};

struct Reader {
    player: Player,
    blocks: usize,
    tag: Option<String>,
    /// A solution relies on a broken rule, and this build has none.
    may_skip: bool,
}

impl goldenscript::Runner for Reader {
    type Command = Command;

    fn run(&mut self, _: &Command, context: &Context) -> Result<String, Box<dyn Error>> {
        self.tag = context.tags.first().cloned().or(self.tag.take());
        Ok(String::new())
    }

    fn end_block(&mut self, _: &Block) -> Result<String, Box<dyn Error>> {
        self.blocks += 1;
        let view = self.player.play(self.blocks, "");
        assert_eq!(violations(&view), [""; 0]);
        let tag = self.tag.take();
        if !self.may_skip {
            assert!(!view.trace.contains("\nskipped\n"), "{}", view.trace);
            let is_clear = self.blocks == 1 || view.events.len() == 1;
            assert!(tag.is_some() || is_clear, "tag the event that this is about:\n{}", view.trace);
            let shown = view.events.get(view.headline).and_then(|event| event.rule);
            let shown = shown.map(|rule| format!("{rule:?}"));
            assert!(tag.is_none() || tag == shown, "{tag:?} did not act:\n{}", view.trace);
        }
        Ok(summary(&view)?)
    }
}

fn summary(view: &View) -> Result<String, std::fmt::Error> {
    let mut text = String::new();
    if let Some(event) = view.events.get(view.headline) {
        writeln!(text, "{}", event.sentence)?;
    }
    let mut nodes: Vec<(String, String)> = Vec::new();
    for node in &view.nodes {
        let unsynced = |durable| if durable { "" } else { "?" };
        let log =
            node.log.iter().flatten().map(|it| format!("{}{}", it.term, unsynced(it.durable)));
        let (role, term, log) = (node.role, node.memory.term, Vec::from_iter(log).join(" "));
        let state = format!("{role} in term {term} [{log}] commit={}", node.commit);
        match nodes.iter_mut().find(|(_, other)| *other == state) {
            Some((names, _)) => write!(names, " n{}", node.id)?,
            None => nodes.push((format!("n{}", node.id), state)),
        }
    }
    nodes.iter().try_for_each(|(names, state)| writeln!(text, "{names}: {state}"))?;
    let timers = view.nodes.iter().filter_map(|it| Some(format!("n{} in {} ms", it.id, it.timer?)));
    writeln!(text, "timers: {}", Vec::from_iter(timers).join(", "))?;
    view.requests.iter().try_for_each(|it| writeln!(text, "{}: {:?}", it.text, it.outcome))?;
    view.automatic
        .iter()
        .try_for_each(|command| writeln!(text, "Run would begin with: {command}"))?;
    Ok(text)
}

#[test]
fn every_script_does_what_is_written_down_and_violates_nothing() {
    for path in scripts() {
        let player = Player::new(&read(&path)).unwrap();
        let may_skip = is_challenge(&path);
        let mut reader = Reader { player, blocks: 0, tag: None, may_skip };
        println!("{path:?}");
        goldenscript::run(&mut reader, &path).unwrap();
    }
}

#[test]
fn every_challenge_is_named_after_a_defect() {
    let challenges = Vec::from_iter(scripts().into_iter().filter(|path| is_challenge(path)));
    assert!(challenges.len() >= 5);
    for path in challenges {
        let (_, defect) = path.file_name().unwrap().to_str().unwrap().split_once('-').unwrap();
        assert!(read(format!("../tools/defects/{defect}.patch")).contains("a/states/"));
    }
}

fn is_challenge(path: &Path) -> bool {
    path.parent().unwrap().ends_with("challenges")
}
