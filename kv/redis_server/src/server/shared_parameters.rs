//! Puts parameters into effect: those of the node's configuration, those of the cluster, and those
//! that `CONFIG SET` changes at this node only. The latest change of a parameter counts.

use std::cell::{Cell, RefCell};

use log::LevelFilter;
use store::parameters::{Parameters, Values};

use super::RedisServer;
use super::runtime_config::{LOG_LEVEL, LOG_LEVELS, MAX_CLIENTS, Parameter};

/// The parts of a process that parameters change.
#[derive(Clone, Copy)]
pub struct ProcessHooks {
    /// The value of `log.level`.
    pub log_level: LevelFilter,
    /// Changes the level of the process's logger.
    pub set_log_level: fn(LevelFilter),
    /// Returns how many of the requested number of clients the process can get file descriptors
    /// for.
    pub fit_clients: fn(u64) -> u64,
}

pub struct SharedParameters {
    process: ProcessHooks,
    /// The cluster's parameters, as they were last put into effect.
    adopted: RefCell<Parameters>,
    /// `maxclients`, as far as the file descriptors allow.
    max_clients: Cell<usize>,
}

impl SharedParameters {
    pub fn new(max_clients: usize) -> SharedParameters {
        SharedParameters {
            process: ProcessHooks {
                log_level: LevelFilter::Info,
                set_log_level: drop,
                fit_clients: std::convert::identity,
            },
            adopted: RefCell::default(),
            max_clients: Cell::new(max_clients),
        }
    }
}

impl RedisServer {
    /// Sets the hooks through which parameters change the log level and the descriptor limit.
    #[must_use]
    pub fn with_process_hooks(mut self, process: ProcessHooks) -> RedisServer {
        self.shared.process = process;
        for parameter in [LOG_LEVEL, MAX_CLIENTS] {
            self.put_into_effect(parameter, self.configured_value(parameter));
        }
        self
    }

    /// Returns how many clients may be connected.
    pub(crate) fn max_clients(&self) -> usize {
        self.shared.max_clients.get()
    }

    /// Returns the value of a parameter, as `CONFIG GET` does.
    pub(crate) fn parameter_text(&self, parameter: Parameter) -> String {
        match parameter {
            MAX_CLIENTS => self.max_clients().to_string(),
            _ => parameter.text(self.runtime_config.get(parameter)),
        }
    }

    fn configured_value(&self, parameter: Parameter) -> i64 {
        let is_configured = |(_, level): &(_, _)| *level == self.shared.process.log_level;
        match parameter {
            LOG_LEVEL => LOG_LEVELS.iter().position(is_configured).unwrap_or(0) as i64,
            MAX_CLIENTS => self.settings.max_clients as i64,
            _ => parameter.default_value(),
        }
    }

    /// Returns the shared parameters whose configured value differs from the default.
    pub(crate) fn configured_parameters(&self) -> Values {
        let stated =
            Parameter::shared().filter(|it| self.configured_value(*it) != it.default_value());
        stated.map(|it| (it.name().to_owned(), it.text(self.configured_value(it)))).collect()
    }

    /// Changes a parameter at this node.
    pub(crate) fn set_parameter(&self, parameter: Parameter, value: i64) {
        drop(self.slowlog()); // earlier commands are judged by the old threshold
        self.put_into_effect(parameter, value);
        drop(self.slowlog()); // passes the new threshold to the store
    }

    fn put_into_effect(&self, parameter: Parameter, value: i64) {
        let SharedParameters { process, max_clients, .. } = &self.shared;
        self.runtime_config.set(parameter, value);
        match parameter {
            LOG_LEVEL => (process.set_log_level)(LOG_LEVELS[value as usize].1),
            MAX_CLIENTS => max_clients.set((process.fit_clients)(value as u64) as usize),
            _ => {}
        }
    }

    /// Applies changes in the cluster's parameters. Ignores a version older than the last one seen,
    /// which this node's own store may return.
    pub(crate) fn apply_cluster_parameters(&self, new: &Parameters) {
        if new.version <= self.shared.adopted.borrow().version {
            return;
        }
        let old = self.shared.adopted.replace(new.clone());
        for parameter in Parameter::shared() {
            let (name, set) = (parameter.name(), new.values.get(parameter.name()));
            if set != old.values.get(name) {
                let set = set.and_then(|value| parameter.parse(value.text.as_bytes()).ok());
                let source =
                    if set.is_some() { "for the cluster" } else { "in this node's configuration" };
                let value = set.unwrap_or_else(|| self.configured_value(parameter));
                log::info!("{name} is {}, as set {source}", parameter.text(value));
                self.set_parameter(parameter, value);
            }
        }
    }
}
