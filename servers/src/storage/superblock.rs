//! The superblock: the directory's owner, the incarnations that it knows, and how far the log was
//! synced. It has two slots with checksums and the same incarnations. They are written one after
//! the other, so that one of them is always intact, and one may be lost later. Must never be
//! written before the log is known to belong to this node.

use std::collections::BTreeMap;
use std::fmt;

use crc32c::crc32c;
use messages::{Boot, ClusterId, Level, Membership, NodeId, NodeKind};
use states::Micros;

use crate::storage::format::record::{get_u32, get_u64, put_u32};
use crate::storage::{
    Damage, Disk, ExpectedOwner, Identity, KnownIncarnations, OpenError, Owner, WalError,
};

/// The content of a superblock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Superblock {
    /// The directory's owner.
    pub identity: Identity,
    /// The level at which the cluster's first leader begins the log.
    pub first_level: Level,
    /// The [kind of the directory](NodeKind::data_directory_kind). It is fixed from the first start
    /// on.
    pub kind: NodeKind,
    /// The newest incarnation; `began` before the first.
    pub incarnation: Boot,
    /// The incarnation from which this directory counts. Zero in a directory that was created
    /// together with the cluster, or in order to join one. Otherwise the directory was empty when
    /// the node started: the node may have been a member before, under earlier incarnations, and
    /// have forgotten it.
    pub began: Boot,
    /// The incarnations that the directory has recorded. Empty if only older programs have used it.
    pub known_incarnations: KnownIncarnations,
    /// Offset in the log up to which a sync has returned; a shorter log is damaged. Unlike an
    /// index, it never falls. Older programs write zero.
    pub synced: u64,
    /// Number of the last write. Its lowest bit selects the slot.
    generation: u64,
}

/// Name of the superblock's file in the data directory.
pub const FILE: &str = "superblock";
pub(in crate::storage) const NEW_FILE: &str = "superblock.new";
const SLOT: usize = 8192;
const MAGIC: [u8; 4] = *b"RSUP";
/// Version for clusters that begin at the first level. The first programs can read it.
const VERSION_WITHOUT_LEVEL: u32 = 1;
/// Version in which the level follows the members.
const VERSION: u32 = 2;
/// Version for a node that has joined. Older programs would mistake it for an initial member.
const VERSION_JOINED: u32 = 3;

/// Version for a witness, in which a word after the level says whether it has joined. Older
/// programs would take it for a data node.
const VERSION_OF_WITNESS: u32 = 4;
/// Size of the fields before the members, in bytes: magic, CRC32C, version, number of members,
/// generation, cluster, node, incarnation.
const FIXED_BYTES: usize = 48;

impl Identity {
    /// Returns the node's name.
    pub fn name(&self) -> &str {
        self.members.get(&self.node).map_or("", String::as_str)
    }

    /// Returns the owner that a configuration of this node expects.
    pub fn expected(&self) -> ExpectedOwner {
        ExpectedOwner { cluster: self.cluster, name: self.name().to_owned() }
    }

    /// Returns the member with this name.
    pub fn member(&self, name: &str) -> Option<NodeId> {
        self.members.iter().find(|(_, other)| *other == name).map(|(id, _)| *id)
    }

    /// Returns the members at the beginning of the log. A node that has joined learns them from it.
    pub fn membership(&self) -> Membership {
        let voters = self.members.keys().copied().filter(|_| !self.joined);
        Membership::of(voters)
    }

    /// Returns the owner of the node's log.
    pub fn owner(&self) -> Owner {
        Owner { cluster: self.cluster, node: self.node }
    }
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut names: Vec<&str> = self.members.values().map(String::as_str).collect();
        names.sort_unstable();
        write!(
            f,
            "node {} of cluster {:016x} (members {})",
            self.name(),
            self.cluster.0,
            names.join(", ")
        )
    }
}

