//! The hosts, and what their operator knows of them. That knowledge is the model with which the
//! cluster is compared.

use std::fmt;
use std::fs::{self, File};
use std::io::Write;
use std::net::TcpStream;
use std::ops::{Index, IndexMut};
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};
use testbed::guard::Guard;
use testbed::node::Node;
use testbed::ports::Ports;

use super::Setup;
use super::application::{Application, Login, USER};
use super::credentials::Credentials;
use super::proxy::Proxy;
use super::shape::{Layout, Shape};
use super::steps::{Archiver, Backup};

/// The longest pause between two hosts, of which each step gets one.
const PACES_MS: [u64; 5] = [0, 0, 300, 2000, 6000];
const LONGEST_PACE: Duration = Duration::from_secs(8);

/// A host's position in [`Deployment::hosts`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HostId(usize);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Voter,
    Witness,
    Standby,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    Member,
    /// It voted before a forced takeover, and has not returned yet.
    Lost,
    /// It runs a staging copy, which the application does not use.
    Staging,
    /// It is gone for good.
    Retired,
}

pub struct Host {
    pub node: Node,
    pub directory: PathBuf,
    /// The role that it must have in the cluster.
    pub role: Role,
    pub standing: Standing,
    /// Whether it is in `RAFT_CLUSTER_MEMBERS`.
    pub is_listed: bool,
    /// `RAFT_STANDBY`, which stays as it is when the role changes.
    pub standby_setting: bool,
    /// `RAFT_CLUSTER_ID`.
    pub pinned_id: Option<String>,
    /// Whether its node is stopped with an empty data directory.
    pub is_empty: bool,
    /// Whether it has lost its disk in this cluster. After a second loss, it would wait for an hour.
    pub has_lost_disk: bool,
    /// The hosts that its settings list.
    pub list_in_settings: Vec<HostId>,
    /// The hosts that they listed when its node was started.
    pub list_in_use: Vec<HostId>,
}

impl Host {
    pub fn data(&self) -> PathBuf {
        self.directory.join("data")
    }

    pub fn votes(&self) -> bool {
        self.role != Role::Standby
    }

    pub fn has_data(&self) -> bool {
        self.role != Role::Witness
    }

    pub fn is_up(&self) -> bool {
        self.node.is_awake()
    }
}

pub struct Deployment<'a> {
    pub setup: &'a Setup,
    pub shape: Shape,
    pub directory: &'a Path,
    /// The choices of the present step.
    pub random: StdRng,
    pace: Duration,
    pub credentials: Credentials,
    pub login: Login,
    pub application: Application,
    pub proxy: Option<Proxy>,
    /// The ID of the cluster that must serve.
    pub cluster: String,
    /// Whether the cluster's level is below the highest that one of its nodes supports.
    pub has_old_level: bool,
    /// The level at which the last release has run the cluster, if it has.
    pub level_of_release: Option<u32>,
    /// Whether the cluster is still at that level, so that the last release can run it again.
    pub is_at_level_of_release: bool,
    /// Whether the present step stops the cluster by design.
    pub expects_outage: bool,
    pub backups: Vec<Backup>,
    pub archiver: Option<Archiver>,
    hosts: Vec<Host>,
    pub guard: Guard,
    /// All ports that were ever used. Nodes keep calling old addresses, so no other run may get them.
    ports: Vec<Ports>,
    journal: File,
    start: Instant,
    files: usize,
}

