//! Statements, their results and errors.

use std::{fmt, io};

use raft::ProposeError;
use rusqlite::ErrorCode;
use rusqlite::types::{ToSql, ToSqlOutput, ValueRef};
use serde::{Deserialize, Serialize};

/// A parameter, or a column of a row.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "SQLite's storage classes")]
pub enum Value {
    Null,
    Integer(i64),
    Real(f64),
    Text(String),
    Blob(#[serde(with = "serde_bytes")] Vec<u8>),
}

/// The result of a query.
pub type Rows = Vec<Vec<Value>>;

/// One SQL statement with its parameters.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Statement {
    pub(crate) sql: String,
    pub(crate) values: Vec<Value>,
}

impl Statement {
    /// Binds the values to the statement's parameters, in order.
    pub fn new(sql: &str, values: impl Into<Vec<Value>>) -> Statement {
        Statement { sql: sql.to_owned(), values: values.into() }
    }
}

/// The result of a replicated statement.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Output {
    /// The number of rows that it inserted, updated or deleted.
    pub changes: u64,
    /// The row id of its transaction's latest insert, or zero.
    pub last_insert_rowid: i64,
    /// The rows of `SELECT` or `RETURNING`.
    pub rows: Rows,
}

/// Why a statement has no result.
#[derive(Debug)]
pub enum Error {
    /// The statement was rejected, and its transaction has changed nothing.
    Sql(String),
    /// The cluster did not answer. The error tells whether a write may have been applied.
    Raft(ProposeError),
    /// This node could not use its database.
    Io(io::Error),
}

impl From<rusqlite::Error> for Error {
    /// Only errors known to follow from the statement and the data are the same on all nodes.
    fn from(error: rusqlite::Error) -> Error {
        use ErrorCode::*;
        match error.sqlite_error() {
            None => Error::Sql(error.to_string()),
            Some(cause) if cause.extended_code & 0xff == rusqlite::ffi::SQLITE_ERROR => {
                Error::Sql(error.to_string())
            }
            Some(cause) => match cause.code {
                AuthorizationForStatementDenied
                | ConstraintViolation
                | OperationInterrupted
                | TooBig
                | TypeMismatch => Error::Sql(error.to_string()),
                // A node that finds this kind of error at its start fetches a new copy.
                DatabaseCorrupt | NotADatabase => {
                    Error::Io(io::Error::new(io::ErrorKind::InvalidData, error))
                }
                _ => Error::Io(io::Error::other(error)),
            },
        }
    }
}

impl From<ProposeError> for Error {
    fn from(error: ProposeError) -> Error {
        Error::Raft(error)
    }
}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Error {
        Error::Io(error)
    }
}

impl From<Error> for io::Error {
    fn from(error: Error) -> io::Error {
        match error {
            Error::Io(error) => error,
            other => io::Error::other(other),
        }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Error::Sql(error) => error.fmt(f),
            Error::Raft(error) => error.fmt(f),
            Error::Io(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for Error {}

impl From<i64> for Value {
    fn from(number: i64) -> Value {
        Value::Integer(number)
    }
}

impl From<&str> for Value {
    fn from(text: &str) -> Value {
        Value::Text(text.to_owned())
    }
}

impl From<ValueRef<'_>> for Value {
    fn from(value: ValueRef<'_>) -> Value {
        match value {
            ValueRef::Null => Value::Null,
            ValueRef::Integer(number) => Value::Integer(number),
            ValueRef::Real(number) => Value::Real(number),
            ValueRef::Text(text) => Value::Text(String::from_utf8_lossy(text).into_owned()),
            ValueRef::Blob(bytes) => Value::Blob(bytes.to_vec()),
        }
    }
}

impl ToSql for Value {
    fn to_sql(&self) -> rusqlite::Result<ToSqlOutput<'_>> {
        match self {
            Value::Null => rusqlite::types::Null.to_sql(),
            Value::Integer(number) => number.to_sql(),
            Value::Real(number) => number.to_sql(),
            Value::Text(text) => text.to_sql(),
            Value::Blob(bytes) => bytes.to_sql(),
        }
    }
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Value::Null => f.write_str("NULL"),
            Value::Integer(number) => number.fmt(f),
            Value::Real(number) => number.fmt(f),
            Value::Text(text) => text.fmt(f),
            Value::Blob(bytes) => bytes.iter().try_for_each(|byte| write!(f, "{byte:02x}")),
        }
    }
}
