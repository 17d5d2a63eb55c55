//! The demo's live web page, whose buttons run demo commands. Must never run a command on the
//! store, or reveal a key to the page.

use std::sync::{Mutex, PoisonError, Weak, mpsc};
use std::thread;

use client::cluster::Cluster;
use client::status;
use page::Collector;

use super::parser::{Line, Target};
use super::session::{LineResult, Session};
use crate::commands::status::verdict;
use crate::commands::web::{self, DEFAULT_LISTEN_ADDRESS, verdicts};

/// Maximum number of button commands that can be queued while one runs.
const MAX_QUEUED_COMMANDS: usize = 4;

impl Session {
    /// Starts serving the page if necessary, and opens it in the browser.
    pub(super) fn web(&mut self) -> anyhow::Result<String> {
        if self.page.is_none() {
            self.page = Some(self.serve_page()?);
            self.report_wiped();
        }
        Ok(self.page.as_ref().map(|(url, _)| web::open(url)).unwrap_or_default())
    }

    /// Tells the page, if it is served, which nodes have lost their data.
    pub(super) fn report_wiped(&self) {
        if let Some((_, collector)) = &self.page {
            self.wiped.iter().for_each(|number| collector.note_wiped(number.to_string()));
        }
    }

    /// Runs the command of a pressed button. The output is not wrapped, because the browser does
    /// that.
    fn run_button_command(&mut self, line: &str) -> anyhow::Result<LineResult> {
        match Line::parse(line, self.cluster.nodes.len()) {
            Ok(Line::Wipe(target)) => {
                let (number, _) = self.resolve(target)?;
                self.require_harmless_wipe(number)?;
            }
            // A tour must not go on as if it had killed the node.
            Ok(Line::Kill(Target::Node(number))) if self.cluster.node(number).pid().is_none() => {
                self.require_running(number)?;
            }
            _ => {}
        }
        self.run(line, usize::MAX)
    }

    fn serve_page(&self) -> anyhow::Result<(String, Collector)> {
        let awake = self.cluster.nodes.iter().filter(|node| node.is_awake());
        let awake = Vec::from_iter(awake.map(|node| node.address.as_str())).join(",");
        anyhow::ensure!(!awake.is_empty(), super::session::NO_NODE_RUNNING);
        let cluster = status::ask(&mut Cluster::new(Some(&awake))?)?.cluster;
        let nodes = self.cluster.nodes.iter().map(|node| (node.name.clone(), node.address.clone()));
        let collector = Collector::start(cluster, nodes.collect(), verdict::for_record);
        let (pressed, lines) = mpsc::sync_channel(MAX_QUEUED_COMMANDS);
        let (session, told, count) =
            (self.weak_self.clone(), collector.clone(), self.cluster.nodes.len());
        // This thread must last as long as the process, because the nodes that it starts die with
        // it.
        thread::spawn(move || lines.iter().for_each(|line: String| run(&session, &line, &told)));
        let buttons = move |line: &str| match Line::parse(line, count)?.is_allowed_for_buttons() {
            true => pressed
                .try_send(line.to_owned())
                .or(Err("earlier commands are still running".to_owned())),
            false => Err("that line is only for the prompt".to_owned()),
        };
        verdicts::start_updating(&collector);
        Ok((
            page::serve(DEFAULT_LISTEN_ADDRESS, collector.clone(), Some(Box::new(buttons)))?,
            collector,
        ))
    }
}

fn run(session: &Weak<Mutex<Session>>, line: &str, collector: &Collector) {
    let Some(session) = session.upgrade() else { return };
    collector.add_demo_line(line, None);
    let outcome =
        match session.lock().unwrap_or_else(PoisonError::into_inner).run_button_command(line) {
            Ok(LineResult::Text(text)) => Ok(text),
            // Show only the first line. The rest of a verdict has keys, and the rest of an error
            // contains a node's log.
            Ok(LineResult::Refused(text)) => Err(text.lines().take(1).collect()),
            Err(error) => Err(format!("{error:#}").lines().take(1).collect()),
            Ok(LineResult::Quit) => Ok(String::new()),
        };
    collector.add_demo_line(line, Some(outcome));
}