impl<'a> Deployment<'a> {
    pub fn new(setup: &'a Setup, shape: Shape, directory: &'a Path) -> Result<Deployment<'a>> {
        let credentials = Credentials::new(shape.protection);
        let login = credentials.login(directory, true)?;
        Ok(Deployment {
            setup,
            shape,
            directory,
            random: StdRng::seed_from_u64(0),
            pace: Duration::ZERO,
            credentials,
            application: Application::new(login.clone()),
            proxy: None,
            login,
            cluster: String::new(),
            has_old_level: false,
            level_of_release: None,
            is_at_level_of_release: shape.is_from_release,
            expects_outage: false,
            backups: Vec::new(),
            archiver: None,
            hosts: Vec::new(),
            guard: Guard::start(&setup.program, None)?,
            ports: Vec::new(),
            journal: File::create(directory.join("journal.log"))?,
            start: Instant::now(),
            files: 0,
        })
    }

    /// Creates the cluster as docs/production.md or docs/init.md says, and starts the application.
    pub fn bootstrap(&mut self) -> Result<()> {
        use Role::{Standby, Voter, Witness};
        let roles: &[Role] = match self.shape.layout {
            Layout::Three | Layout::Init => &[Voter; 3],
            Layout::Five => &[Voter; 5],
            Layout::Witness => &[Voter, Voter, Witness],
            Layout::Sites => &[Voter, Voter, Voter, Standby, Standby, Standby],
        };
        for role in roles {
            let host = self.new_host(*role, None)?;
            if self.shape.is_from_release {
                self[host].node.program = self.setup.release.clone().context("needs --release")?;
            }
        }
        if self.uses_init() {
            let (created, hosts) = (self.new_path("cluster"), self.members());
            self.insist(
                hosts[0],
                &format!("init {created} --members {}", self.member_list(&hosts)),
            )?;
            self.distribute(&created, &hosts)?;
        }
        self.write_all_settings()?;
        self.members().into_iter().try_for_each(|host| self.start(host))?;
        self.await_new_cluster()?;
        self.pin(&self.members())?;
        if self.login.is_user {
            let [name, password] = USER;
            let rules = format!("on >{password} ~shop:* +@all -@dangerous");
            self.insist_anywhere(&format!("cli acl setuser {name} {rules}"))?;
        }
        self.application.start();
        self.settle()
    }

    /// Writes a line to the journal.
    pub fn note(&self, text: fmt::Arguments) {
        // A full disk shows in the nodes too.
        let _ = writeln!(&self.journal, "{:7.2} {text}", self.start.elapsed().as_secs_f64());
    }

    /// Returns a path that all hosts can read, and that was not used before.
    pub fn new_path(&mut self, name: &str) -> String {
        self.files += 1;
        self.directory.join(format!("{}-{name}", self.files)).display().to_string()
    }

    pub fn hosts_where(&self, condition: impl Fn(&Host) -> bool) -> Vec<HostId> {
        (0..self.hosts.len()).map(HostId).filter(|host| condition(&self[*host])).collect()
    }

    pub fn members_where(&self, condition: impl Fn(&Host) -> bool) -> Vec<HostId> {
        self.hosts_where(|host| host.standing == Standing::Member && condition(host))
    }

    pub fn members(&self) -> Vec<HostId> {
        self.members_where(|_| true)
    }

    pub fn voters(&self) -> Vec<HostId> {
        self.members_where(Host::votes)
    }

    pub fn standbys(&self) -> Vec<HostId> {
        self.members_where(|host| !host.votes())
    }

    pub fn lost_hosts(&self) -> Vec<HostId> {
        self.hosts_where(|host| host.standing == Standing::Lost)
    }

    /// Returns the members that are stopped or frozen.
    pub fn faulty(&self) -> Vec<HostId> {
        self.members_where(|host| !host.is_up())
    }

    pub fn witness(&self) -> Option<HostId> {
        self.members_where(|host| host.role == Role::Witness).pop()
    }

    /// Returns the sorted names of these hosts.
    pub fn names(&self, hosts: &[HostId]) -> Vec<String> {
        let mut names = Vec::from_iter(hosts.iter().map(|host| self.name(*host)));
        names.sort();
        names
    }

    pub fn name(&self, host: HostId) -> String {
        self[host].node.name.clone()
    }

    pub fn address(&self, host: HostId) -> String {
        self[host].node.address.clone()
    }

    /// Returns how many more of these voters can fail, or `None` if they have no majority.
    pub fn spare_among(&self, voters: &[HostId]) -> Option<usize> {
        let up = voters.iter().filter(|host| self[**host].is_up()).count();
        up.checked_sub(voters.len() / 2 + 1)
    }

    /// Returns whether the cluster keeps its majority if this host fails.
    pub fn can_spare(&self, host: HostId) -> bool {
        !self[host].votes() || !self[host].is_up() || self.spare_among(&self.voters()) > Some(0)
    }

    pub fn chance(&mut self, probability: f64) -> bool {
        self.random.random_bool(probability)
    }

    pub fn choose(&mut self, hosts: Vec<HostId>) -> Result<HostId> {
        hosts.choose(&mut self.random).copied().context("the step has no host to choose")
    }

    /// Returns a random member whose node is up.
    pub fn any_host(&mut self) -> Result<HostId> {
        self.choose(self.members_where(Host::is_up))
    }

    pub fn shuffled(&mut self, mut hosts: Vec<HostId>) -> Vec<HostId> {
        hosts.shuffle(&mut self.random);
        hosts
    }

    /// Seeds the choices of a step, and decides whether a script or a person carries it out.
    pub fn begin_step(&mut self, seed: u64) {
        self.random = StdRng::seed_from_u64(seed);
        self.pace = Duration::from_millis(*PACES_MS.choose(&mut self.random).expect("not empty"));
        self.expects_outage = false;
        self.application.take_longest_pause();
    }

    /// Lengthens the pauses of this step, for a procedure with several commands on each host.
    pub fn slow_down(&mut self) {
        self.pace = (3 * self.pace).min(LONGEST_PACE);
    }

    /// Takes the time that the operator needs to get to the next host.
    pub fn pause(&mut self) {
        thread::sleep(self.pace.mul_f64(self.random.random_range(0.5..1.0)));
    }

    pub fn claim_address(&mut self) -> Result<String> {
        let ports = Ports::claim(1).context("no port is free")?;
        let address = ports.address(0).to_string();
        self.ports.push(ports);
        Ok(address)
    }

    /// Sets up a listed host with the program under test. It has no settings yet.
    pub fn new_host(&mut self, role: Role, name: Option<String>) -> Result<HostId> {
        let number = self.hosts.len() + 1;
        let name = name.unwrap_or_else(|| format!("n{number}"));
        let directory = self.directory.join(format!("host{number}"));
        fs::create_dir_all(directory.join("data"))?;
        self.credentials.certify(&directory, &name)?;
        self.credentials.trust(&directory, false)?;
        let config = if self.uses_init() { "raft.toml" } else { "raft.env" };
        let [config, log] = [config, "node.log"].map(|file| directory.join(file));
        let (address, program) = (self.claim_address()?, self.setup.program.clone());
        self.note(format_args!("host {number} is {name} at {address}, a {role:?}"));
        let voters = self.members_where(|host| host.role == Role::Voter);
        let are_sites_swapped = voters.iter().any(|host| self[*host].standby_setting);
        self.hosts.push(Host {
            node: Node::new(number, name, address, program, config, log),
            directory,
            role,
            standing: Standing::Member,
            is_listed: true,
            standby_setting: role != Role::Witness && (role == Role::Standby) != are_sites_swapped,
            pinned_id: self.id_to_pin(),
            is_empty: true,
            has_lost_disk: false,
            list_in_settings: Vec::new(),
            list_in_use: Vec::new(),
        });
        Ok(HostId(number - 1))
    }

    /// Starts a node, and waits until it listens.
    pub fn start(&mut self, host: HostId) -> Result<()> {
        self.note(format_args!("start {}", self.name(host)));
        self.hosts[host.0].node.start(&mut self.guard)?;
        self[host].is_empty = false;
        self[host].list_in_use = self[host].list_in_settings.clone();
        let address = self.address(host);
        self.wait_for("a node does not listen", |_| Ok(TcpStream::connect(&address).map(drop)?))?;
        self.update_application();
        Ok(())
    }

    /// Stops a node as `systemctl stop` does, which kills a frozen one.
    pub fn stop(&mut self, host: HostId) -> Result<()> {
        if !self[host].is_up() {
            return self.kill(&[host]);
        }
        self.note(format_args!("stop {}", self.name(host)));
        self[host].node.stop().context("a node does not shut down gracefully\n")?;
        self.update_application();
        Ok(())
    }

    /// Kills nodes at the same moment.
    pub fn kill(&mut self, hosts: &[HostId]) -> Result<()> {
        self.supervise()?;
        self.note(format_args!("kill {}", self.names(hosts).join(" ")));
        hosts.iter().try_for_each(|host| self[*host].node.send_kill())?;
        hosts.iter().try_for_each(|host| self[*host].node.kill().map(drop))?;
        self.update_application();
        Ok(())
    }

    pub fn freeze(&mut self, host: HostId) -> Result<()> {
        self.note(format_args!("freeze {}", self.name(host)));
        self[host].node.pause()?;
        self.update_application();
        Ok(())
    }

    /// Starts or resumes a node, unless it is up.
    pub fn bring_up(&mut self, host: HostId) -> Result<()> {
        if self[host].node.pid().is_none() {
            return self.start(host);
        }
        if self[host].node.is_paused() {
            self.note(format_args!("resume {}", self.name(host)));
            self[host].node.resume()?;
            self.update_application();
        }
        Ok(())
    }

    /// Kills these nodes, and gives their hosts new disks.
    pub fn wipe(&mut self, hosts: &[HostId]) -> Result<()> {
        self.kill(hosts)?;
        for host in hosts {
            self.note(format_args!("empty the data directory of {}", self.name(*host)));
            let host = &mut self[*host];
            fs::remove_dir_all(host.data())?;
            fs::create_dir(host.data())?;
            (host.is_empty, host.has_lost_disk) = (true, true);
        }
        Ok(())
    }

    /// Switches hosts off for good, and removes them from the members' lists.
    pub fn retire(&mut self, hosts: &[HostId]) -> Result<()> {
        for host in hosts {
            self.stop(*host)?;
            (self[*host].standing, self[*host].is_listed) = (Standing::Retired, false);
        }
        self.write_all_settings()
    }

    /// Gives the application the address of every data node that runs, of whichever cluster. It thus
    /// notices if two clusters serve.
    fn update_application(&self) {
        let hosts =
            self.hosts_where(|it| it.is_up() && it.has_data() && it.standing != Standing::Staging);
        self.application.set_addresses(hosts.into_iter().map(|host| self.address(host)).collect());
    }
}

impl Index<HostId> for Deployment<'_> {
    type Output = Host;

    fn index(&self, host: HostId) -> &Host {
        &self.hosts[host.0]
    }
}

impl IndexMut<HostId> for Deployment<'_> {
    fn index_mut(&mut self, host: HostId) -> &mut Host {
        &mut self.hosts[host.0]
    }
}
