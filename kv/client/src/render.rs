//! Formats replies as redis-cli does, and splits lines into words as it does. Control characters
//! are escaped, since they could control the terminal, except in [`raw`], which is for programs.

use console::split;
use console::text::{plain, quoted};

use crate::Reply;

/// Formats a reply as redis-cli prints it on a terminal, without the last line end.
pub fn reply(reply: &Reply) -> String {
    let mut text = String::new();
    write_reply(&mut text, reply, 0);
    text
}

/// Formats a reply as redis-cli prints it into a pipe, with its line ends: values unchanged,
/// nothing for nil, one line for each element of an array, and an empty line after an error.
pub fn raw(reply: &Reply) -> Vec<u8> {
    let mut bytes = Vec::new();
    write_raw(&mut bytes, reply);
    bytes.push(b'\n');
    bytes
}

fn write_raw(bytes: &mut Vec<u8>, reply: &Reply) {
    match reply {
        Reply::Status(status) => bytes.extend_from_slice(status.as_bytes()),
        Reply::Error(error) => {
            bytes.extend_from_slice(error.as_bytes());
            bytes.push(b'\n');
        }
        Reply::Integer(number) => bytes.extend_from_slice(number.to_string().as_bytes()),
        Reply::Bulk(value) => bytes.extend_from_slice(value),
        Reply::Nil => {}
        Reply::Array(replies) => {
            for (position, reply) in replies.iter().enumerate() {
                if position > 0 {
                    bytes.push(b'\n');
                }
                write_raw(bytes, reply);
            }
        }
    }
}

fn write_reply(text: &mut String, reply: &Reply, indent: usize) {
    match reply {
        Reply::Status(status) => text.push_str(&plain(status)),
        Reply::Error(error) => text.push_str(&format!("(error) {}", plain(error))),
        Reply::Integer(number) => text.push_str(&format!("(integer) {number}")),
        Reply::Bulk(bytes) => text.push_str(&quoted(bytes)),
        Reply::Nil => text.push_str("(nil)"),
        Reply::Array(replies) if replies.is_empty() => text.push_str("(empty array)"),
        Reply::Array(replies) => write_array(text, replies, indent),
    }
}

fn write_array(text: &mut String, replies: &[Reply], indent: usize) {
    let width = replies.len().to_string().len();
    for (position, reply) in replies.iter().enumerate() {
        if position > 0 {
            text.push('\n');
            text.push_str(&" ".repeat(indent));
        }
        text.push_str(&format!("{:>width$}) ", position + 1));
        write_reply(text, reply, indent + width + 2);
    }
}

/// Splits a line into words. The escapes are `\n \r \t \a \b \xHH` within `"..."`, and `\'` within
/// `'...'`. A closing quote must be followed by a space or the end.
pub fn split_words(line: &str) -> Result<Vec<Vec<u8>>, String> {
    let is_space = |byte: u8| byte.is_ascii_whitespace();
    Ok(split::words(line.as_bytes(), is_space, is_space)?)
}
