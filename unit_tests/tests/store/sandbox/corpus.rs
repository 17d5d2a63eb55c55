//! Calls every function of the sandbox with many arguments, and runs the scripts of `corpus.txt`
//! under many limits. Released levels must keep their replies, steps and memory, and level 14 must
//! have the replies of level 13.

use super::shortcuts::SHOW;
use super::*;

type Level = fn(u32, usize) -> Budget;

const RELEASED: [Level; 4] = [
    |steps, _| Budget::new(steps),
    Budget::for_level_10,
    Budget::for_level_11,
    Budget::for_level_12,
];

const STEPS: u32 = 1 << 22;
const MEMORY: usize = 4 << 20;

/// For each function and script, a digest for each of [`RELEASED`], recorded on Linux before calls
/// became direct. They are replicated state.
const DIGESTS: &str = include_str!("corpus_digests.txt");

const FUNCTIONS: &str = "assert collectgarbage error getmetatable ipairs (ipairs({})) load \
    loadstring next pairs pcall rawequal rawget rawset select setmetatable tonumber tostring type \
    unpack xpcall coroutine.create coroutine.resume coroutine.running coroutine.status \
    coroutine.wrap string.byte string.char string.find string.format string.gmatch string.gsub \
    string.len string.lower string.match string.rep string.reverse string.sub string.upper \
    table.concat table.foreach table.foreachi table.getn table.insert table.maxn table.remove \
    table.sort math.abs math.acos math.asin math.atan math.atan2 math.ceil math.cos math.cosh \
    math.deg math.exp math.floor math.fmod math.frexp math.ldexp math.log math.log10 math.max \
    math.min math.modf math.pow math.rad math.random math.randomseed math.sin math.sinh math.sqrt \
    math.tan math.tanh bit.arshift bit.band bit.bnot bit.bor bit.bswap bit.bxor bit.lshift bit.rol \
    bit.ror bit.rshift bit.tobit bit.tohex struct.pack struct.size struct.unpack cjson.decode \
    cjson.decode_invalid_numbers cjson.decode_max_depth cjson.encode cjson.encode_max_depth \
    cjson.encode_number_precision cjson.encode_sparse_array cmsgpack.pack cmsgpack.unpack \
    cmsgpack.unpack_limit cmsgpack.unpack_one redis.acl_check_cmd redis.call redis.error_reply \
    redis.log redis.pcall redis.set_repl redis.setresp redis.sha1hex redis.status_reply \
    (function(a,b)return(a^b)end) (function(a,b)return{[a]=b}end)";

const VALUES: &str = r"nil, false, 0, 1, 3, -1, 2.5, 2 ^ 29, -1e300, '', '#', ' 0x10 ', 'i2c0',
    '%d+ (%a)', '%5.1f|%s', '12 a\0\255b', '[1,{}]', {1, nil, 3, a = 4, [3.5] = 5}, {3, 1, 2}, bit,
    setmetatable({'b', 'a'}, {__index = type}), function(a, b) return b end, cjson.null";
const VALUE_COUNT: usize = 23;

/// Answers a command with its last word. Notes the words, and what the run has left.
#[derive(Default)]
struct Recorder {
    seen: Vec<u8>,
    counts: Vec<u8>,
}

impl ScriptHost for Recorder {
    fn call(
        &mut self,
        words: &CommandBuffer,
        budget: &Budget,
        reply: &mut Vec<u8>,
    ) -> Result<(), Exhausted> {
        words.iter().for_each(|word| self.seen.extend([word, b" "].concat()));
        self.counts.extend(format!("{} {} ", budget.steps_left(), budget.bytes_left()).bytes());
        reply.extend(words.iter().last().unwrap());
        Ok(())
    }

    fn permits(&self, words: &CommandBuffer) -> Option<bool> {
        (words.iter().len() > 1).then_some(true)
    }
}

struct Script {
    /// What stands for it in [`DIGESTS`].
    name: String,
    source: std::sync::Arc<[u8]>,
    sha: Sha,
}

impl Script {
    /// A source that begins with `--library` defines the function `f`.
    fn new(name: &str, source: &str) -> Script {
        Script { name: name.into(), source: source.as_bytes().into(), sha: sha(source.as_bytes()) }
    }

    fn run(&self, engine: &Engine, numbers: &[usize], budget: Budget, recorder: &mut Recorder) {
        let texts: Vec<_> = numbers.iter().map(usize::to_string).collect();
        let arguments: Vec<_> = texts.iter().map(String::as_bytes).collect();
        let run = Run {
            program: Program { sha: self.sha, source: &self.source },
            function: self.source.starts_with(b"--library").then_some("f"),
            keys: &[b"key"],
            arguments: &arguments,
            seed: 1,
        };
        let mut reply = Vec::new();
        let ended = engine.run(run, recorder, &budget, &mut reply);
        recorder.seen.extend(ended.map_or_else(|ended| format!("{ended:?}").into(), |()| reply));
        recorder.counts.extend(format!("{} ", budget.steps_left()).bytes());
    }
}

