//! Groups the subcommands in `raft --help` by task, which clap cannot do.

const HEADING: &str = "SUBCOMMANDS:\n";

const GROUPS: [(&str, &[&str]); 8] = [
    ("Try it", &["demo", "run"]),
    ("Run a node", &["serve", "check-config", "init"]),
    ("Use the data", &["proxy", "cli", "watch"]),
    ("Diagnose", &["status", "doctor", "clients", "web", "why-leader", "why-no-leader", "verify"]),
    ("Change the cluster", &["member", "transfer", "takeover", "upgrade", "set", "snapshot"]),
    ("Back up and recover", &["backup", "archive", "inspect", "restore", "import", "recover"]),
    ("Migrate from Redis", &["follow", "switch"]),
    (
        "Other",
        &[
            "bench",
            #[cfg(feature = "grpc")]
            "conformance",
            "completions",
        ],
    ),
];

pub fn is_subcommand(word: &str) -> bool {
    GROUPS.iter().any(|(_, names)| names.contains(&word))
}

/// Groups the subcommands in the top-level help, and returns a subcommand's help unchanged. The
/// list contains no empty line, since scripts that parse it would stop there.
pub fn grouped(help: &str) -> String {
    let parts = help.split_once(HEADING).filter(|(head, _)| head.contains(" raft <SUBCOMMAND>"));
    let Some((head, (list, tail))) = parts.and_then(|it| Some((it.0, it.1.split_once("\n\n")?)))
    else {
        return help.to_owned();
    };
    let mut rest = Vec::from_iter(list.lines());
    let mut lines = Vec::new();
    for (title, names) in GROUPS {
        lines.push(format!("  {title}:"));
        for name in names {
            let own = rest.extract_if(.., |line| line.split_whitespace().next() == Some(name));
            lines.extend(own.map(str::to_owned));
        }
    }
    lines.extend(rest.into_iter().map(str::to_owned));
    format!("{head}{HEADING}{}\n\n{tail}", lines.join("\n"))
}