impl Superblock {
    /// Creates the superblock of a new directory. It is durable when this returns.
    ///
    /// # Panics
    /// If the members' names have thousands of bytes and do not fit, or if the node is not a
    /// member.
    pub fn create(
        disk: &mut impl Disk,
        identity: &Identity,
        first_level: Level,
        began: Boot,
    ) -> Result<(), OpenError> {
        assert!(identity.members.contains_key(&identity.node), "a node is among its members");
        let incarnation = began;
        let mut bytes = Vec::with_capacity(2 * SLOT);
        for generation in 0..2 {
            let (identity, known_incarnations) = (identity.clone(), KnownIncarnations::default());
            let superblock = Superblock {
                identity,
                first_level,
                kind: NodeKind::Data,
                incarnation,
                began,
                known_incarnations,
                synced: 0,
                generation,
            };
            bytes.extend_from_slice(&superblock.encode());
        }
        // The file is renamed last, so a superblock that exists is complete.
        disk.create(NEW_FILE, bytes.len() as u64)
            .and_then(|_| disk.write_at(NEW_FILE, 0, &bytes))
            .and_then(|()| disk.sync(NEW_FILE))
            .and_then(|()| disk.rename(NEW_FILE, FILE))
            .and_then(|()| disk.sync_dir())
            .map_err(|error| WalError::new(disk.describe(FILE), "create", error).into())
    }

    /// Reads a directory's superblock.
    pub fn read(disk: &impl Disk) -> Result<Superblock, OpenError> {
        let file = disk.describe(FILE);
        let names = disk.list().map_err(|error| WalError::new(disk.describe(""), "list", error))?;
        if !names.iter().any(|name| name == FILE) {
            return Err(OpenError::Empty { file });
        }
        let bytes = disk.read(FILE).map_err(|error| WalError::new(file.clone(), "read", error))?;
        Superblock::newest(&bytes, file)
    }

    /// Returns the newer of the readable slots.
    fn newest(bytes: &[u8], file: String) -> Result<Superblock, OpenError> {
        let slots = [bytes.get(..SLOT), bytes.get(SLOT..2 * SLOT)];
        let mut newest: Option<Superblock> = None;
        for slot in slots {
            match slot.ok_or(SlotFault::Changed).and_then(Superblock::decode) {
                Ok(read) if newest.as_ref().is_none_or(|old| old.generation < read.generation) => {
                    newest = Some(read);
                }
                Ok(_) => {}
                Err(SlotFault::Changed) => {}
                Err(SlotFault::Unsupported(version)) => {
                    return Err(OpenError::Unsupported {
                        file,
                        version,
                        known: VERSION_OF_WITNESS,
                    });
                }
            }
        }
        let what = "both of its slots are corrupt";
        newest.ok_or_else(|| Damage { file, offset: 0, what }.into())
    }

    /// Fails if the directory does not belong to the node that the configuration expects.
    pub fn check(&self, disk: &impl Disk, expected: &ExpectedOwner) -> Result<(), OpenError> {
        let identity = &self.identity;
        if identity.cluster == expected.cluster && identity.name() == expected.name {
            return Ok(());
        }
        Err(OpenError::Foreign {
            file: disk.describe(FILE),
            found: Box::new(identity.clone()),
            cluster: expected.cluster,
            name: expected.name.clone(),
        })
    }

    /// Returns whether a node has run on the directory.
    pub fn has_started(&self) -> bool {
        self.incarnation != self.began
    }

    /// Durably sets whether a directory on which no node has run belongs to a witness or to a data
    /// node.
    pub(crate) fn assign(&mut self, disk: &mut impl Disk, kind: NodeKind) -> Result<(), WalError> {
        assert!(!self.has_started(), "the role is fixed");
        self.resync_current_slot(disk)?;
        self.kind = kind.data_directory_kind();
        self.write(disk, 2)
    }