/// Scripts that take a way of calling their function, and the positions of its arguments in
/// [`VALUES`]. The way decides how an error names the function and its line.
fn callers() -> impl Iterator<Item = Script> {
    FUNCTIONS.split(' ').map(|function| {
        let source = format!(
            "{SHOW} local all, given = {{{VALUES}}}, {{}}
            for at = 2, #ARGV do given[at - 1] = all[ARGV[at] + 1] end
            local function named(...) return {function}(...) end
            local function try(...)
                if ARGV[1] == '0' then return pcall({function}, ...) end
                if ARGV[1] == '1' then return pcall(named, ...) end
                return coroutine.resume(coroutine.create(named), ...)
            end
            redis.call(show(try(unpack(given, 1, #ARGV - 1))), show(given[1]), math.random(99), ':1\\r\\n')"
        );
        Script::new(function, &source)
    })
}

/// All lists of up to two arguments, and some longer ones.
fn argument_lists() -> impl Iterator<Item = Vec<usize>> {
    let lists = |length: u32, stride: usize| {
        (0..VALUE_COUNT.pow(length)).step_by(stride).map(move |number| {
            let positions = (0..length).map(|at| number / VALUE_COUNT.pow(at) % VALUE_COUNT);
            [number % 3].into_iter().chain(positions).collect()
        })
    };
    [(0, 1), (1, 1), (2, 1), (3, 61), (4, 4001)].into_iter().flat_map(move |(a, b)| lists(a, b))
}

fn scripts() -> impl Iterator<Item = Script> {
    include_str!("corpus.txt").lines().zip(1..).map(|(line, number)| {
        let source = match line.strip_prefix("library ") {
            Some(library) => format!("--library\n{library}"),
            None => format!("{SHOW} {line}"),
        };
        Script::new(&format!("corpus.txt:{number}"), &source.replace(" ~ ", "\n"))
    })
}

fn digests(script: &Script, mut run: impl FnMut(usize, &mut Recorder)) -> String {
    let digests = [0, 1, 2, 3].map(|level| {
        let mut recorder = Recorder::default();
        run(level, &mut recorder);
        String::from_utf8_lossy(&sha(&[recorder.seen, recorder.counts].concat())[..8]).into_owned()
    });
    format!("{} {}", digests.join(" "), script.name)
}

fn assert_recorded(lines: impl Iterator<Item = String>) {
    let changed: Vec<_> = lines.filter(|line| !DIGESTS.lines().any(|it| it == line)).collect();
    assert!(changed.is_empty(), "these differ from corpus_digests.txt:\n{}\n", changed.join("\n"));
}

#[test]
#[ignore = "slow"]
fn functions_keep_their_results_and_counts_at_released_levels() {
    let engines: [Engine; 4] = Default::default();
    assert_recorded(callers().map(|script| {
        digests(&script, |level, recorder| {
            for list in argument_lists() {
                script.run(&engines[level], &list, RELEASED[level](STEPS, MEMORY), recorder);
            }
        })
    }));
}

#[test]
#[ignore = "slow"]
fn scripts_keep_their_results_and_counts_at_released_levels() {
    let engines: [Engine; 4] = Default::default();
    let limits = || {
        let steps = (0..9).map(|power| (700 * 3_u32.pow(power), MEMORY));
        steps.chain((0..6).map(|power| (STEPS, 2_000 * 4_usize.pow(power))))
    };
    assert_recorded(scripts().map(|script| {
        digests(&script, |level, recorder| {
            for (steps, bytes) in limits() {
                script.run(&engines[level], &[], RELEASED[level](steps, bytes), recorder);
            }
        })
    }));
}

/// Compares level 14 with level 13, and each run at level 14 with its repetition.
fn differences(engines: &[Engine; 2], script: &Script, list: &[usize]) -> Option<String> {
    let levels = [Budget::for_level_12, Budget::for_level_14];
    let [old, new, again] = [0, 1, 1].map(|level| {
        let mut recorder = Recorder::default();
        script.run(&engines[level], list, levels[level](4 * STEPS, 4 * MEMORY), &mut recorder);
        (recorder.seen.escape_ascii().to_string(), recorder.counts)
    });
    assert!(new == again, "{} {list:?} differs when it is repeated", script.name);
    let is_ended = |seen: &str| matches!(seen, "Steps" | "Memory");
    let agree = old.0 == new.0 || (is_ended(&old.0) && is_ended(&new.0));
    (!agree).then(|| format!("{} {list:?}\n {:.600}\n {:.600}\n", script.name, old.0, new.0))
}

#[test]
#[ignore = "slow"]
fn at_level_14_functions_have_the_results_of_level_13() {
    let engines = Default::default();
    let first = |script| argument_lists().find_map(|list| differences(&engines, &script, &list));
    let differences: String = callers().filter_map(first).collect();
    assert!(differences.is_empty(), "{differences}");
}

#[test]
fn at_level_14_scripts_have_the_results_of_level_13() {
    let engines = Default::default();
    let differences: String = scripts().filter_map(|it| differences(&engines, &it, &[])).collect();
    assert!(differences.is_empty(), "{differences}");
}
