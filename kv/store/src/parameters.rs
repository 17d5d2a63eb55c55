//! The parameters that `CONFIG SET` has set for the servers of all nodes, from level 14 on. The
//! store only replicates them as text. None may have an effect on what a log entry does.

use std::collections::{BTreeMap, BTreeSet};

use messages::NodeId;

use crate::capacity::{MAX_HOSTS, encode_decimal, parse_decimal, parse_node_id};
use crate::protocol::arguments::{self, Arguments};

/// Marks the chunk of a snapshot with the [`Parameters`].
pub(crate) const MARK: &[u8] = b"parameters";

/// Maximum number of parameters, and the maximum length of a name or a value in bytes.
const MAX_PARAMETERS: usize = 64;
const MAX_LENGTH: usize = 64;

/// Values by the names of their parameters.
pub type Values = BTreeMap<String, String>;

/// The value of a parameter for the whole cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Value {
    /// The value, as `CONFIG GET` returns it.
    pub text: String,
    /// The [`Parameters::version`] at which it was set, even if it had the same text before.
    pub version: u64,
}

/// The parameters of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Parameters {
    /// Rises with each change of `values`.
    pub version: u64,
    /// The parameters that were set. For all others, each node follows its own configuration.
    pub values: BTreeMap<String, Value>,
    /// What each member has last reported of its configuration, without defaults.
    pub configured: BTreeMap<NodeId, Values>,
}

impl Parameters {
    pub(crate) fn set(&mut self, values: Values) {
        self.version = self.version.saturating_add(1);
        for (name, text) in values {
            if self.values.len() < MAX_PARAMETERS || self.values.contains_key(&name) {
                self.values.insert(name, Value { text, version: self.version });
            }
        }
    }

    /// Records a member's configuration, and forgets those of former members. Only a value that
    /// differs from the member's last report replaces the cluster's value, so a mere restart does
    /// not undo `CONFIG SET`. The first report of a new member, or of a replacement host, changes
    /// no value.
    pub(crate) fn report(
        &mut self,
        node: NodeId,
        new: Values,
        is_replacement: bool,
        members: &BTreeSet<NodeId>,
    ) {
        if let Some(old) = self.configured.remove(&node).filter(|_| !is_replacement) {
            let edited = self.values.extract_if(.., |name, _| old.get(name) != new.get(name));
            let edited = Vec::from_iter(edited.map(|(name, _)| name));
            if !edited.is_empty() {
                self.set(
                    edited.iter().filter_map(|name| new.get_key_value(name)).map(owned).collect(),
                );
            }
        }
        self.configured.retain(|known, _| members.contains(known));
        if self.configured.len() < MAX_HOSTS {
            self.configured.insert(node, new);
        }
    }

    /// Returns the snapshot chunk, or `None` if the state equals that of a new store.
    pub(crate) fn chunk(&self) -> Option<Vec<u8>> {
        (*self != Parameters::default()).then(|| self.encode())
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut words = vec![
            MARK.to_vec(),
            encode_decimal(self.version),
            encode_decimal(self.values.len() as u64),
        ];
        for (name, Value { text, version }) in &self.values {
            words.extend([name.clone().into(), text.clone().into(), encode_decimal(*version)]);
        }
        for (node, values) in &self.configured {
            words.extend([encode_decimal(node.0), encode_values(values)]);
        }
        arguments::encode(words.iter().map(Vec::as_slice))
    }

    /// Decodes the words after [`MARK`]. Returns `None` if they are invalid.
    pub(crate) fn take(words: &mut Arguments) -> Option<Parameters> {
        let mut all =
            Parameters { version: parse_decimal(words.next()?)?, ..Parameters::default() };
        for _ in 0..parse_decimal(words.next()?)? {
            let name = text(words.next()?)?;
            let value =
                Value { text: text(words.next()?)?, version: parse_decimal(words.next()?)? };
            all.values.insert(name, value);
        }
        while let Some(id) = words.next() {
            all.configured.insert(parse_node_id(id)?, decode_values(words.next()?)?);
        }
        Some(all)
    }
}

fn owned((name, text): (&String, &String)) -> (String, String) {
    (name.clone(), text.clone())
}

fn text(word: &[u8]) -> Option<String> {
    str::from_utf8(word).ok().filter(|text| text.len() <= MAX_LENGTH).map(str::to_owned)
}

/// Encodes values as one word. It begins with the mark, because a list of arguments is never empty.
pub(crate) fn encode_values(values: &Values) -> Vec<u8> {
    let words = values.iter().flat_map(|(name, text)| [name.as_bytes(), text.as_bytes()]);
    arguments::encode(Vec::from_iter([MARK].into_iter().chain(words)))
}

pub(crate) fn decode_values(bytes: &[u8]) -> Option<Values> {
    let words = Arguments::decode(bytes)?.strip_name(MARK);
    let (mut words, mut values) =
        (words.filter(|it| it.len() <= 2 * MAX_PARAMETERS)?, Values::new());
    while let Some(name) = words.next() {
        values.insert(text(name)?, text(words.next()?)?);
    }
    Some(values)
}
