//! `used_memory` beside what a counting allocator sees, for every type after any history.

use rand::RngExt;
use states::random::SplitMix64;

use crate::limits::Node;

/// The commands of a type that add, overwrite and remove an element. `K` is the key, `N` the
/// element's number, `P` its place, `R` a random number, `V` a new value, and `M` a member that
/// follows from `N`.
const TYPES: [[&str; 3]; 11] = [
    ["set|K:N|V", "set|K:N|V", "del|K:N"],
    ["set|K:M|V|ex|9999R", "append|K:M|V", "del|K:M"],
    ["hset|K|N|V", "hset|K|N|V", "hdel|K|N"],
    ["hsetex|K|ex|9999R|fields|1|N|V", "hsetex|K|keepttl|fields|1|N|V", "hdel|K|N"],
    ["hset|K|M|V;hexpire|K|99999|fields|1|M", "hset|K|M|V", "hdel|K|M"],
    ["rpush|K|V", "lset|K|P|V", "lset|K|P|-;lrem|K|-1|-"],
    ["sadd|K|M", "sadd|K|M", "srem|K|M"],
    ["zadd|K|N|M", "zadd|K|R|M", "zrem|K|M"],
    ["xadd|K|N|f|V", "xlen|K", "xdel|K|N"],
    ["xadd|K|N|M|V;xgroup|create|K|g|0", "xreadgroup|group|g|c|count|1|streams|K|>", "xdel|K|N"],
    [
        "xgroup|create|K|g|0|mkstream;xadd|K|N|f|V",
        "xreadgroup|group|g|M|count|1|streams|K|>",
        "xgroup|delconsumer|K|g|M;xdel|K|N",
    ],
];

const SIZES: [usize; 12] = [0, 1, 1, 8, 30, 70, 100, 500, 1_400, 2_100, 4_100, 9_000];

/// Keys of one type and shape.
struct Data {
    node: Node,
    random: SplitMix64,
    keys: usize,
    /// The sizes of even and odd members.
    members: [usize; 2],
    allocated: i64,
}

impl Data {
    /// Runs commands on these elements, as places and numbers, of each key.
    fn run(&mut self, commands: &str, elements: &[(usize, usize)], values: [usize; 2]) {
        let measured = allocation_counter::measure(|| {
            for (key, &(place, number)) in
                (0..self.keys).flat_map(|key| elements.iter().map(move |it| (key, it)))
            {
                let expand = |letter| match letter {
                    'K' => key.to_string(),
                    'N' => number.to_string(),
                    'P' => place.to_string(),
                    'R' => self.random.random_range(0..10_000).to_string(),
                    'V' => "v".repeat(values[number % 2]),
                    'M' => number.to_string() + &"m".repeat(self.members[number % 2]),
                    other => other.to_string(),
                };
                for command in String::from_iter(commands.chars().map(expand)).split(';') {
                    let reply = self.node.run(command);
                    assert!(!reply.starts_with("-ERR"), "{commands}: {reply}");
                }
            }
        });
        self.allocated += measured.bytes_current;
    }
}

/// Returns a description of each moment at which too much was allocated.
fn excesses([add, overwrite, remove]: [&str; 3], seed: u64) -> Vec<String> {
    /// What a store allocates whatever it holds, such as the first bucket of its table.
    const FIXED: i64 = 8 << 10;
    let mut random = SplitMix64::new(seed);
    let mut sizes = || {
        let [one, other] = [(); 2].map(|()| SIZES[random.random_range(0..SIZES.len())]);
        [one, if random.random() { one } else { other }]
    };
    let [first, second] = [sizes(), sizes()];
    let count = [2, 5, 40, 130, 200, 1_000][random.random_range(0..6)];
    let (node, keys) = (Node::new(), (2_000 / count).min(200));
    let mut data = Data { node, random: SplitMix64::new(seed), keys, members: first, allocated: 0 };
    let (mut numbers, mut found) = (Vec::from_iter(1..=count), Vec::new());
    let mut step = |commands: &str, elements: Vec<(usize, usize)>, values| {
        data.run(commands, &elements, values);
        let (allocated, used) = (data.allocated, data.node.gauge().used as i64);
        found.extend((2 * (allocated - FIXED) > 3 * used).then(|| {
            format!(
                "{commands}, seed {seed} ({count} of {first:?}, {second:?}): {allocated} for {used}"
            )
        }));
    };
    let all = |numbers: &[usize]| Vec::from_iter(numbers.iter().copied().enumerate());
    step(add, all(&numbers), first);
    step(overwrite, all(&numbers), second);
    while numbers.len() > 1 {
        let way = random.random_range(0..3);
        let mut gone = all(&numbers);
        gone.retain(|(place, _)| {
            [place % 2 == 0, *place < numbers.len() / 2, random.random()][way]
        });
        gone.reverse();
        gone.iter().for_each(|(place, _)| _ = numbers.remove(*place));
        step(remove, gone, second);
    }
    found
}

#[test]
#[ignore = "slow"]
fn no_type_allocates_more_than_half_again_as_much_as_it_counts_for() {
    let seeds = std::env::var("SEEDS").map_or(6, |seeds| seeds.parse().unwrap());
    let runs = TYPES.into_iter().cycle().zip(0..seeds * TYPES.len() as u64);
    let found = Vec::from_iter(runs.flat_map(|(commands, seed)| excesses(commands, seed)));
    assert!(found.is_empty(), "{}", found.join("\n"));
}

#[test]
fn a_sorted_set_stores_a_long_member_once() {
    /// The bytes for such a member in Redis 7.4.
    const IN_REDIS: i64 = 593;
    let (node, random) = (Node::new(), SplitMix64::new(1));
    let mut data = Data { node, random, keys: 1, members: [496; 2], allocated: 0 };
    for _ in 0..2 {
        data.run("zadd|K|R|M", &Vec::from_iter((1_000..3_000).enumerate()), [0; 2]);
        let each = [data.allocated, data.node.gauge().used as i64].map(|bytes| bytes / 2_000);
        assert!(each.iter().all(|bytes| 10 * bytes <= 12 * IN_REDIS), "{each:?}");
    }
}
