//! The simulator with a few seeds, the seeded defects, and the command lines of the tools.

mod command_lines;
mod defects;
mod own_machines;
mod simulation;
mod switches;
mod trials;
