//! The client that the program's commands use.

use std::io;

pub use crate::{cluster, numbered};
pub use ::client::{CallError, Holds, Reply, request};

forward! {
    to client;
    type Client, Lost;
    fn reason(error: &io::Error) -> String;
}

pub mod choices {
    forward! {
        to client::choices;
        type Choices;
    }
}

pub mod history {
    pub use ::client::history::{What, history_json};

    forward! {
        to client::history;
        type Account, Past;
    }
}

pub mod login {
    use crate::exit::Failure;

    pub use ::client::login::enable;

    forward! {
        to client::login;
        fn enable_by_environment() -> Result<(), Failure>;
        fn explained(error: &str) -> String;
        fn is_denial(text: &str) -> bool;
    }
}

pub mod render {
    use crate::client::Reply;

    forward! {
        to client::render;
        fn raw(reply: &Reply) -> Vec<u8>;
        fn reply(reply: &Reply) -> String;
        fn words(line: &str) -> Result<Vec<Vec<u8>>, String>;
    }
}

pub mod status {
    use crate::Status;
    use crate::cluster::Cluster;
    use crate::exit::Failure;
    use crate::limits::Limit;

    pub use crate::status::{ClusterStatus, MemberStatus, Transfer, TroubleStatus};

    forward! {
        to client::status;
        type Name, Names;
        fn ask(cluster: &mut Cluster) -> Result<ClusterStatus, Failure>;
        fn cluster_status(status: &Status, names: &Names) -> ClusterStatus;
        fn more_failures(alive: usize, members: usize) -> i64;
        fn status_json(status: &Status, names: &Names, limits: Vec<Limit>) -> String;
    }
}
