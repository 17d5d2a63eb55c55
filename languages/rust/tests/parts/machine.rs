//! The machine against `languages/machine.txt`, line by line.

use grpc::digests::Digests;
use grpc::machine::Strings;
use grpc::proto::Reply;
use grpc::table::{self, Request};
use prost::Message;
use servers::machine::StateMachine;

fn answer(machine: &mut Strings, words: &str) -> String {
    match table::request(words) {
        Request::Digest => format!("digest {:016x}", machine.digest()),
        Request::Get(key) => {
            let mut reply = Vec::new();
            machine.query(&key, &mut reply);
            table::text(Reply::decode(&*reply).expect("a reply"))
        }
        Request::Execute(command) => table::text(machine.execute(&command)),
    }
}

#[test]
fn it_does_what_the_table_says_and_so_does_a_restored_one() {
    let mut machine = Strings::new(Digests::default());
    for (number, line) in table::lines().enumerate() {
        for time in 1..=line.times {
            let words = line.words.replace('#', &time.to_string());
            assert_eq!(answer(&mut machine, &words), line.expected, "{words}");
        }
        if number % 10 == 0 {
            let mut restored = machine.fresh();
            let mut chunks = machine.snapshot();
            while let Some(chunk) = chunks.next() {
                restored.restore(&chunk).expect("a chunk of ours");
            }
            assert_eq!(restored.digest(), machine.digest());
            machine = restored;
        }
    }
}
