//! Runs the examples of all rows, and some more forms, on extreme data. Each argument in turn is
//! replaced by extreme operands, and the last ones are repeated.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use machine::{Applied, StateMachine};
use messages::{Level, LogIndex, LogTime};
use store::arguments::{self, Arguments};
use store::{Store, rows, transactions};

use crate::{Cost, cpu_time, slowest_first};

type Words = Vec<Vec<u8>>;

/// Fills the keys that the examples name. It follows the definitions of one of [`DATA`].
const FILL: &str = "local call = redis.call
    for _, key in ipairs({'a', 'b', 'c', 'counter', 'text'}) do call('set', key, text) end
    call('xgroup', 'create', 'x', 'g', 0, 'mkstream')
    for i = 1, count do
        local member = prefix .. i
        call('rpush', 'l', member) call('sadd', 's', member) call('hset', 'h', member, member)
        call('zadd', 'z', score * i, member) call('geoadd', 'g', i % 50, i % 47, member)
        call('xadd', 'x', i, 'f', member) call('pfadd', 'p', member) call('set', member .. ':', 1)
        if crowded then
            call('xgroup', 'create', 'x', member, 0) call('hexpire', 'h', 1e6, 'fields', 1, member)
            call('xreadgroup', 'group', 'g', member, 'count', 1, 'streams', 'x', '>')
        end
    end
    call('xreadgroup', 'group', 'g', 'a', 'count', math.floor(count / 2), 'streams', 'x', '>')
    for from, to in pairs({l = 'm', s = 't', z = 'y', x = 'w', p = 'q'}) do call('copy', from, to) end";

/// Kinds of data, each with its `count, prefix, score, text, crowded`.
const DATA: [(&str, &str); 5] = [
    ("many elements", "30000, '', 1, ('ab'):rep(5e5)"),
    ("few elements", "120, '', 1.1e-300, '1e4900'"),
    ("long elements", "8, ('a'):rep(2^17), 0, ('a'):rep(2000)"),
    ("similar elements", "1000, ('a'):rep(1000), 0, ('1'):rep(4900)"),
    ("many groups and deadlines", "3000, '', 1.1e300, '1', true"),
];

/// Options that the examples lack. A word with `*` and a number stands for so many copies.
const FORMS: &str = "keys *a*a*b; scan 0 match *a*a*b count 1000; sscan s 0 match *b count 1000; \
    hscan h 0 match *b count 1000; zscan z 0 count 1000; lpos l 0 rank -1 count 0; lrem l -1 0; \
    lindex l 15000; lcs a b idx; bitcount a 1 -2 bit; bitpos a 0 1 -2 bit; bitop not c a; \
    bitop and c a*200; bitfield a get i64 9; getrange a 0 -1; set a 1 ifdeq 0000000000000000; \
    sort l alpha limit 0 1; sort l by *: limit 0 1; sort z by *: alpha get *: store m; \
    sort_ro s by h->* alpha limit 0 1; sinter s*200; sunion s*200; sdiff s t*200; \
    sintercard 200 s*200; zunion 200 z*200; zinter 200 z*200; zdiff 200 z*200; \
    zunion 200 none*200 weights 2.4703282292062327209e-324*200; zmscore z 1; \
    zunion 2 z y weights 1e-10 3 withscores; zrange z 0 -1 withscores; zpopmin z 1000; \
    zrangebyscore z -inf +inf limit 20000 1; zrangebylex z - + limit 900 1; zrank z 1 withscore; \
    zrandmember z 1000 withscores; hrandfield h 1000 withvalues; spop s 1000; lpop l 1000; \
    zremrangebyrank z 0 -2; geopos g 1; geodist g 1 2; geohash g 1; \
    geosearch g fromlonlat 20 20 byradius 9000 km asc withcoord withdist; \
    geosearch g fromlonlat 20 20 bybox 9000 9000 km count 1; \
    geosearch g bypolygon 200 0 0 40 0 40 40 1*394; pfcount p*200; pfmerge q p*200; pfcount p; \
    xrange x - +; xrevrange x + - count 1; xinfo stream x full count 0; xread streams x*200 0*200; \
    xpending x g idle 999999999 - + 1; xautoclaim x g b 0 - count 1000 justid; \
    xreadgroup group g a streams x 0; xgroup destroy x g; xgroup delconsumer x g a; \
    xgroup setid x g 0; xtrim x minid 2; xtrim x maxlen 0 acked; xtrim x maxlen 0 delref; \
    xadd x maxlen 0 acked * f 1; xdelex x acked ids 200 1*200; xackdel x g delref ids 200 1*200; \
    hexpire h 100 fields 200 1*200; hincrbyfloat h 1 1; memory usage h samples 0; dump h; dump z; \
    dump x; dump l; copy h k replace; rename h k; move h 1; del h l s z x; type h; eval return(1) 0";

/// Time for which each case runs, and for which the slowest ones of each command run again.
const BRIEFLY: Duration = Duration::from_micros(50);
const AT_LENGTH: Duration = Duration::from_millis(2);
const RUN_AGAIN: usize = 3;

fn operands() -> Words {
    let short = "0 1 -1 1000000 -1000000 1e4900 1e-4900 1.2345678901234567e-300 \
        2.4703282292062327209e-324 *a*a*a*b"
        .split(' ');
    let long = ["1".repeat(4900), "a".repeat(1000) + "1", "a".repeat(1 << 17) + "1"];
    short.map(str::to_owned).chain(long).map(String::into_bytes).collect()
}

