//! The Redis server in one process: its protocol, transactions and sessions. The tests beside a
//! real Redis are ignored without `redis-server`.

mod access_mismatches;
mod catalog;
mod changes;
mod channels;
mod databases;
mod deferrals;
mod examples;
mod foreign_requests;
mod forms;
mod links;
mod masters;
mod monitor;
mod newer;
mod notifications;
mod parity;
mod pipelines;
mod protocol;
mod proxied;
mod random_collections;
mod random_commands;
mod random_keys;
mod random_streams;
mod random_transactions;
mod redis;
mod replication;
mod resends;
mod resp_server;
mod scripts;
mod sessions;
mod steps;
mod tools;
mod tracking;
mod transactions;
mod users;
mod waiting;
