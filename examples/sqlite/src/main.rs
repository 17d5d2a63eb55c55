//! A node of a replicated SQLite database. It executes each line of its input as one statement.

use raft::{Handle, Node};
use replicated_sqlite::{Database, Error, Sqlite, Statement, Value, long_query};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    env_logger::init_from_env(env_logger::Env::new().default_filter_or("warn"));
    let [_, data, address, members @ ..] = &Vec::from_iter(std::env::args())[..] else {
        return Err("usage: replicated-sqlite DIRECTORY ADDRESS MEMBER...".into());
    };
    let builder = Node::builder_on_disk::<Sqlite>("sqlite");
    let node = builder.data(data).address(address).members(members).start().await?;
    node.ready().await?;
    println!("ready for SQL, one statement per line");

    let (shell, runtime) = (node.clone(), tokio::runtime::Handle::current());
    std::thread::spawn(move || {
        for line in std::io::stdin().lines() {
            match line.map_err(Error::Io).and_then(|sql| runtime.block_on(run(&shell, &sql))) {
                Ok(()) => println!("ok"),
                Err(error @ Error::Io(_)) => return eprintln!("no more input is read: {error}"),
                Err(error) => println!("error: {error}"),
            }
        }
    });
    tokio::select! {
        result = node.ended() => result?,
        result = tokio::signal::ctrl_c() => result?,
    }
    Ok(node.shutdown().await?)
}

async fn run(node: &Handle<Sqlite>, sql: &str) -> Result<(), Error> {
    let start = sql.trim_start().to_ascii_uppercase();
    let rows = if start.starts_with("SELECT") || start.starts_with("EXPLAIN") {
        long_query(node, Statement::new(sql, [])).await?
    } else {
        Database::new(node.clone()).execute(sql, []).await?.rows
    };
    for row in rows {
        println!("{}", Vec::from_iter(row.iter().map(Value::to_string)).join(" | "));
    }
    Ok(())
}
