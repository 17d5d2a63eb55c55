//! Parses a file of cases. The head of `commands.txt` describes the format.

use anyhow::{Context, bail};

/// The words of a command, with placeholders.
pub type Command = Vec<String>;

#[derive(Debug, Default)]
pub struct Catalog {
    pub sections: Vec<Section>,
    /// The commands and Lua functions that are deliberately not measured.
    pub omitted: Vec<String>,
}

/// Cases that share their data.
#[derive(Debug)]
pub struct Section {
    pub name: String,
    pub sizes: Vec<usize>,
    pub preparations: Vec<Preparation>,
    pub cases: Vec<Case>,
}

#[derive(Debug)]
pub enum Preparation {
    Once(Command),
    /// Sent for each number up to the size.
    Each(Command),
    /// Sent by each of as many further connections as the size says, which then stay open.
    Clients(Command),
    /// The reply becomes the value of a placeholder.
    Let(String, Command),
}

#[derive(Debug)]
pub struct Case {
    pub title: String,
    pub work: Work,
    pub delivery: Delivery,
    /// Whether its cost is a round of replication that Redis does not make.
    pub replicates: bool,
}

/// How the requests of a case are sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Delivery {
    #[default]
    Pipelined,
    /// One by one, on a new connection for each repetition.
    NewConnection,
    /// The first request of each repetition blocks another connection, until the others wake it.
    Waking,
}

#[derive(Debug)]
pub enum Work {
    /// Commands that together leave the data as they found it.
    Commands(Vec<Command>),
    /// The body of a loop in a script, and the code before the loop.
    Lua { setup: String, body: String },
}

pub fn parse(text: &str) -> anyhow::Result<Catalog> {
    let mut catalog = Catalog::default();
    for (number, line) in (1..).zip(text.lines().map(str::trim)) {
        if !line.is_empty() && !line.starts_with('#') {
            parse_line(line, &mut catalog).with_context(|| format!("line {number}"))?;
        }
    }
    Ok(catalog)
}

fn parse_line(line: &str, catalog: &mut Catalog) -> anyhow::Result<()> {
    if let Some(heading) = line.strip_prefix('[') {
        let (name, sizes) = heading.split_once(']').context("expected [NAME] SIZE...")?;
        let sizes = sizes.split_whitespace().map(str::parse).collect::<Result<_, _>>()?;
        let (preparations, cases) = (Vec::new(), Vec::new());
        catalog.sections.push(Section { name: name.into(), sizes, preparations, cases });
        return Ok(());
    }
    let (keyword, rest) = line.split_once(' ').context("expected a keyword and its arguments")?;
    if keyword == "omit" {
        let (names, _reason) = rest.split_once(':').context("expected omit NAME...: REASON")?;
        catalog.omitted.extend(names.split_whitespace().map(str::to_owned));
        return Ok(());
    }
    let section = catalog.sections.last_mut().context("expected a section first")?;
    let (title, delivery) = match keyword {
        "connect" => (line, Delivery::NewConnection),
        "wake" => (line, Delivery::Waking),
        _ => (rest, Delivery::Pipelined),
    };
    let replicates = keyword == "replicate";
    let case = |work| Case { title: title.into(), work, delivery, replicates };
    match keyword {
        "once" => section.preparations.push(Preparation::Once(words(rest))),
        "each" => section.preparations.push(Preparation::Each(words(rest))),
        "clients" => section.preparations.push(Preparation::Clients(words(rest))),
        "let" => {
            let (name, command) = rest.split_once(' ').context("expected let NAME COMMAND")?;
            section.preparations.push(Preparation::Let(format!("{{{name}}}"), words(command)));
        }
        "time" | "replicate" | "connect" | "wake" => {
            section.cases.push(case(Work::Commands(rest.split("; ").map(words).collect())));
        }
        "lua" => {
            let (setup, body) = rest.split_once(" => ").unwrap_or(("", rest));
            section.cases.push(case(Work::Lua { setup: setup.into(), body: body.into() }));
        }
        _ => bail!("unknown keyword '{keyword}'"),
    }
    Ok(())
}

/// Splits at spaces, except between double quotes.
fn words(command: &str) -> Command {
    let parts = command.split('"').enumerate().flat_map(|(place, part)| match place % 2 {
        0 => Vec::from_iter(part.split_whitespace()),
        _ => vec![part],
    });
    parts.map(str::to_owned).collect()
}
