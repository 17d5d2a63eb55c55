//! The list of all types.

use std::sync::Arc;

use machine::defrag::{Defragment, Pass};

use crate::memory::collection::Collection;
use crate::memory::expiring_fields::ExpiringHash;
use crate::memory::stream::Stream;
use crate::types::decoder::{DecodeError, Decoded, Decoder};
use crate::types::string::LongString;
use crate::types::traits::{Construct, Tag, ValueType};

/// Defines [`Value`], and each match on it that is the same for all types.
macro_rules! types {
    ($($name:ident($held:ty),)*) => {
        /// A value with its key. A clone takes constant time, since snapshots take one of each.
        #[derive(Clone, Debug)]
        pub enum Value {
            $($name($held),)*
        }

        impl Defragment for Value {
            fn defragment(&mut self, pass: &mut Pass) {
                match self {
                    $(Value::$name(value) => value.defragment(pass),)*
                }
            }
        }

        impl Value {
            #[inline]
            pub fn as_type(&self) -> &dyn ValueType {
                match self {
                    $(Value::$name(value) => value,)*
                }
            }

            pub fn renamed(self, key: &[u8]) -> Value {
                match self {
                    $(Value::$name(value) => Value::$name(value.renamed(key)),)*
                }
            }

            pub fn copied(&self, key: &[u8]) -> Value {
                match self {
                    $(Value::$name(value) => Value::$name(value.copied(key)),)*
                }
            }

            pub fn of_rdb(key: &[u8], form: u8, decoder: &mut Decoder) -> Decoded<Value> {
                $(if let Some(value) = <$held>::of_rdb(key, form, decoder) {
                    return value.map(Value::$name);
                })*
                Err(DecodeError::UnknownType(form))
            }

            pub fn of_record(
                key: &[u8],
                tag: Tag,
                bytes: &[u8],
                earlier: Option<Value>,
            ) -> Option<Value> {
                match earlier {
                    $(Some(Value::$name(earlier)) => {
                        Construct::of_record(key, tag, bytes, Some(earlier)).map(Value::$name)
                    })*
                    None => None$(.or_else(|| {
                        Construct::of_record(key, tag, bytes, None).map(Value::$name)
                    }))*,
                }
            }
        }
    };
}

types! {
    String(LongString),
    Collection(Collection),
    Stream(Arc<Stream>),
    ExpiringHash(Arc<ExpiringHash>),
}

impl Value {
    /// Makes a hash plain if none of its fields has a deadline.
    pub fn normalized(self) -> Value {
        match self {
            Value::ExpiringHash(hash) if hash.count_deadlines() == 0 => {
                Value::Collection(hash.fields.clone())
            }
            value => value,
        }
    }
}
