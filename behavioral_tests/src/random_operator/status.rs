//! The output of `raft status -o json`, as far as it is checked. The fields are those of the manual,
//! and not the program's own types, so that any release can be read.

use serde::Deserialize;

#[derive(Debug, Deserialize)]
pub struct Status {
    pub cluster: String,
    pub leader: Option<String>,
    pub level: u32,
    pub survives: Option<usize>,
    pub changing: bool,
    pub members: Vec<Member>,
    #[serde(rename = "troubles")]
    pub warnings: Vec<Warning>,
    #[serde(default)]
    pub archives: Vec<Archive>,
}

#[derive(Debug, Deserialize)]
pub struct Member {
    pub name: String,
    pub address: String,
    pub role: Option<String>,
    pub voter: bool,
    pub version: Option<String>,
    /// The highest level that the node's program supports.
    pub level: Option<u32>,
}

#[derive(Debug, Deserialize)]
pub struct Warning {
    pub node: String,
    pub kind: String,
    pub text: String,
}

#[derive(Debug, Deserialize)]
pub struct Archive {
    pub cluster: String,
    /// The first and the last moment that it restores, in microseconds since 1970.
    pub restorable_us: Option<[u64; 2]>,
}

impl Status {
    pub fn member(&self, name: &str) -> Option<&Member> {
        self.members.iter().find(|member| member.name == name)
    }

    /// Returns the sorted names of the voters.
    pub fn voters(&self) -> Vec<String> {
        let voters = self.members.iter().filter(|member| member.voter);
        let mut names = Vec::from_iter(voters.map(|member| member.name.clone()));
        names.sort();
        names
    }

    pub fn warns_of(&self, kind: &str) -> bool {
        self.warnings.iter().any(|warning| warning.kind == kind)
    }

    /// Returns the last moment that an archive of this cluster restores.
    pub fn archived_until_us(&self) -> Option<u64> {
        let own = self.archives.iter().filter(|archive| archive.cluster == self.cluster);
        own.filter_map(|archive| Some(archive.restorable_us?[1])).max()
    }
}
