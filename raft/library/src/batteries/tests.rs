//! Tests of what users of the batteries are promised.

mod cancellation;
mod cluster;
mod encoding;
mod examples;
mod leases;
mod machine;
mod scans;
mod transactions;

type TestResult = Result<(), Box<dyn std::error::Error>>;
