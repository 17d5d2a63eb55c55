//! The access policy and the nodes' reports, as they are stored.

use messages::NodeId;

use super::{AccessPolicy, AccessSettings, Report, Reported, TlsFloor};
use crate::protocol::arguments::{self, Arguments};
use crate::users::node_passwords::{decode_nodes, encode_nodes};

fn list(parts: impl IntoIterator<Item = Vec<u8>>) -> Vec<u8> {
    arguments::encode(Vec::from_iter(parts).iter().map(Vec::as_slice))
}

fn number(bytes: &[u8]) -> Option<u64> {
    bytes.try_into().ok().map(u64::from_le_bytes)
}

fn flags<const N: usize>(bytes: &[u8]) -> Option<[bool; N]> {
    <[u8; N]>::try_from(bytes).ok().map(|it| it.map(|it| it != 0))
}

impl TlsFloor {
    pub(crate) fn decode(byte: u8) -> Option<TlsFloor> {
        TlsFloor::ALL.get(usize::from(byte)).map(|it| it.0)
    }
}

impl AccessSettings {
    fn encode(&self) -> Vec<u8> {
        let password = self.password.into_iter().flatten();
        [self.is_protected.into(), self.tls as u8].into_iter().chain(password).collect()
    }

    fn decode(bytes: &[u8]) -> Option<AccessSettings> {
        let (&[is_protected, tls], password) = bytes.split_first_chunk()?;
        let password = if password.is_empty() { None } else { Some(password.try_into().ok()?) };
        Some(AccessSettings {
            password,
            is_protected: is_protected != 0,
            tls: TlsFloor::decode(tls)?,
        })
    }
}

impl Report {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let numbers = [self.node.0, self.salt].map(|it| it.to_le_bytes().into());
        let sets = [&self.members, &self.voters, &self.absent].map(encode_nodes);
        list(
            numbers
                .into_iter()
                .chain([self.settings.encode(), vec![self.predates_policy.into()]])
                .chain(sets),
        )
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Report> {
        let mut words = Arguments::decode(bytes)?;
        Some(Report {
            node: NodeId(number(words.next()?)?),
            salt: number(words.next()?)?,
            settings: AccessSettings::decode(words.next()?)?,
            predates_policy: words.next()? == [1],
            members: decode_nodes(words.next()?)?,
            voters: decode_nodes(words.next()?)?,
            absent: decode_nodes(words.next()?)?,
        })
    }
}

impl AccessPolicy {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let flags =
            [self.is_agreed, self.was_serving, self.is_password_revoked, self.may_drop_password];
        let former = self.former.iter().flat_map(|it| it.0.into_iter().chain([it.1.into()]));
        let reports = self.reports.iter().map(|(node, it)| {
            [&node.0.to_le_bytes()[..], &it.is_edited.map(u8::from), &it.settings.encode()].concat()
        });
        let numbers = [self.salt, self.changes].map(|it| it.to_le_bytes().into());
        let parts = [flags.map(u8::from).into(), self.adopted.encode(), former.collect()];
        list(numbers.into_iter().chain(parts).chain(reports))
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<AccessPolicy> {
        let report = |bytes: &[u8]| {
            let (node, rest) = bytes.split_at_checked(8)?;
            let (is_edited, settings) = rest.split_at_checked(3)?;
            let settings = AccessSettings::decode(settings)?;
            Some((NodeId(number(node)?), Reported { settings, is_edited: flags(is_edited)? }))
        };
        let mut words = Arguments::decode(bytes)?;
        let (salt, changes) = (number(words.next()?)?, number(words.next()?)?);
        let [is_agreed, was_serving, is_password_revoked, may_drop_password] =
            flags(words.next()?)?;
        let adopted = AccessSettings::decode(words.next()?)?;
        let (former, []) = words.next()?.as_chunks::<33>() else { return None };
        Some(AccessPolicy {
            salt,
            changes,
            is_agreed,
            was_serving,
            adopted,
            is_password_revoked,
            may_drop_password,
            reports: words.map(report).collect::<Option<_>>()?,
            former: former.iter().map(|&[hash @ .., is_revoked]| (hash, is_revoked != 0)).collect(),
        })
    }
}
