//! What a configuration file, environment variables and flags mean, and what is refused.

mod file;
mod keys;
mod member_line;
mod protection;
mod systemd;
mod user_input;
mod values;
