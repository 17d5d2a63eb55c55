//! Runs the endless loops of `loops.txt`.

use std::time::Duration;

use messages::Level;
use scripting::{
    AbortReason, Budget, CommandBuffer, Engine, Exhausted, Program, Run, ScriptHost, sha,
};

use crate::{Cost, cpu_time};

const MEMORY: usize = 256 << 20;

/// Copies of a loop's body, so that the jump back does not dilute it.
const UNROLLED: usize = 16;

/// Starts the clock when the script calls it, and leaves that so many steps.
struct Starter {
    steps: u32,
    started: Option<Duration>,
}

impl ScriptHost for Starter {
    fn call(
        &mut self,
        _: &CommandBuffer,
        budget: &Budget,
        reply: &mut Vec<u8>,
    ) -> Result<(), Exhausted> {
        reply.extend(b":1\r\n");
        self.started = Some(cpu_time());
        budget.spend((budget.steps_left() - self.steps) as usize)
    }

    fn permits(&self, _: &CommandBuffer) -> Option<bool> {
        Some(true)
    }
}

fn run(level: Level, source: &str, steps: u32) -> Cost {
    let rules = match level {
        Level::ELEVENTH => Budget::for_level_11,
        Level::TWELFTH | Level::THIRTEENTH => Budget::for_level_12,
        _ => Budget::for_level_14,
    };
    let (budget, mut starter) = (rules(u32::MAX, MEMORY), Starter { steps, started: None });
    let program = Program { sha: sha(source.as_bytes()), source: &source.as_bytes().into() };
    let run = Run { program, function: None, keys: &[], arguments: &[], seed: 1 };
    let mut reply = Vec::new();
    let ended = Engine::default().run(run, &mut starter, &budget, &mut reply);
    let started =
        starter.started.filter(|_| matches!(ended, Err(AbortReason::Steps | AbortReason::Memory)));
    let started = started
        .unwrap_or_else(|| panic!("{source}: {ended:?}, {:.200}", String::from_utf8_lossy(&reply)));
    Cost { time: cpu_time() - started, steps: (steps - budget.steps_left()) as usize }
}

fn measure(level: Level, setup: &str, body: &str, steps: u32) -> Cost {
    let body = format!("do {body} end ").repeat(UNROLLED);
    let source = format!("local x, i = 0, 0 {setup} redis.call('start') while true do {body} end");
    let of_freeing = run(level, &source, 0).time;
    let cost = run(level, &source, steps);
    Cost { time: cost.time.saturating_sub(of_freeing), ..cost }
}

pub fn empty_loop(level: Level) -> Cost {
    let costs = [(); 5].map(|()| measure(level, "", "", 1 << 23));
    costs.into_iter().min_by_key(|cost| cost.time).expect("five")
}

pub fn search(level: Level, text: &str, steps: u32) -> Vec<(Cost, String)> {
    let (mut setup, mut found) = ("", Vec::new());
    for line in include_str!("loops.txt").lines().filter(|line| !line.starts_with("--")) {
        let Some(body) = line.strip_prefix("  ") else {
            setup = line;
            continue;
        };
        if setup.contains(text) || body.contains(text) {
            found.push((measure(level, setup, body, steps), format!("{body}  -- {setup:.70}")));
        }
    }
    found
}
