//! The simulator with its checks and a few seeds, the seeded defects, and the command lines of the tools.

mod checks;
mod command_lines;
mod defects;
mod own_machines;
mod shrink;
mod simulation;
mod switches;
mod trials;
