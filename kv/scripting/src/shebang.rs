//! The first line of a program: `#!lua flags=no-writes` or `#!lua name=library`.

/// The maximum size of the header line. It is limited because a script's header is parsed on every
/// run.
const MAX_HEADER_BYTES: usize = 1 << 10;

const FLAGS: [&str; 5] =
    ["no-writes", "allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys"];

pub(crate) const BAD_NAME: &str = "Library names can only contain letters, numbers, or \
    underscores(_) and must be at least one character long";

/// The flags of a script or a function, a bit for each. Snapshots contain the bits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Flags(pub u8);

impl Flags {
    /// Returns whether the `no-writes` flag is set.
    pub fn is_read_only(self) -> bool {
        self.0 & 1 != 0
    }

    /// Returns whether the `allow-oom` flag is set.
    pub fn ignores_memory_limit(self) -> bool {
        self.0 & 2 != 0
    }

    /// Iterates over the names of the flags that are set.
    pub fn names(self) -> impl Iterator<Item = &'static str> {
        (0..FLAGS.len()).filter(move |bit| self.0 & (1 << bit) != 0).map(|bit| FLAGS[bit])
    }

    pub(crate) fn with(self, name: &[u8]) -> Option<Flags> {
        let bit = FLAGS.iter().position(|flag| flag.as_bytes() == name)?;
        Some(Flags(self.0 | (1 << bit)))
    }
}

/// Returns the header, which may be empty, and the code. The line break stays with the code, so
/// that lines keep their numbers.
pub(crate) fn split(source: &[u8]) -> (&[u8], &[u8]) {
    let end = source
        .starts_with(b"#!")
        .then(|| source.iter().take(MAX_HEADER_BYTES).position(|byte| *byte == b'\n'));
    source.split_at(end.flatten().unwrap_or(0))
}

/// Returns the engine and the options, without their quotes.
fn parse_header(source: &[u8]) -> Option<(String, Vec<String>)> {
    let header = String::from_utf8_lossy(split(source).0);
    let mut words = header.split_ascii_whitespace().map(|word| word.replace(['"', '\''], ""));
    let is_closed = header.matches(['"', '\'']).count().is_multiple_of(2);
    Some((words.next().filter(|_| is_closed)?.split_off(2), words.collect()))
}

/// Returns the flags of a script; `None` if it has no header.
///
/// # Errors
/// The text of the error reply.
pub fn script_flags(source: &[u8]) -> Result<Option<Flags>, String> {
    if !source.starts_with(b"#!") {
        return Ok(None);
    }
    let (engine, options) = parse_header(source).ok_or("ERR Invalid script shebang")?;
    if engine != "lua" {
        return Err(format!("ERR Unexpected engine in script shebang: #!{engine}"));
    }
    let mut flags = Flags::default();
    for option in options {
        let unknown = || format!("ERR Unknown lua shebang option: {option}");
        for name in option.strip_prefix("flags=").ok_or_else(unknown)?.split_terminator(',') {
            let unexpected = || format!("ERR Unexpected flag in script shebang: {name}");
            flags = flags.with(name.as_bytes()).ok_or_else(unexpected)?;
        }
    }
    Ok(Some(flags))
}

/// Returns the name of a library.
///
/// # Errors
/// The text of the error reply.
pub fn library_name(source: &[u8]) -> Result<String, String> {
    source.strip_prefix(b"#!").ok_or("ERR Missing library metadata")?;
    let (engine, options) = parse_header(source).ok_or("ERR Invalid library metadata")?;
    let mut name = None;
    for option in &options {
        let named = option.split_once('=').filter(|(key, _)| key.eq_ignore_ascii_case("name"));
        let (_, value) =
            named.ok_or_else(|| format!("ERR Invalid metadata value given: {option}"))?;
        if name.replace(value).is_some() {
            return Err("ERR Invalid metadata value, name argument was given multiple times".into());
        }
    }
    let name = name.ok_or("ERR Library name was not given")?;
    let name = valid_name(name.as_bytes()).ok_or_else(|| format!("ERR {BAD_NAME}"))?;
    if !engine.eq_ignore_ascii_case("lua") {
        return Err(format!("ERR Engine '{engine}' not found"));
    }
    Ok(name)
}

pub(crate) fn valid_name(name: &[u8]) -> Option<String> {
    let is_valid = name.iter().all(|byte| byte.is_ascii_alphanumeric() || *byte == b'_');
    (is_valid && !name.is_empty()).then(|| String::from_utf8_lossy(name).into_owned())
}
