//! Recognizes requests of other protocols. A browser, or a server that connects to addresses given
//! by strangers, can be made to send such requests here, with lines that would run as commands.
//! Must never reject requests of Redis clients, nor lines that people are likely to type into a
//! plain connection.

use crate::commands;

/// Maximum number of bytes of a non-Redis request that are logged.
pub const MAX_LOGGED_BYTES: usize = 100;

/// First words of conversations in other protocols, none of which is a command of Redis.
const FIRST_WORDS: [(&[u8], &str); 5] =
    [(b"POST", "HTTP"), (b"EHLO", "SMTP"), (b"HELO", "SMTP"), (b"LHLO", "SMTP"), (b"USER", "FTP")];

/// Returns whether a request's name is one of the two that browsers send and no Redis client uses.
/// Redis, too, closes the connection for them.
pub fn is_http_keyword(name: &[u8]) -> bool {
    matches!(name.len(), 4 | 5)
        && (name.eq_ignore_ascii_case(b"post") || name.eq_ignore_ascii_case(b"host:"))
}

/// Returns the protocol whose requests begin with this byte, or `None` if a text in any language
/// can begin with it. Bytes that arrow keys and delete keys send count as text.
pub fn detect_by_first_byte(byte: u8) -> Option<&'static str> {
    match byte {
        0x08..=0x0d | 0x1b | b' '..=0x7f | 0xc2..=0xf4 => None,
        0x16 => Some("TLS"),
        _ => Some("a binary protocol"),
    }
}

/// Returns the protocol of a line, given without its `\n`, or `None` if it may be a Redis request.
pub fn detect_by_line(line: &[u8]) -> Option<&'static str> {
    let words = line.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty());
    let words: Vec<&[u8]> = words.collect();
    let name = words.first()?;
    if is_http_header(name) || is_http_request_line(&words) {
        return Some("HTTP");
    }
    if is_memcached_storage_command(&words) {
        return Some("memcached");
    }
    let opening = FIRST_WORDS.iter().find(|(opening, _)| name.eq_ignore_ascii_case(opening));
    opening.map(|(_, protocol)| *protocol)
}

/// Returns whether a line that begins with this word is an HTTP header, such as `Host: n1` or
/// `Host:n1`. No Redis command has a colon in its name.
fn is_http_header(word: &[u8]) -> bool {
    let name = word.split(|byte| *byte == b':').next().unwrap_or_default();
    let is_token = |byte: &u8| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(byte);
    !name.is_empty() && name.len() < word.len() && name.iter().all(is_token)
}

/// Returns whether a line is an HTTP request line, `METHOD target HTTP/1.1`. A web page that
/// reaches this node by DNS rebinding can choose any method, even `SET`. So a line that begins with
/// a command counts, too, if its target is a path, `*` or a URL. `SET a HTTP/1.1` remains a
/// command.
fn is_http_request_line(words: &[&[u8]]) -> bool {
    let [method, target, .., version] = words else { return false };
    let versioned = version.get(..5).is_some_and(|begin| begin.eq_ignore_ascii_case(b"HTTP/"))
        && version.get(5).is_some_and(u8::is_ascii_digit);
    let is_target = matches!(target.first(), Some(b'/' | b'*'))
        || target.windows(3).any(|bytes| bytes == b"://");
    versioned && (is_target || !is_command(method))
}

fn is_command(name: &[u8]) -> bool {
    store::rows::find(name).is_some() || commands::find(name).is_some()
}

/// Returns whether a line is a memcached request that is followed by data:
/// `set key flags time bytes` or `ms key bytes`. Redis would refuse only the line, and run the data
/// as commands.
fn is_memcached_storage_command(words: &[&[u8]]) -> bool {
    let is_number = |word: &&[u8]| {
        let digits = word.strip_prefix(b"-").unwrap_or(word);
        !digits.is_empty() && digits.iter().all(u8::is_ascii_digit)
    };
    let [name, _, numbers @ ..] = words else { return false };
    let numbers = match numbers {
        [numbers @ .., b"noreply"] => numbers,
        numbers => numbers,
    };
    let wanted = match &name.to_ascii_lowercase()[..] {
        b"set" | b"add" | b"replace" | b"append" | b"prepend" => 3,
        b"cas" => 4,
        b"ms" => return numbers.first().is_some_and(is_number),
        _ => return false,
    };
    numbers.len() == wanted && numbers.iter().all(is_number)
}