fn forms() -> BTreeSet<Words> {
    // The first draw chooses the example.
    let examples = rows::runnable().filter(|row| !row.is_link_command()).flat_map(|row| {
        (0..4).map(|example| {
            let mut draws = [example].into_iter().chain(0..);
            row.example(&mut |bound| draws.next().unwrap_or(0) % bound)
        })
    });
    let copies = |word: &str| {
        let counted = word.split_once('*').and_then(|(it, count)| Some((it, count.parse().ok()?)));
        let (word, count) = counted.unwrap_or((word, 1));
        vec![word.as_bytes().to_vec(); count]
    };
    examples.chain(FORMS.split("; ").map(|it| it.split(' ').flat_map(copies).collect())).collect()
}

fn variants(form: &Words, operands: &Words) -> Vec<Words> {
    let mut all = Vec::new();
    for place in 1..form.len().min(9) {
        let with = |operand: &Vec<u8>| {
            let mut words = form.clone();
            words[place].clone_from(operand);
            words
        };
        all.extend(operands.iter().map(with));
    }
    for count in 1..form.len().min(5) {
        let last = form[form.len() - count..].iter().cycle().take(200 * count);
        all.push(form.iter().chain(last).cloned().collect());
    }
    // The others do not run, and the size of a request bounds the time for refusing them.
    all.retain(|words| {
        rows::resolve(Arguments::decode_unchecked(&encode(words)), Level::NEWEST).is_ok()
    });
    all
}

fn encode(words: &[impl AsRef<[u8]>]) -> Vec<u8> {
    arguments::encode(words.iter().map(AsRef::as_ref))
}

struct Node {
    store: Store,
    index: u64,
    reply: Vec<u8>,
}

impl Node {
    fn filled(level: Level, data: &str) -> Node {
        let mut node = Node { store: Store::new(), index: 0, reply: Vec::new() };
        node.store.raise_level(level);
        let script = format!("local count, prefix, score, text, crowded = {data} {FILL}");
        node.apply(&encode(&["eval", &script, "0"]));
        assert_eq!(String::from_utf8_lossy(&node.reply), "$-1\r\n");
        node
    }

    fn apply(&mut self, request: &[u8]) -> Cost {
        self.index += 1;
        let at = Applied { index: LogIndex(self.index), place: 0, time: LogTime(1 << 50) };
        self.store.advance(at);
        self.reply.clear();
        let started = cpu_time();
        self.store.apply(at, request, &mut self.reply);
        Cost { time: cpu_time() - started, steps: self.store.steps_of_entry() }
    }

    /// Repeats a command in a transaction, whose last command has it rolled back.
    fn measure(&mut self, words: &Words, long_enough: Duration) -> Cost {
        let (command, refused) = (encode(words), encode(&["setrange", "huge", "99999999", "x"]));
        let mut count = 1;
        loop {
            let commands = std::iter::repeat_n(&command[..], count).chain([&refused[..]]);
            let cost = self.apply(&transactions::encode(Vec::new(), commands));
            assert!(self.reply.starts_with(b"-EXECABORT"), "{}", shown(words));
            if cost.time >= long_enough || count * command.len() > 8 << 20 {
                return cost;
            }
            count *= 4;
        }
    }

    fn slowest(&mut self, forms: &[Words], operands: &Words) -> Option<(Cost, Words)> {
        let mut cases = Vec::new();
        for form in forms {
            let cost = self.measure(form, BRIEFLY);
            // Operands hardly matter beside so much work on the data.
            let variants =
                if cost.time < AT_LENGTH { variants(form, operands) } else { Vec::new() };
            cases.extend(variants.into_iter().map(|words| (self.measure(&words, BRIEFLY), words)));
            cases.push((cost, form.clone()));
        }
        cases.sort_by(slowest_first);
        let again = cases.into_iter().take(RUN_AGAIN);
        // Repeating a command dilutes work that only its first call has.
        let runs = again.flat_map(|(_, words)| [(BRIEFLY, words.clone()), (AT_LENGTH, words)]);
        let best = |(time, words): (_, Words)| {
            let runs = [(); 3].map(|()| (self.measure(&words, time), words.clone()));
            runs.into_iter().max_by(slowest_first)
        };
        runs.filter_map(best).min_by(slowest_first)
    }
}

fn shown(words: &Words) -> String {
    let word = |word: &Vec<u8>| match word.len() {
        ..30 => word.escape_ascii().to_string(),
        length => format!("<{length} of {}>", word[..1].escape_ascii()),
    };
    let more = if words.len() > 12 { format!(" ... {} words", words.len()) } else { String::new() };
    Vec::from_iter(words.iter().take(12).map(word)).join(" ") + &more
}

/// Returns the slowest case of each command whose name begins with `text`.
pub fn search(level: Level, text: &str) -> Vec<(Cost, String)> {
    let (mut by_name, operands) = (BTreeMap::<_, Vec<_>>::new(), operands());
    for form in forms().into_iter().filter(|form| form[0].starts_with(text.as_bytes())) {
        by_name.entry(form[0].clone()).or_default().push(form);
    }
    let mut nodes = DATA.map(|(kind, data)| (kind, Node::filled(level, data)));
    let slowest = by_name.values().filter_map(|forms| {
        let started = cpu_time();
        let found = nodes.iter_mut().flat_map(|(kind, node)| {
            let (cost, words) = node.slowest(forms, &operands)?;
            Some((cost, format!("{}  -- {kind}", shown(&words))))
        });
        let (cost, case) = found.min_by(slowest_first)?;
        eprintln!("{:.0} ns in {:.1?}: {case}", cost.nanos_per_step(), cpu_time() - started);
        Some((cost, case))
    });
    slowest.collect()
}
