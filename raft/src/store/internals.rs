//! The internals of the store that versions up to 0.2.0 have exported.

pub mod categories {
    forward! {
        to store::categories;
        type Categories;
        const ADMIN: Categories;
        const BITMAP: Categories;
        const CONNECTION: Categories;
        const DANGEROUS: Categories;
        const FAST: Categories;
        const GEO: Categories;
        const HASH: Categories;
        const HYPERLOGLOG: Categories;
        const KEYSPACE: Categories;
        const LIST: Categories;
        const NAMES: [&str; 21];
        const NONE: Categories;
        const READ: Categories;
        const SCRIPTING: Categories;
        const SET: Categories;
        const SORTED_SET: Categories;
        const STRING: Categories;
        const TRANSACTION: Categories;
        const WRITE: Categories;
    }
}

pub mod commands {
    use crate::Level;
    use crate::store::arguments::Arguments;
    use crate::store::categories::Categories;

    pub use ::store::commands::{Action, Invalid, Keys};

    forward! {
        to store::commands;
        type Command;
        fn all() -> &'static [Command];
        fn categories(command: &Command) -> Categories;
        fn find(name: &[u8]) -> Option<&'static Command>;
        fn keys_of(query: &[u8]) -> Option<impl Iterator<Item = &[u8]>>;
        fn may_share_keys(one: &[u8], other: &[u8]) -> bool;
        fn resolve(
            request: Arguments,
            level: Level,
        ) -> Result<(&'static Command, Arguments), Invalid>;
        fn takes(arity: i32, count: usize) -> bool;
    }
}

pub mod databases {
    forward! {
        to store::databases;
        const KEYSPACE: &[u8];
        fn number(argument: &[u8]) -> Result<u8, &'static str>;
    }
}

pub mod dump {
    use std::io;

    use crate::store::Store;

    forward! {
        to store::dump;
        fn write(store: &Store, out: &mut impl io::Write) -> io::Result<usize>;
    }
}

pub mod glob {
    forward! {
        to store::glob;
        fn matches(pattern: &[u8], text: &[u8]) -> bool;
    }
}

pub mod scope {
    forward! {
        to store::scope;
        type Scope;
        const DATABASES: u8;
        fn is_unknown(reply: &[u8]) -> bool;
    }
}

pub mod table {
    forward! {
        to store::table;
        type Frozen<T>, Table<T>;
    }
}

pub mod transactions {
    use crate::store::Store;
    use crate::store::arguments::Arguments;

    forward! {
        to store::transactions;
        type Transaction<'a>;
        const CHANGED: &[u8];
        fn ask_versions(keys: &[&[u8]]) -> Vec<u8>;
        fn encode<'a>(watched: Vec<&'a [u8]>, commands: impl Iterator<Item = &'a [u8]>) -> Vec<u8>;
        fn put_versions(store: &Store, keys: Arguments, reply: &mut Vec<u8>);
        fn revision_of_absent(version: &[u8]) -> Option<u64>;
        fn spell<'a>(watched: Vec<&'a [u8]>, commands: impl Iterator<Item = &'a [u8]>) -> Vec<u8>;
        fn watched_keys(query: &[u8]) -> Option<Arguments<'_>>;
    }
}

pub mod users {
    pub use ::store::users::Denial;

    forward! {
        to store::users;
        type Attempt<'a>, UserId, Users;
        const DEFAULT_NAME: &[u8];
    }

    pub mod mirror {
        forward! {
            to store::users::mirror;
            type Mirror;
        }
    }

    pub mod owner {
        use crate::store::users::UserId;

        forward! {
            to store::users::owner;
            fn reply_for(asker: UserId, kept: &[u8]) -> Option<&[u8]>;
        }
    }

    pub mod rule {
        pub use ::store::users::rule::Rule;

        forward! {
            to store::users::rule;
            type Grant, KeyPattern, PasswordHash;
            const UNKNOWN_NAME: &str;
            fn check_name(name: &[u8]) -> Result<(), &'static str>;
            fn refuse(word: &[u8], reason: &str, out: &mut Vec<u8>);
        }
    }

    pub mod user {
        forward! {
            to store::users::user;
            type User;
        }
    }
}
