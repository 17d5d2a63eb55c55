//! Reads what rclone reports only in its log.

use std::collections::BTreeSet;
use std::path::PathBuf;

use console::text;

/// Returns the first error in rclone's log, since later ones only count them, or else the last
/// message. A message begins with a date and a time, and can have several lines.
pub fn error_from_log(log: &str) -> Option<String> {
    let mut messages = Vec::<Vec<&str>>::new();
    for line in log.lines() {
        let is_dated = line.get(..10).is_some_and(|date| date.matches('/').count() == 2);
        let words = line.split_whitespace().skip(if is_dated { 2 } else { 0 });
        match messages.last_mut() {
            Some(message) if !is_dated => message.extend(words),
            _ => messages.push(words.collect()),
        }
    }
    // Drop debug messages, which can contain passwords and keys.
    messages.retain(|words| !matches!(words.first(), Some(&("DEBUG" | "INFO"))));
    let error = messages.iter().find_map(|words| words.strip_prefix(&["ERROR", ":"]));
    let words = error.or(messages.last().map(Vec::as_slice))?;
    Some(text::plain(words.join(" ").trim_start_matches([':', ' '])))
}

/// Returns the remote paths that rclone has opened, according to its debug log. Omits those with
/// inline settings, whose credentials must not get from a configuration onto a command line.
pub fn inner_paths_from_log(log: &str) -> Vec<PathBuf> {
    let quoted = log.lines().filter_map(|line| line.split_once("Creating backend with remote "));
    let paths = quoted.filter_map(|(_, path)| serde_json::from_str::<String>(path).ok());
    let is_named_remote = |path: &String| {
        path.trim_start_matches(':')
            .split_once(':')
            .is_some_and(|(remote, _)| !remote.contains(['/', ',']))
    };
    BTreeSet::from_iter(paths.filter(is_named_remote).map(PathBuf::from)).into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_keeps_its_reason() {
        let notice = "2027/01/03 03:53:32 NOTICE: Config file \"rclone.conf\" not found\n";
        let failed = "2027/01/03 03:53:32 Failed to cat: Forbidden\n\tstatus code: 403\n";
        let expected = "Failed to cat: Forbidden status code: 403";
        assert_eq!(error_from_log(&[notice, failed].concat()).unwrap(), expected);
        let debug = "2027/01/03 03:53:32 DEBUG : Setting password=\"hush\"\n";
        assert_eq!(
            (error_from_log(debug), error_from_log(&[failed, debug].concat()).unwrap()),
            (None, expected.into())
        );
        let error = "2027/01/03 03:53:32 ERROR : a: Couldn't delete: AccessDenied\n";
        let expected = "a: Couldn't delete: AccessDenied";
        assert_eq!(error_from_log(&[notice, error, failed].concat()).unwrap(), expected);
    }

    #[test]
    fn inner_paths_are_remote_and_have_no_credentials() {
        let paths = ["vault:shop/a b", "/srv/a:b", ":crypt,password=hush:shop", "vault:shop/a b"];
        let line =
            |path| format!("2027/01/03 03:53:32 DEBUG : Creating backend with remote {path:?}\n");
        assert_eq!(inner_paths_from_log(&paths.map(line).concat()), [PathBuf::from(paths[0])]);
    }
}
