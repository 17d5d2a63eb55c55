//! A node of the application that `behavioral_tests/deploys` deploys. Its only argument is a release
//! in JSON (`Release` in `releases.py`), and the `RAFT_*` variables configure the node. It answers
//! each line on standard input with one line of JSON, as `ledger.py` does.

mod shapes;

use std::marker::PhantomData;
use std::sync::LazyLock;

use anyhow::{Result, bail};
use library::{
    Application, At, Consistency, Handle, MemoryMachine, Node, ProposeError, Role, Upgrade,
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use self::shapes::*;

#[derive(Deserialize)]
struct Release {
    version: u32,
    oldest: u32,
    shape: String,
    base: u64,
    ballast: u32,
    fee: f64,
    unit: f64,
    is_strict: bool,
    word: String,
    branches: bool,
    hook: Option<String>,
    addition: Option<String>,
    marks_addition: bool,
    restore: Option<String>,
}

static RELEASE: LazyLock<Release> = LazyLock::new(|| {
    serde_json::from_str(&std::env::args().nth(1).expect("a release")).expect("a release in JSON")
});

const FIRST_FEE: f64 = 2.0;

#[derive(Serialize, Deserialize)]
#[serde(transparent, bound = "F: Fields")]
struct Ledger<F, C, const VERSION: u32, const OLDEST: u32>(F, #[serde(skip)] PhantomData<C>);

impl<F: Fields, C, const VERSION: u32, const OLDEST: u32> Clone for Ledger<F, C, VERSION, OLDEST> {
    fn clone(&self) -> Self {
        Ledger(self.0.clone(), PhantomData)
    }
}

impl<F: Fields, C: Command, const VERSION: u32, const OLDEST: u32> Ledger<F, C, VERSION, OLDEST> {
    fn new() -> Self {
        let mut fields = F::default();
        let (base, ballast) = fields.constants();
        (*base, *ballast) = (RELEASE.base, (0..RELEASE.ballast).collect());
        Ledger(fields, PhantomData)
    }

    fn has_new_logic() -> bool {
        !RELEASE.branches || Self::version_in_force() >= 2
    }

    fn unit() -> f64 {
        if Self::has_new_logic() { RELEASE.unit } else { 1.0 }
    }

    fn rows(&mut self) -> Option<&mut Vec<F::Row>> {
        if Self::has_new_logic() && self.0.moved().is_some() {
            self.0.moved()
        } else {
            self.0.items()
        }
    }
}

impl<F: Fields, C: Command, const VERSION: u32, const OLDEST: u32> Application
    for Ledger<F, C, VERSION, OLDEST>
{
    type Command = C;
    type Reply = (String, Option<F::Row>);
    type Query = ();
    type Answer = (u64, Vec<(u64, f64)>);

    const VERSION: u32 = VERSION;
    const OLDEST_VERSION: u32 = OLDEST;

    fn version_of(command: &C) -> u32 {
        if command.get().1 && RELEASE.marks_addition { 2 } else { 1 }
    }
}

impl<F: Fields, C: Command, const VERSION: u32, const OLDEST: u32> MemoryMachine
    for Ledger<F, C, VERSION, OLDEST>
{
    fn apply(&mut self, _: At, command: C) -> Self::Reply {
        let ((id, is_new), has_new_logic) = (command.get(), Self::has_new_logic());
        if id % 2 == 1 && RELEASE.is_strict && has_new_logic {
            return ("refused".to_owned(), None);
        }
        let fee = if has_new_logic { RELEASE.fee } else { FIRST_FEE };
        let row = Row::new(id, (0.1 + fee + if is_new { 10.0 } else { 0.0 }) * Self::unit());
        self.rows().into_iter().zip([row]).for_each(|(rows, row)| rows.push(row));
        (RELEASE.word.clone(), Some(Row::new(id, 0.0)))
    }

    fn query(&self, (): ()) -> Self::Answer {
        let mut copy = self.clone();
        let rows = copy.rows().into_iter().flatten().map(|row| row.get());
        let rows = rows.map(|(id, amount)| (id, amount / Self::unit())).collect();
        (*copy.0.constants().0, rows)
    }

    fn on_upgrade(&mut self, upgrade: Upgrade) {
        let Some(hook) = RELEASE.hook.as_deref().filter(|_| upgrade.reaches(2)) else { return };
        let rows = self.0.items().map(std::mem::take).unwrap_or_default();
        let scale = |row: F::Row| Row::new(row.get().0, row.get().1 * RELEASE.unit);
        let rows = if hook == "scale" { rows.into_iter().map(scale).collect() } else { rows };
        *self.rows().expect("a release with a hook keeps its rows") = rows;
    }
}

async fn answer<A: Application<Command: Command, Query = ()>>(
    node: &Handle<A>,
    line: &str,
) -> Value {
    match Vec::from_iter(line.split(' '))[..] {
        ["write", id, kind] => {
            match node.propose(Command::new(id.parse().expect("an id"), kind == "new")).await {
                Ok(reply) => json!({ "reply": json!(reply)[0] }),
                Err(ProposeError::NotApplied(why)) => json!({ "not_applied": why }),
                Err(error @ ProposeError::UnreadableReply(_)) => {
                    json!({ "lost": error.to_string() })
                }
                Err(error) => json!({ "error": error.to_string() }),
            }
        }
        ["read"] => {
            let answer = node.query((), Consistency::Linearizable).await;
            let troubles = node.status().into_iter().flat_map(|status| status.troubles.to_vec());
            let warnings = Vec::from_iter(troubles.map(|trouble| trouble.kind));
            let (version, is_leader) =
                (node.version(), node.watch_role().borrow().role == Role::Leader);
            match answer {
                Ok(state) => {
                    json!({ "state": state, "warnings": warnings, "version": version, "is_leader": is_leader })
                }
                Err(_) => json!({ "error": node.why_not_ready(), "warnings": warnings }),
            }
        }
        ["backup", file] => {
            json!({ "error": node.backup(file).await.err().map(|it| it.to_string()) })
        }
        ["transfer", to] => {
            json!({ "error": node.transfer_leadership(Some(to)).await.err().map(|it| it.to_string()) })
        }
        _ => json!({ "error": "no such request" }),
    }
}

async fn serve<F: Fields, C: Command, const VERSION: u32, const OLDEST: u32>() -> Result<()> {
    let mut builder = Node::builder("ledger", Ledger::<F, C, VERSION, OLDEST>::new).environment();
    if let Some(backup) = &RELEASE.restore {
        builder = builder.restore(backup);
    }
    let node = builder.start().await?;
    let (sender, mut lines) = tokio::sync::mpsc::unbounded_channel();
    std::thread::spawn(move || std::io::stdin().lines().try_for_each(|line| sender.send(line)));
    loop {
        tokio::select! {
            ended = node.ended() => return Ok(ended?),
            line = lines.recv() => match line {
                Some(line) => println!("{}", answer(&node, &line?).await),
                None => return Ok(node.shutdown().await?),
            },
        }
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    env_logger::init();
    let Release { shape, addition, version, oldest, .. } = &*RELEASE;
    match (shape.as_str(), addition.as_deref(), version, oldest) {
        ("items", None, 1, 1) => serve::<Items, Put, 1, 1>().await,
        ("items", None, 2, 1) => serve::<Items, Put, 2, 1>().await,
        ("items", None, 2, 2) => serve::<Items, Put, 2, 2>().await,
        ("items", Some("command"), 2, 1) => serve::<Items, PutOrMemo, 2, 1>().await,
        ("items", Some("memo"), 2, 1) => serve::<Items, PutWithMemo, 2, 1>().await,
        ("items and zero", None, 2, 1) => serve::<ItemsAndZero, Put, 2, 1>().await,
        ("items and five", None, 2, 1) => serve::<ItemsAndFive, Put, 2, 1>().await,
        ("rows with zero", None, 2, 1) => serve::<Items<WithZero>, Put, 2, 1>().await,
        ("rows with five", None, 2, 1) => serve::<Items<WithFive>, Put, 2, 1>().await,
        ("narrow rows", None, 2, 1) => serve::<Items<Narrow>, Put, 2, 1>().await,
        ("both", None, 2, 1) => serve::<Both, Put, 2, 1>().await,
        ("moved", None, 1, 1) => serve::<Moved, Put, 1, 1>().await,
        ("moved", None, 2, 2) => serve::<Moved, Put, 2, 2>().await,
        ("moved and five", None, 3, 2) => serve::<MovedAndFive, Put, 3, 2>().await,
        ("neither", None, 2, 1) => serve::<Neither, Put, 2, 1>().await,
        other => bail!("this program was not built for {other:?}"),
    }
}
