//! The page of the demonstration, whose buttons run lines. Must never run a command for the store,
//! nor tell the page of a key.

use std::sync::{Mutex, PoisonError, Weak, mpsc};
use std::thread;

use client::cluster::Cluster;
use client::status;
use page::Collector;

use super::parser::Line;
use super::session::{LineResult, Session};
use crate::commands::web::{self, LOOPBACK};
use crate::diagnosis::doctor;

/// Maximum number of lines that wait while one runs.
const MOST_WAITING: usize = 4;

impl Session {
    /// Serves the page, unless that is done already, and opens it.
    pub(super) fn web(&mut self) -> anyhow::Result<String> {
        if self.url.is_none() {
            self.url = Some(self.serve_page()?);
        }
        Ok(self.url.as_deref().map(web::open).unwrap_or_default())
    }

    fn serve_page(&self) -> anyhow::Result<String> {
        let awake = self.cluster.nodes.iter().filter(|node| node.is_awake());
        let awake = Vec::from_iter(awake.map(|node| node.address.as_str())).join(",");
        anyhow::ensure!(!awake.is_empty(), super::session::NO_NODE);
        let cluster = status::ask(&mut Cluster::new(Some(&awake))?)?.cluster;
        let nodes = self.cluster.nodes.iter().map(|node| (node.name.clone(), node.address.clone()));
        let collector = Collector::start(cluster, nodes.collect());
        let (pressed, lines) = mpsc::sync_channel(MOST_WAITING);
        let (session, told, count) =
            (self.itself.clone(), collector.clone(), self.cluster.nodes.len());
        // The thread lasts as long as the process: nodes that it starts end with it.
        thread::spawn(move || lines.iter().for_each(|line: String| run(&session, &line, &told)));
        let buttons = move |line: &str| match Line::parse(line, count)?.is_of_a_button() {
            true => pressed
                .try_send(line.to_owned())
                .or(Err("earlier commands are still running".to_owned())),
            false => Err("that line is only for the prompt".to_owned()),
        };
        doctor::advise(collector.clone());
        page::serve(LOOPBACK, collector, Some(Box::new(buttons)))
    }
}

fn run(session: &Weak<Mutex<Session>>, line: &str, collector: &Collector) {
    let Some(session) = session.upgrade() else { return };
    collector.say(line, None);
    let answer = match session.lock().unwrap_or_else(PoisonError::into_inner).run(line) {
        Ok(LineResult::Text(text)) => text,
        // The further lines of a verdict have keys, and those of an error a node's log.
        Ok(LineResult::Refused(text)) => text.lines().take(1).collect(),
        Err(error) => format!("{error:#}").lines().take(1).collect(),
        Ok(LineResult::Quit) => String::new(),
    };
    collector.say(line, Some(&answer));
}
