//! Input and output on a terminal.

pub mod line_editor;
pub mod screen;
