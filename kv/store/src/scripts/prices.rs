//! What a script pays, in steps, for a command whose work exceeds the size of its arguments and its
//! reply. Prices decide where a script ends, so they must depend only on replicated state.

use messages::Level;

use crate::arguments::Arguments;
use crate::command::Command;
use crate::reply::parse_decimal;
use crate::view::View;

/// The price of a unit of [`crate::work`].
pub const OF_UNIT: usize = 16;

/// The price that is known before the command runs.
pub fn of_work(view: View, command: &Command, arguments: Arguments) -> usize {
    let lengths = || {
        let keys = command.keys.named(arguments.clone());
        keys.map(|key| view.get(key).map_or(0, <[u8]>::len))
    };
    let (keys, matching) = (view.database().pairs.len(), 4 + arguments.length() / 16);
    match command.name {
        "keys" => keys.saturating_mul(matching),
        "scan" => {
            let count = arguments.skip(1).filter_map(parse_decimal).max().unwrap_or(0);
            keys.min(100 + count.clamp(0, 1000) as usize) * (8 + matching)
        }
        "randomkey" => keys.min(100) * 8,
        "lcs" => lengths().map(|length| length + 1).fold(1, usize::saturating_mul) / 2,
        "incrbyfloat" | "hincrbyfloat" => {
            400 + (lengths().sum::<usize>() + arguments.length()) * 20
        }
        "restore" => arguments.length() * 4,
        "dump" => lengths().sum::<usize>() / 2,
        "bitop" => lengths().max().unwrap_or(0).saturating_mul(arguments.len()) / 8,
        "bitcount" | "bitpos" | "copy" | "move" | "rename" | "renamenx" | "mget" => {
            lengths().sum::<usize>() / 8
        }
        _ if command.level >= Level::NINTH => arguments.len() * OF_UNIT,
        _ => 0,
    }
}

/// The price of the string that a command may make much longer. The script pays the increase.
pub fn of_growing(view: View, command: &Command, mut arguments: Arguments) -> usize {
    match command.name {
        "setrange" | "setbit" | "bitfield" | "restore" => {
            view.get(arguments.shift()).map_or(0, <[u8]>::len) / 8
        }
        _ => 0,
    }
}
