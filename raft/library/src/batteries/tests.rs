//! Tests of what users of the batteries are promised.

mod cancellation;
mod cluster;
mod encoding;
mod examples;
mod machine;
mod transactions;

type Tested = Result<(), Box<dyn std::error::Error>>;
