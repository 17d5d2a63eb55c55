//! Replaces the SQL functions whose results would differ between nodes. An authorizer could not
//! forbid them instead, because it does not see the calls in column defaults.
//!
//! A replacement must be valid only where the original is, and with the same number of arguments.
//! Otherwise it could get into a schema that other connections cannot load.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{SystemTime, UNIX_EPOCH};

use rusqlite::functions::{Context, FunctionFlags};
use rusqlite::{Connection, Error, Result, params_from_iter};

use crate::Value;

/// The name, the number of arguments, and the built-in function that computes it.
const TIME_FUNCTIONS: [(&str, i32, &str); 10] = [
    ("current_date", 0, "date"),
    ("current_time", 0, "time"),
    ("current_timestamp", 0, "datetime"),
    ("date", ANY, "date"),
    ("datetime", ANY, "datetime"),
    ("julianday", ANY, "julianday"),
    ("strftime", ANY, "strftime"),
    ("time", ANY, "time"),
    ("timediff", 2, "timediff"),
    ("unixepoch", ANY, "unixepoch"),
];
const ANY: i32 = -1;

/// These depend on the connection's history, on addresses in memory, or on the C compiler.
const FORBIDDEN: [(&str, i32); 6] = [
    ("fts3_tokenizer", 1),
    ("fts3_tokenizer", 2),
    ("fts5_locale", 2),
    ("sqlite_compileoption_get", 1),
    ("sqlite_compileoption_used", 1),
    ("total_changes", 0),
];

/// All that the replaced functions depend on.
pub struct Inputs {
    pub now: SystemTime,
    pub seed: u64,
    pub changes: u64,
    /// An empty database that still has the built-in functions.
    built_in: Connection,
}

#[derive(Clone)]
pub struct Functions(Arc<Mutex<Inputs>>);

impl Functions {
    pub fn install(connection: &Connection) -> Result<Functions> {
        let built_in = Connection::open_in_memory()?;
        let inputs = Inputs { now: UNIX_EPOCH, seed: 0, changes: 0, built_in };
        let this = Functions(Arc::new(Mutex::new(inputs)));
        this.add(connection, "changes", 0, |inputs, _| Ok(inputs.changes.cast_signed().into()))?;
        this.add(connection, "random", 0, |inputs, _| Ok(inputs.random().into()))?;
        this.add(connection, "randomblob", 1, |inputs, call| inputs.random_blob(call.get(0)?))?;
        for (name, arity, function) in TIME_FUNCTIONS {
            this.add(connection, name, arity, move |inputs, call| inputs.time(function, call))?;
        }
        for (name, arity) in FORBIDDEN {
            let flags = FunctionFlags::SQLITE_UTF8 | FunctionFlags::SQLITE_DIRECTONLY;
            let fail = move |_: &Context| Err::<Value, _>(differs(name));
            connection.create_scalar_function(name, arity, flags, fail)?;
        }
        Ok(this)
    }

    pub fn inputs(&self) -> MutexGuard<'_, Inputs> {
        self.0.lock().expect("no function panics")
    }

    fn add(
        &self,
        connection: &Connection,
        name: &str,
        arity: i32,
        function: impl Fn(&mut Inputs, &Context) -> Result<Value> + Send + 'static,
    ) -> Result<()> {
        // Without SQLITE_DETERMINISTIC, which would allow an index on date('now').
        let (this, flags) = (self.clone(), FunctionFlags::SQLITE_UTF8);
        connection.create_scalar_function(name, arity, flags, move |call| {
            function(&mut this.inputs(), call)
        })
    }
}

impl Inputs {
    /// SplitMix64. Like SQLite, it avoids the one number on which `abs` fails.
    fn random(&mut self) -> i64 {
        self.seed = self.seed.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let bits = (self.seed ^ (self.seed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (bits ^ (bits >> 31)).cast_signed().max(-i64::MAX)
    }

    fn random_blob(&mut self, length: i64) -> Result<Value> {
        if length > crate::sandbox::MAX_BYTES.into() {
            return Err(Error::UserFunctionError("string or blob too big".into()));
        }
        let bytes = std::iter::repeat_with(|| self.random().to_le_bytes()).flatten();
        Ok(Value::Blob(bytes.take(length.max(1) as usize).collect()))
    }

    /// Calls a built-in function with the replicated time in place of the current time.
    fn time(&self, function: &str, call: &Context) -> Result<Value> {
        let time_at = usize::from(function == "strftime");
        let seconds = self.now.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64();
        let now =
            || self.call("datetime", &[Value::Real(seconds), "unixepoch".into(), "subsec".into()]);
        let mut arguments = Vec::new();
        for index in 0..call.len() {
            // SQLite reads blobs as text here, and both only up to a zero byte.
            let bytes = call.get_raw(index).as_bytes().unwrap_or_default();
            let word = bytes.split(|&byte| byte == 0).next().unwrap_or_default();
            match &word.to_ascii_lowercase()[..] {
                b"now" | b"subsec" | b"subsecond" if function == "timediff" => {
                    arguments.push(now()?)
                }
                b"now" if index == time_at => arguments.push(now()?),
                b"subsec" | b"subsecond" if index == time_at => {
                    arguments.extend([now()?, "subsec".into()])
                }
                b"localtime" | b"utc" if index > time_at => return Err(differs("the time zone")),
                _ => arguments.push(call.get_raw(index).into()),
            }
        }
        if arguments.len() == time_at {
            arguments.push(now()?);
        }
        self.call(function, &arguments)
    }

    fn call(&self, function: &str, arguments: &[Value]) -> Result<Value> {
        let sql = format!("SELECT {function}({})", vec!["?"; arguments.len()].join(","));
        let mut statement = self.built_in.prepare_cached(&sql)?;
        statement.query_row(params_from_iter(arguments), |row| Ok(row.get_ref(0)?.into()))
    }
}

fn differs(what: &str) -> Error {
    Error::UserFunctionError(format!("{what} may differ between nodes").into())
}
