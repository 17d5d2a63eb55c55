//! The parameters of a node's server that `CONFIG SET` changes. None may have an effect on what an
//! entry of the log does.

use std::cell::Cell;
use std::ops::RangeInclusive;
use std::time::Duration;

use console::units::{duration_in, size_in_redis};
use log::LevelFilter;
use store::export::Target;
use store::reply::parse_decimal;

/// A runtime parameter, identified by its index in [`DEFINITIONS`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Parameter(usize);

pub const SLOWLOG_THRESHOLD: Parameter = Parameter(0);
pub const SLOWLOG_LENGTH: Parameter = Parameter(1);
pub const LATENCY_THRESHOLD: Parameter = Parameter(2);
pub const IDLE_TIMEOUT: Parameter = Parameter(3);
/// The value is an index into [`LOG_LEVELS`].
pub const LOG_LEVEL: Parameter = Parameter(4);
pub const MAX_CLIENTS: Parameter = Parameter(5);
/// The value is an index into [`Target::ALL`].
pub const REPLICA_TARGET: Parameter = Parameter(6);
pub const REPLICA_DROPS: Parameter = Parameter(7);

/// Number of parameters, from the first on, that are set for the whole cluster.
const SHARED_COUNT: usize = 6;

/// The names of log levels in Redis, followed by the others that `log.level` accepts.
pub const LOG_LEVELS: [(&str, LevelFilter); 10] = [
    ("notice", LevelFilter::Info),
    ("verbose", LevelFilter::Info),
    ("debug", LevelFilter::Debug),
    ("warning", LevelFilter::Warn),
    ("nothing", LevelFilter::Off),
    ("trace", LevelFilter::Trace),
    ("info", LevelFilter::Info),
    ("warn", LevelFilter::Warn),
    ("error", LevelFilter::Error),
    ("off", LevelFilter::Off),
];

/// The values that a parameter accepts.
enum ValueType {
    Integer(RangeInclusive<i64>),
    /// A number in this unit, or a duration with an explicit unit.
    Time(Duration, RangeInclusive<i64>),
    Size,
    Server,
    YesOrNo,
    LogLevel,
}

use ValueType::{Integer, LogLevel, Server, Size, Time, YesOrNo};

const NON_NEGATIVE: ValueType = Integer(0..=i64::MAX);
const NO_AND_YES: [&str; 2] = ["no", "yes"];
const MAX_INT: i64 = i32::MAX as i64;

/// The names, the default and the value type of each parameter.
const DEFINITIONS: &[(&[&str], i64, ValueType)] = &[
    (&["slowlog-log-slower-than"], 10_000, Time(Duration::from_micros(1), -1..=i64::MAX)),
    (&["slowlog-max-len"], 128, NON_NEGATIVE),
    (&["latency-monitor-threshold"], 0, Time(Duration::from_millis(1), 0..=i64::MAX)),
    (&["timeout"], 0, Time(Duration::from_secs(1), 0..=MAX_INT)),
    (&["loglevel"], 0, LogLevel),
    (&["maxclients"], 10_000, Integer(1..=1_000_000)),
    (&["replica-target"], Target::Redis70 as i64, Server),
    (&["replica-drop-unsupported"], 0, YesOrNo),
    // Redis chooses encodings by these. They are only remembered, for the tools that set them.
    (&["list-max-listpack-size", "list-max-ziplist-size"], -2, Integer(-MAX_INT - 1..=MAX_INT)),
    (&["list-compress-depth"], 0, Integer(0..=MAX_INT)),
    (&["hash-max-listpack-entries", "hash-max-ziplist-entries"], 512, NON_NEGATIVE),
    (&["hash-max-listpack-value", "hash-max-ziplist-value"], 64, Size),
    (&["zset-max-listpack-entries", "zset-max-ziplist-entries"], 128, NON_NEGATIVE),
    (&["zset-max-listpack-value", "zset-max-ziplist-value"], 64, Size),
    (&["set-max-intset-entries"], 512, NON_NEGATIVE),
    (&["set-max-listpack-entries"], 128, NON_NEGATIVE),
    (&["set-max-listpack-value"], 64, NON_NEGATIVE),
    (&["hll-sparse-max-bytes"], 3_000, Size),
];

impl Parameter {
    /// Returns each name with its parameter.
    pub fn all() -> impl Iterator<Item = (&'static str, Parameter)> {
        let rows = DEFINITIONS.iter().enumerate();
        rows.flat_map(|(at, (names, ..))| names.iter().map(move |name| (*name, Parameter(at))))
    }

    /// Returns the parameters that are set for the whole cluster.
    pub fn shared() -> impl Iterator<Item = Parameter> {
        (0..SHARED_COUNT).map(Parameter)
    }

    pub fn is_shared(self) -> bool {
        self.0 < SHARED_COUNT
    }

    pub fn name(self) -> &'static str {
        DEFINITIONS[self.0].0[0]
    }

    pub fn default_value(self) -> i64 {
        DEFINITIONS[self.0].1
    }

    /// Formats a value as `CONFIG GET` returns it.
    pub fn text(self, value: i64) -> String {
        match DEFINITIONS[self.0].2 {
            Integer(_) | Time(..) | Size => value.to_string(),
            Server => Target::ALL[value as usize].to_string(),
            YesOrNo => NO_AND_YES[value as usize].to_owned(),
            LogLevel => LOG_LEVELS[value as usize].0.to_owned(),
        }
    }

    /// Parses a value. The error is the reason, in the words of Redis.
    pub fn parse(self, text: &[u8]) -> Result<i64, String> {
        let (value, range) = match &DEFINITIONS[self.0].2 {
            Integer(range) => (parse_decimal(text), range),
            Time(unit, range) => (parse_decimal(text).or_else(|| duration_in(*unit, text)), range),
            Size => {
                return size_in_redis(text).ok_or_else(|| "argument must be a memory value".into());
            }
            Server => return Ok(String::from_utf8_lossy(text).parse::<Target>()? as i64),
            LogLevel => {
                let names = LOG_LEVELS.map(|(name, _)| name);
                let place = names.iter().position(|it| text.eq_ignore_ascii_case(it.as_bytes()));
                let known =
                    || format!("argument(s) must be one of the following: {}", names.join(", "));
                return Ok(place.ok_or_else(known)? as i64);
            }
            YesOrNo => {
                let place =
                    NO_AND_YES.iter().position(|it| text.eq_ignore_ascii_case(it.as_bytes()));
                return Ok(place.ok_or("argument must be 'yes' or 'no'")? as i64);
            }
        };
        let value = value.ok_or("argument couldn't be parsed into an integer")?;
        range.contains(&value).then_some(value).ok_or_else(|| {
            format!("argument must be between {} and {} inclusive", range.start(), range.end())
        })
    }
}

/// The current values of the runtime parameters.
pub struct RuntimeConfig([Cell<i64>; DEFINITIONS.len()]);

impl Default for RuntimeConfig {
    fn default() -> RuntimeConfig {
        RuntimeConfig(std::array::from_fn(|at| Cell::new(DEFINITIONS[at].1)))
    }
}

impl RuntimeConfig {
    pub fn get(&self, Parameter(at): Parameter) -> i64 {
        self.0[at].get()
    }

    pub fn set(&self, Parameter(at): Parameter, value: i64) {
        self.0[at].set(value);
    }
}
