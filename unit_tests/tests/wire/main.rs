//! Messages as bytes: their encoding, frozen for every version, and the gate that checks frames.

mod frozen;
mod gate;
mod messages;
mod values;
