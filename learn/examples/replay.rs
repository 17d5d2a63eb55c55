//! `replay SCRIPT` plays schedules natively. It reads lines like `2 timeout n1,deliver`, with the
//! number of the script's blocks and the moves, and prints the page's JSON for each.

use std::error::Error;
use std::{env, fs, io};

use learn::Player;

fn main() -> Result<(), Box<dyn Error>> {
    let script = env::args().nth(1).ok_or("usage: replay SCRIPT")?;
    let mut player = Player::new(&fs::read_to_string(script)?)?;
    for line in io::stdin().lines() {
        let line = line?;
        let (blocks, moves) = line.split_once(' ').unwrap_or((&line, ""));
        println!("{}", serde_json::to_string(&player.play(blocks.parse()?, moves))?);
    }
    Ok(())
}
