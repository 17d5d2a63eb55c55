//! What all typed handles do: send requests about one object, and read the replies.

use bytes::Bytes;
use serde::Serialize;

use super::wire::{self, Place, Read, Refusal, Taken, Write};
use super::{Batteries, Error, Kind, MAX_NAME, Value};

#[derive(Clone, Debug)]
pub struct Handle {
    batteries: Batteries,
    kind: Kind,
    name: Bytes,
}

impl Handle {
    pub fn new(batteries: &Batteries, kind: Kind, name: &str) -> Handle {
        Handle { batteries: batteries.clone(), kind, name: name.to_owned().into() }
    }

    pub async fn write<R: Value>(&self, write: Write) -> Result<R, Error> {
        self.result(&self.batteries.propose(self.request(write)?).await?)
    }

    pub async fn read<R: Value>(&self, read: Read) -> Result<R, Error> {
        self.result(&self.batteries.query(self.request(read)?).await?)
    }

    pub async fn is_empty(&self) -> Result<bool, Error> {
        Ok(self.read::<u64>(Read::Length).await? == 0)
    }

    pub async fn item(&self, place: Place) -> Result<Option<Bytes>, Error> {
        self.read(Read::Item(place)).await
    }

    /// Removes and returns an item. One that is too long for a session to remember is read first,
    /// and then removed if it is still there.
    pub async fn take(&self, place: Place) -> Result<Option<Bytes>, Error> {
        match self.write(Write::Take(place)).await? {
            Taken::Nothing => return Ok(None),
            Taken::Value(value) => return Ok(Some(value)),
            Taken::TooLong => {}
        }
        while let Some(value) = self.item(place).await? {
            if self.write(Write::TakeIf(place, value.clone())).await? {
                return Ok(Some(value));
            }
        }
        Ok(None)
    }

    fn request(&self, action: impl Serialize) -> Result<Bytes, Error> {
        if self.name.len() > MAX_NAME {
            return Err(Error::NameTooLong(self.name.len()));
        }
        Ok(wire::encode(&(self.kind, &self.name, action)).into())
    }

    fn result<R: Value>(&self, reply: &[u8]) -> Result<R, Error> {
        let result: Result<R, Refusal> = wire::decode(reply).ok_or(Error::NotUnderstood)?;
        result.map_err(|refusal| match refusal {
            Refusal::NotUnderstood => Error::NotUnderstood,
            Refusal::WrongKind(found) => {
                let name = String::from_utf8_lossy(&self.name).into_owned();
                Error::WrongKind { name, found, expected: self.kind }
            }
            Refusal::Overflow => Error::Overflow,
            Refusal::OutOfRange(index, length) => Error::OutOfRange { index, length },
        })
    }
}
