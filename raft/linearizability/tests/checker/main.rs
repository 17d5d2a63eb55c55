//! The checker against known histories and against a search that tries every order.

mod bits;
mod brute_force;
mod commands;
mod generator;
mod known;
mod notation;
