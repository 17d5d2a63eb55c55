//! The steps that a run is made of. To add one, write a method of [`Deployment`] that follows the
//! manual and updates the model, and give it a row in [`KINDS`]. The checks of `Deployment::settle`
//! follow every step.

mod access;
mod backups;
mod disasters;
mod faults;
mod members;
mod restarts;
mod restores;
mod sites;

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use anyhow::{Context, Result};
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;

pub(super) use self::backups::{Archiver, Backup};
use super::deployment::Deployment;

/// A procedure of the manual, or a fault.
#[derive(Debug)]
struct Kind {
    name: &'static str,
    /// How often it is chosen, compared with the others that apply.
    weight: u32,
    applies: fn(&Deployment) -> bool,
    run: fn(&mut Deployment) -> Result<()>,
}

/// Returns the rows of [`KINDS`], each from `name, weight, if condition => method;`.
macro_rules! kinds {
    ($($name:literal, $weight:literal, if $($condition:ident)&&+ => $method:ident;)*) => {
        &[$(Kind {
            name: $name,
            weight: $weight,
            applies: |deployment| $(deployment.$condition())&&+,
            run: |deployment| deployment.$method(),
        }),*]
    };
}

/// Steps without the condition `is_upgraded` also run while nodes have the last release.
const KINDS: &[Kind] = kinds! {
    "kill", 6, if can_lose_a_node => kill_node;
    "freeze", 3, if can_lose_a_node => freeze_node;
    "lose-disk", 5, if can_lose_a_disk => lose_disk;
    "repair", 6, if has_faults => repair_one;
    "crash-leader", 2, if always => crash_leader;
    "power-failure", 2, if always => power_failure;
    "try-survives", 3, if always => try_survives;
    "try-can-stop", 3, if always => try_can_stop;
    "ask-beside-fault", 4, if is_upgraded && has_faults => ask_beside_fault;

    "add", 6, if is_upgraded && can_add => add_node;
    "remove", 7, if is_upgraded && can_remove => remove_node;
    "replace", 4, if is_upgraded => replace_node;
    "replace-by-mistake", 1, if is_upgraded && has_three_voters => replace_with_a_voter;
    "convert", 2, if is_upgraded && uses_list && can_convert => convert;
    "move", 5, if is_upgraded => move_node;
    "move-majority", 2, if is_upgraded => move_majority;
    "transfer", 2, if always => transfer;

    "restart", 2, if always => restart_all;
    "upgrade", 40, if runs_release => upgrade;
    "roll-back", 5, if can_roll_back => roll_back;
    "raise-level", 15, if is_upgraded && can_raise_level => raise_level;
    "rotate-secret", 2, if is_upgraded => rotate_secret;
    "rotate-password", 3, if is_upgraded && has_password => rotate_password;
    "replace-password", 4, if is_upgraded && has_access_policy => replace_password;
    "misconfigure", 6, if is_upgraded && has_access_policy => misconfigure;
    "rotate-authority", 4, if has_tls => rotate_authority;

    "backup", 5, if always => back_up;
    "archive", 6, if is_upgraded => move_archiver;
    "interrupt-archive", 2, if is_upgraded && archives => interrupt_archive;
    "mark-moment", 4, if archives => mark_moment;
    "undo-mistake", 2, if is_upgraded && archives => undo_mistake;
    "drill", 3, if is_upgraded => drill;
    "damage-backup", 2, if is_upgraded && has_local_place => damage_backup;
    "damage-archive", 2, if is_upgraded && has_local_place && archives => damage_archive;

    "restore", 9, if is_upgraded => restore_in_place;
    "restore-elsewhere", 3, if is_upgraded => restore_on_new_hosts;
    "supersede", 2, if is_upgraded && uses_list => supersede_from_new_hosts;
    "copy", 3, if is_upgraded && uses_list => copy_to_staging;
    "recover", 3, if is_upgraded => recover;
    "restore-cluster", 5, if is_upgraded => restore_cluster;
    "recover-cluster", 4, if is_upgraded => recover_cluster;

    "takeover", 12, if is_upgraded && has_two_sites => planned_takeover;
    "force", 14, if is_upgraded && has_two_sites => forced_takeover;
    "force-and-resume", 3, if is_upgraded && can_resume => force_and_resume;
    "return", 25, if is_upgraded && has_lost_site => return_first_site;
};

impl Deployment<'_> {
    fn always(&self) -> bool {
        true
    }
}

/// A kind of step, and the seed of its choices. It is written as in `restore:512`.
#[derive(Clone, Copy, Debug)]
pub struct Step {
    kind: &'static Kind,
    number: u64,
}

impl Step {
    pub(super) fn name(self) -> &'static str {
        self.kind.name
    }

    pub(super) fn applies_to(self, deployment: &Deployment) -> bool {
        (self.kind.applies)(deployment)
    }

    /// Runs the step and the checks. Returns the longest pause of writes, unless one was expected.
    pub(super) fn run(self, deployment: &mut Deployment) -> Result<Option<Duration>> {
        deployment.note(format_args!("==== {self}"));
        deployment.begin_step(self.number);
        (self.kind.run)(deployment)?;
        deployment.keep_archiving()?;
        deployment.settle()?;
        deployment.check_access(|_| false)?;
        let pause = deployment.application.take_longest_pause();
        Ok((!deployment.expects_outage).then_some(pause))
    }
}

fn kind_named(name: &str) -> Result<&'static Kind> {
    KINDS.iter().find(|kind| kind.name == name).with_context(|| {
        let names = Vec::from_iter(KINDS.iter().map(|kind| kind.name));
        format!("'{name}': the steps are {}", names.join(", "))
    })
}

impl FromStr for Step {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Step> {
        let expected = || format!("'{text}': expected NAME:NUMBER");
        let (name, number) = text.split_once(':').with_context(expected)?;
        Ok(Step { kind: kind_named(name)?, number: number.parse().with_context(expected)? })
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.kind.name, self.number)
    }
}

/// Weights of steps that replace their usual ones, written as in `restore=30,freeze=0`.
#[derive(Debug, Default)]
pub struct Weights(BTreeMap<&'static str, u32>);

impl Weights {
    /// Chooses a step, unless none applies.
    pub(super) fn choose(&self, deployment: &Deployment, random: &mut StdRng) -> Option<Step> {
        let weight = |kind: &Kind| match (kind.applies)(deployment) {
            true => u64::from(*self.0.get(kind.name).unwrap_or(&kind.weight)),
            false => 0,
        };
        let kind = KINDS.choose_weighted(random, weight).ok()?;
        Some(Step { kind, number: random.random_range(0..1000) })
    }
}

impl FromStr for Weights {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Weights> {
        let entry = |entry: &str| {
            let expected = || format!("'{entry}': expected NAME=WEIGHT");
            let (name, weight) = entry.split_once('=').with_context(expected)?;
            Ok((kind_named(name)?.name, weight.parse().with_context(expected)?))
        };
        text.split(',').map(entry).collect::<Result<_>>().map(Weights)
    }
}