    /// Begins a new incarnation. It was never used before and is durable in both slots, so that it
    /// is known even if one of them is lost later. Its counter is above the directory's own and
    /// above that of `present`: other nodes refuse incarnations below the newest that they know.
    pub fn next_incarnation(
        &self,
        disk: &mut impl Disk,
        present: Boot,
        random: u32,
    ) -> Result<Superblock, OpenError> {
        let floor = self.incarnation.max(present);
        // If an absurd clock has exhausted the counter, the lower half rises.
        let incarnation = floor.next(random).max(Boot(floor.0.saturating_add(1)));
        let mut next = Superblock { incarnation, ..self.clone() };
        next.known_incarnations.add(incarnation);
        self.resync_current_slot(disk)?;
        next.write(disk, 2)?;
        // Long names may leave no room for the incarnations. Peers must then be told of none, since
        // the next start would not know this one.
        Superblock::read(disk)
    }

    /// Durably replaces the known incarnations and the synced offset. Also updates the incarnation,
    /// if the node has moved to a higher one while running.
    pub(in crate::storage) fn update(
        &mut self,
        disk: &mut impl Disk,
        known_incarnations: KnownIncarnations,
        synced: u64,
        is_idle: bool,
    ) -> Result<(), WalError> {
        // Nobody was promised that the ends of logs are remembered, so entries wait for one slot
        // only. The next update follows soon.
        let slots = if known_incarnations.has_promises_of(&self.known_incarnations) && !is_idle {
            1
        } else {
            2
        };
        self.incarnation = self.incarnation.max(known_incarnations.present());
        (self.known_incarnations, self.synced) = (known_incarnations, synced);
        self.write(disk, slots)
    }

    /// Fails unless the file holds this superblock or a later one. One slot may be lost.
    pub(in crate::storage) fn verify(&self, disk: &impl Disk) -> Result<(), OpenError> {
        let file = disk.describe(FILE);
        let bytes = disk.read(FILE).map_err(|error| WalError::new(file.clone(), "read", error))?;
        let found = Superblock::newest(&bytes, file.clone())?;
        let what = if bytes.len() < 2 * SLOT {
            "the file is truncated"
        } else if found.identity != self.identity || found.generation + 1 < self.generation {
            "the file was replaced"
        } else {
            return Ok(());
        };
        Err(Damage { file, offset: 0, what }.into())
    }

    /// Rewrites and syncs the slot that this superblock was read from, before the other one is
    /// overwritten. The last process may have exited before its sync, or the sync may have failed.
    /// Writing the same bytes cannot tear an intact slot.
    fn resync_current_slot(&self, disk: &mut impl Disk) -> Result<(), WalError> {
        let bytes =
            disk.read(FILE).map_err(|error| WalError::new(disk.describe(FILE), "read", error))?;
        let slot = bytes.chunks(SLOT).nth((self.generation % 2) as usize);
        self.write_slot(disk, slot.unwrap_or_default())
    }

    /// Writes one slot or both. The older slot goes first, since the newer one must stay intact
    /// until that write is durable.
    fn write(&mut self, disk: &mut impl Disk, slots: usize) -> Result<(), WalError> {
        for _ in 0..slots {
            self.generation += 1;
            self.write_slot(disk, &self.encode())?;
        }
        Ok(())
    }

    fn write_slot(&self, disk: &mut impl Disk, bytes: &[u8]) -> Result<(), WalError> {
        disk.write_at(FILE, (self.generation % 2) * SLOT as u64, bytes)
            .and_then(|()| disk.sync(FILE))
            .map_err(|error| WalError::new(disk.describe(FILE), "write", error))
    }

