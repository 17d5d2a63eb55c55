//! A replicated counter. Each node adds one to it every second.

#[derive(Clone, Default, serde::Serialize, serde::Deserialize)]
struct Counter(u64);

impl raft::Application for Counter {
    type Command = u64;
    type Reply = u64;
    type Query = ();
    type Answer = u64;
}

impl raft::MemoryMachine for Counter {
    fn apply(&mut self, _: raft::At, amount: u64) -> u64 {
        self.0 = self.0.saturating_add(amount);
        self.0
    }

    fn query(&self, (): ()) -> u64 {
        self.0
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let [_, data, address, members @ ..] = &Vec::from_iter(std::env::args())[..] else {
        return Err("usage: counter DIRECTORY ADDRESS MEMBER...".into());
    };
    let builder = raft::Node::builder("counter", Counter::default);
    let node = builder.data(data).address(address).members(members).start().await?;
    loop {
        node.ready().await?;
        match node.propose(1).await {
            Ok(count) => println!("count = {count}"),
            Err(error) => eprintln!("{error}"),
        }
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    }
}
