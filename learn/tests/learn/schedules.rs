//! The learner's moves: random ones, those that a link may hold, and what each does to a message.

use learn::{Player, View};
use proptest::prelude::*;
use proptest::sample::{Index, select};
use proptest::test_runner::RngSeed;

use crate::{count_blocks, read, scripts, violations};

fn possible(view: &View) -> Vec<&str> {
    let of_nodes = view.nodes.iter().flat_map(|node| &node.moves);
    let all = view.messages.iter().flat_map(|it| &it.moves).chain(of_nodes).chain(&view.moves);
    all.filter(|it| it.obstacle.is_none()).map(|it| it.command.as_str()).collect()
}

fn sandbox(moves: &str) -> View {
    Player::new("cluster 3\n---\n").unwrap().play(1, moves)
}

fn receivers(view: &View) -> Vec<(u64, Option<u64>)> {
    view.messages.iter().map(|message| (message.to, message.delay)).collect()
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 16,
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..Default::default()
    })]

    #[test]
    fn offered_moves_work_violate_nothing_and_can_be_undone(
        path in select(scripts()),
        start: Index,
        choices in prop::collection::vec(prop::option::weighted(0.4, any::<Index>()), 60),
    ) {
        let script = read(path);
        let (mut player, blocks) = (Player::new(&script)?, 1 + start.index(count_blocks(&script)));
        let (mut moves, mut view) = (String::new(), player.play(blocks, ""));
        let mut seen = Vec::new();
        for choice in choices {
            seen.push((moves.clone(), format!("{view:?}")));
            let chosen = choice.map(|index| *index.get(&possible(&view)));
            moves += chosen.or(view.automatic.as_deref()).unwrap_or("settle");
            moves += ",";
            view = player.play(blocks, &moves);
            prop_assert!(!view.trace.ends_with("\nskipped\n"), "{moves}");
            prop_assert_eq!(violations(&view), [""; 0], "{}", moves);
        }
        for (moves, view) in [59, 50, 49, 55, 0].map(|undone_to| &seen[undone_to]) {
            prop_assert_eq!(&format!("{:?}", player.play(blocks, moves)), view);
        }
    }

    #[test]
    fn any_other_text_is_skipped(
        text in "[^,]{0,30}|(cluster|advance|elect|empty|add) n?[0-9]{1,20}|(timeout|crash) n[04-9]|\
                 deliver (from=n1 to=n2 )?nth=[02-9]+|propose n1 value=1 bytes=[0-9]{1,19}",
    ) {
        let before = sandbox("timeout n1");
        prop_assume!(!possible(&before).contains(&text.as_str()));
        let after = sandbox(&format!("timeout n1,{text},"));
        prop_assert_eq!(after.trace, format!("> {text}\nskipped\n"));
        prop_assert_eq!(format!("{:?}", after.nodes), format!("{:?}", before.nodes));
    }
}

#[test]
fn a_message_is_dropped_duplicated_or_delayed() {
    let after = |moves: &str| receivers(&sandbox(&format!("timeout n1,{moves}")));
    assert_eq!(after("lose from=n1 to=n2 nth=1"), [(3, None)]);
    assert_eq!(after("duplicate from=n1 to=n2 nth=1"), [(2, None), (3, None), (2, None)]);
    assert_eq!(after("delay from=n1 to=n2 nth=1,advance 100"), [(3, None), (2, Some(400))]);
    let wait = ",advance 100".repeat(5);
    assert_eq!(after(&format!("delay from=n1 to=n2 nth=1{wait}")), [(3, None), (2, None)]);
}

#[test]
fn nodes_behind_a_partition_reach_each_other() {
    let view = sandbox("partition n1,partition n1 n3,timeout n1");
    assert_eq!(receivers(&view), [(3, None)]);
    assert_eq!(receivers(&sandbox("timeout n1,partition n2")), [(3, None)]);
}

#[test]
fn the_network_holds_only_so_many_messages() {
    assert_eq!(sandbox(&"timeout n1,".repeat(100)).messages.len(), 40);
}

/// Scripts can forge messages, which no move can.
#[test]
fn the_checks_notice_violations() {
    let forged_win = "timeout n2\npre_vote_reply n2 from=n3 term=0 granted=yes\nwrite n2\n\
                      vote n2 from=n3 term=1 granted=yes";
    let later_win = "timeout n2\npre_vote_reply n2 from=n3 term=1 granted=yes\nwrite n2\n\
                     vote n2 from=n3 term=2 granted=yes";
    let hears = "heartbeat n2 from=n1 term=1 round=1\nwrite n2";
    for (commands, expected) in [
        (forged_win.to_owned(), "Both n1 and n2 were elected in term 1."),
        (format!("{forged_win}\npropose n2 value=2"), "have 2@1, but different logs."),
        (format!("{hears}\n{later_win}"), "n2 leads term 2 without the committed entry 1@1"),
        (
            format!("{hears}\n{later_win}\nwrite n2\nmatched n2 from=n3 term=2 at=1"),
            "n2 commits the entry 1@2 (no-op) in place of the committed entry 1@1 (no-op).",
        ),
        (
            format!(
                "{forged_win}\nwrite n2\nmatched n2 from=n3 term=1 at=1\nread n2\n\
                     echo n2 from=n3 term=1 round=2"
            ),
            "n2 reads at index 1, after 2 was committed.",
        ),
    ] {
        let start = "cluster 3\npartition n2\nelect n1\npropose n1 value=1\nsettle";
        let view = Player::new(&format!("{start}\n{commands}\n---\n")).unwrap().play(1, "");
        let found = violations(&view);
        assert!(found.iter().any(|it| it.contains(expected)), "{found:?}, not {expected}");
    }
}