    fn encode(&self) -> Vec<u8> {
        let identity = &self.identity;
        let mut bytes = MAGIC.to_vec();
        bytes.extend_from_slice(&[0; 4]);
        let version = match self.first_level {
            _ if self.kind == NodeKind::Witness => VERSION_OF_WITNESS,
            _ if identity.joined => VERSION_JOINED,
            Level::FIRST => VERSION_WITHOUT_LEVEL,
            _ => VERSION,
        };
        bytes.extend_from_slice(&version.to_le_bytes());
        bytes.extend_from_slice(&(identity.members.len() as u32).to_le_bytes());
        for number in [self.generation, identity.cluster.0, identity.node.0, self.incarnation.0] {
            bytes.extend_from_slice(&number.to_le_bytes());
        }
        for (id, name) in &identity.members {
            bytes.extend_from_slice(&id.0.to_le_bytes());
            bytes.extend_from_slice(&(name.len() as u32).to_le_bytes());
            bytes.extend_from_slice(name.as_bytes());
        }
        if version != VERSION_WITHOUT_LEVEL {
            bytes.extend_from_slice(&self.first_level.0.to_le_bytes());
        }
        if version == VERSION_OF_WITNESS {
            bytes.extend_from_slice(&u64::from(identity.joined).to_le_bytes());
        }
        // Older programs do not look at what follows.
        bytes.extend_from_slice(&self.began.0.to_le_bytes());
        assert!(bytes.len() <= SLOT, "the members' names fit into a superblock");
        let mut words =
            self.known_incarnations.encode(((SLOT - bytes.len()) / 8).saturating_sub(3));
        if !words.is_empty() {
            words.extend([self.synced, Level::NEWEST.0, self.known_incarnations.run_time.0]);
        }
        for word in words {
            bytes.extend_from_slice(&word.to_le_bytes());
        }
        bytes.resize(SLOT, 0);
        let checksum = crc32c(&bytes[8..]);
        put_u32(&mut bytes, 4, checksum);
        bytes
    }

    fn decode(bytes: &[u8]) -> Result<Superblock, SlotFault> {
        if bytes[0..4] != MAGIC || get_u32(bytes, 4) != crc32c(&bytes[8..]) {
            return Err(SlotFault::Changed);
        }
        let version = get_u32(bytes, 8);
        if !(VERSION_WITHOUT_LEVEL..=VERSION_OF_WITNESS).contains(&version) {
            return Err(SlotFault::Unsupported(version));
        }
        let members = read_members(&bytes[FIXED_BYTES..], get_u32(bytes, 12));
        let (members, rest) = members.ok_or(SlotFault::Changed)?;
        let mut rest = rest.as_chunks::<8>().0.iter().map(|number| get_u64(number, 0));
        let first_level = match version {
            VERSION_WITHOUT_LEVEL => Level::FIRST,
            _ => Level(rest.next().ok_or(SlotFault::Changed)?),
        };
        let (kind, joined) = match version {
            VERSION_OF_WITNESS => (NodeKind::Witness, rest.next() == Some(1)),
            _ => (NodeKind::Data, version == VERSION_JOINED),
        };
        let began = Boot(rest.next().unwrap_or(0));
        let mut known_incarnations = KnownIncarnations::decode(&mut rest);
        let synced = rest.next().unwrap_or(0);
        // The time counts only for the level of the program that has written it. So an upgrade
        // and a rollback both start it again.
        if rest.next() == Some(Level::NEWEST.0) {
            known_incarnations.run_time = Micros(rest.next().unwrap_or(0));
        }
        let (cluster, node) = (ClusterId(get_u64(bytes, 24)), NodeId(get_u64(bytes, 32)));
        let identity = Identity { cluster, node, members, joined };
        let (generation, incarnation) = (get_u64(bytes, 16), Boot(get_u64(bytes, 40)));
        Ok(Superblock {
            identity,
            first_level,
            kind,
            incarnation,
            began,
            known_incarnations,
            synced,
            generation,
        })
    }
}

/// Reason why a slot cannot be read.
enum SlotFault {
    Changed,
    Unsupported(u32),
}

/// Decodes the members. Returns them and the remaining bytes.
fn read_members(mut bytes: &[u8], count: u32) -> Option<(BTreeMap<NodeId, String>, &[u8])> {
    let mut members = BTreeMap::new();
    for _ in 0..count {
        let (head, rest) = bytes.split_at_checked(12)?;
        let (name, rest) = rest.split_at_checked(get_u32(head, 8) as usize)?;
        members.insert(NodeId(get_u64(head, 0)), String::from_utf8(name.to_vec()).ok()?);
        bytes = rest;
    }
    Some((members, bytes))
}
