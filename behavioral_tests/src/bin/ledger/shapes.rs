//! The types in which the releases of the ledger differ.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

pub trait Data: Clone + Default + Serialize + DeserializeOwned + Send + 'static {}

impl<T: Clone + Default + Serialize + DeserializeOwned + Send + 'static> Data for T {}

pub trait Row: Data {
    fn new(id: u64, amount: f64) -> Self;
    fn get(&self) -> (u64, f64);
}

/// The fields of the state. Rows are in `items` or in `moved`, whichever the release has.
pub trait Fields: Data {
    type Row: Row;

    /// Returns the starting balance, and the numbers that make a digest costly.
    fn constants(&mut self) -> (&mut u64, &mut Vec<u32>);
    fn items(&mut self) -> Option<&mut Vec<Self::Row>>;
    fn moved(&mut self) -> Option<&mut Vec<Self::Row>>;
}

/// A command. Each stores a row, whatever its kind.
pub trait Command: Serialize + DeserializeOwned + Send + 'static {
    /// Returns a command that uses the release's addition if `is_new`.
    fn new(id: u64, is_new: bool) -> Self;
    /// Returns the id, and whether the command uses the addition.
    fn get(&self) -> (u64, bool);
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct Five(u64);

impl Default for Five {
    fn default() -> Five {
        Five(5)
    }
}

macro_rules! row {
    ($name:ident { amount: $amount:ty $(, $added:ident: $type:ty)? }) => {
        #[derive(Clone, Default, Serialize, Deserialize)]
        pub struct $name {
            id: u64,
            amount: $amount,
            $(#[serde(default)] $added: $type,)?
        }

        impl Row for $name {
            fn new(id: u64, amount: f64) -> $name {
                $name { id, amount: amount as $amount, $($added: <$type>::default())? }
            }

            fn get(&self) -> (u64, f64) {
                (self.id, self.amount.into())
            }
        }
    };
}

row!(Plain { amount: f64 });
row!(Narrow { amount: f32 });
row!(WithZero { amount: f64, note: u64 });
row!(WithFive { amount: f64, note: Five });

macro_rules! fields {
    ($name:ident: $(items = $items:ident;)? $(moved = $moved:ident;)? $(extra = $extra:ty;)?) => {
        #[derive(Clone, Default, Serialize, Deserialize)]
        #[serde(default, bound = "R: Row")]
        pub struct $name<R = Plain> {
            base: u64,
            ballast: Vec<u32>,
            $($items: Vec<R>,)?
            $($moved: Vec<R>,)?
            $(extra: $extra,)?
            #[serde(skip)]
            row: std::marker::PhantomData<R>,
        }

        impl<R: Row> Fields for $name<R> {
            type Row = R;

            fn constants(&mut self) -> (&mut u64, &mut Vec<u32>) {
                (&mut self.base, &mut self.ballast)
            }

            fn items(&mut self) -> Option<&mut Vec<R>> {
                [$(&mut self.$items)?].into_iter().next()
            }

            fn moved(&mut self) -> Option<&mut Vec<R>> {
                [$(&mut self.$moved)?].into_iter().next()
            }
        }
    };
}

fields! { Items: items = items; }
fields! { ItemsAndZero: items = items; extra = u64; }
fields! { ItemsAndFive: items = items; extra = Five; }
fields! { Both: items = items; moved = moved; }
fields! { Moved: moved = moved; }
fields! { MovedAndFive: moved = moved; extra = Five; }
fields! { Neither: }

#[derive(Serialize, Deserialize)]
pub enum Put {
    Put { id: u64 },
}

#[derive(Serialize, Deserialize)]
pub enum PutOrMemo {
    Put { id: u64 },
    Memo { id: u64 },
}

#[derive(Serialize, Deserialize)]
pub enum PutWithMemo {
    Put {
        id: u64,
        #[serde(default)]
        memo: Option<String>,
    },
}

impl Command for Put {
    fn new(id: u64, _: bool) -> Put {
        Put::Put { id }
    }

    fn get(&self) -> (u64, bool) {
        let Put::Put { id } = self;
        (*id, false)
    }
}

impl Command for PutOrMemo {
    fn new(id: u64, is_new: bool) -> PutOrMemo {
        if is_new { PutOrMemo::Memo { id } } else { PutOrMemo::Put { id } }
    }

    fn get(&self) -> (u64, bool) {
        match *self {
            PutOrMemo::Put { id } => (id, false),
            PutOrMemo::Memo { id } => (id, true),
        }
    }
}

impl Command for PutWithMemo {
    fn new(id: u64, is_new: bool) -> PutWithMemo {
        PutWithMemo::Put { id, memo: is_new.then(|| "memo".to_owned()) }
    }

    fn get(&self) -> (u64, bool) {
        let PutWithMemo::Put { id, memo } = self;
        (*id, memo.is_some())
    }
}
