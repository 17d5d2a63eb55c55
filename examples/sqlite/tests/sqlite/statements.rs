//! What SQL does must not depend on a node's batches or restarts.

use raft::DiskMachine;
use replicated_sqlite::{Statement, Value};

use crate::Replica;

/// Runs each line on a replica that commits only at the end, and on one that restarts after every
/// command. A line may end with `=> VALUES` of its last statement, or with `=> !PART OF AN ERROR`.
fn check(script: &str) {
    let (mut batching, mut restarting) = (Replica::new(), Replica::new());
    for line in script.lines() {
        let (sql, expected) = line.split_once(" => ").unwrap_or((line, ""));
        let reply = batching.apply(sql);
        assert_eq!(reply, restarting.apply(sql), "{sql}");
        match (reply, expected.strip_prefix('!')) {
            (Err(error), Some(part)) if error.contains(part) => {}
            (Ok(outputs), None) => {
                let values = outputs.last().unwrap().rows.iter().flatten().map(Value::to_string);
                assert_eq!(Vec::from_iter(values).join(","), expected, "{sql}");
            }
            (reply, _) => panic!("{line}: {reply:?}"),
        }
        restarting.commit();
        restarting = restarting.restart();
    }
    batching.commit();
    assert_eq!(batching.digest(), restarting.digest());
}

#[test]
fn a_failed_command_undoes_itself_and_nothing_else() {
    check(
        "CREATE TABLE t (a UNIQUE, b DEFAULT (random()))
         CREATE TRIGGER g AFTER INSERT ON t WHEN new.a = 9 BEGIN SELECT RAISE(ROLLBACK, 'nine'); END
         INSERT INTO t (a) VALUES (1)
         INSERT INTO t (a) VALUES (2) && INSERT INTO t (a) VALUES (1) => !UNIQUE
         INSERT OR FAIL INTO t (a) VALUES (3), (1) => !UNIQUE
         INSERT OR ROLLBACK INTO t (a) VALUES (4), (1) => !UNIQUE
         INSERT INTO t (a) VALUES (5)
         INSERT INTO t (a) VALUES (9) => !nine
         SELECT a FROM t => 1,5",
    );
}

#[test]
fn deferred_foreign_keys_are_checked_after_each_command() {
    check(
        "CREATE TABLE parent (id INTEGER PRIMARY KEY)
         CREATE TABLE child (id REFERENCES parent DEFERRABLE INITIALLY DEFERRED)
         INSERT INTO child VALUES (1) => !FOREIGN KEY
         INSERT INTO child VALUES (2) && INSERT INTO parent VALUES (2)
         DROP TABLE parent => !FOREIGN KEY
         SELECT * FROM child => 2",
    );
}

#[test]
fn time_and_random_numbers_come_from_the_log() {
    check(
        "CREATE TABLE t (at DEFAULT CURRENT_TIMESTAMP, noise DEFAULT (randomblob(9)))
         INSERT INTO t DEFAULT VALUES RETURNING at, length(noise) => 2001-09-09 01:46:40,9
         INSERT INTO t DEFAULT VALUES && SELECT count(DISTINCT noise) FROM t => 2
         SELECT date('NOW', '+1 day'), time(), strftime('%Y') => 2001-09-10,01:46:40,2001
         SELECT unixepoch('subsec'), date(x'6e6f770078') => 1000000000.25,2001-09-09
         SELECT timediff('2001-09-09 01:46:41', 'now') => +0000-00-00 00:00:00.750
         SELECT date(0, 'unixepoch'), random() = random() => 1970-01-01,0
         SELECT time('now', 'localtime') => !time zone
         CREATE INDEX i ON t (date('now')) => !non-deterministic",
    );
}

#[test]
fn a_command_sees_nothing_of_the_connections_history() {
    check(
        "CREATE TABLE t (a DEFAULT (total_changes()))
         INSERT INTO t VALUES (1), (1) && SELECT changes(), last_insert_rowid() => 2,2
         SELECT changes(), last_insert_rowid() => 0,0
         INSERT INTO t DEFAULT VALUES => !total_changes
         SELECT fts3_tokenizer('simple') => !may differ",
    );
}

#[test]
fn the_schema_can_change() {
    check(
        r#"CREATE TABLE t (a) && INSERT INTO t VALUES (1) && CREATE INDEX i ON t (a)
           SELECT * FROM t => 1
           ALTER TABLE t ADD b DEFAULT 2 CHECK (b > 0)
           SELECT * FROM t => 1,2
           ALTER TABLE t DROP b && ALTER TABLE t RENAME TO "u""v"
           SELECT * FROM t => !no such table
           CREATE TABLE w (a) && SELECT a FROM w && nonsense => !syntax error
           CREATE TABLE w (b, c, PRIMARY KEY (c, b)) WITHOUT ROWID && INSERT INTO w VALUES (1, 2)
           SELECT a FROM w => !no such column
           ALTER TABLE w ADD broken AS (json('{' || b))
           CREATE VIEW v AS SELECT value FROM json_each('[7]') && SELECT * FROM v => 7"#,
    );
}

#[test]
fn replaced_functions_leave_the_schema_readable() {
    check(
        "CREATE TABLE t (a CHECK (timediff(a))) => !number of arguments
         CREATE TABLE t (a CHECK (total_changes(a))) => !number of arguments
         CREATE TABLE t (a CHECK (fts3_tokenizer(a))) => !unsafe use
         CREATE TABLE t (a CHECK (a IS date(a) AND a < CURRENT_DATE AND random() != changes()))
         INSERT INTO t VALUES ('2000-01-01')",
    );
}

#[test]
fn what_is_not_replicated_is_refused() {
    check(
        "PRAGMA foreign_keys = OFF => !not authorized
         CREATE TABLE pragma_table_list (a) => !may differ
         ATTACH ':memory:' AS other => !not authorized
         CREATE TEMP TABLE t (a) => !not authorized
         CREATE TABLE temp.t (a) => !not authorized
         CREATE TABLE t (a)
         CREATE TRIGGER temp.g AFTER INSERT ON t BEGIN SELECT 1; END => !not authorized
         CREATE VIRTUAL TABLE v USING fts5(a) => !not authorized
         ANALYZE => !not authorized
         COMMIT => !not authorized
         RELEASE command => !not authorized
         /* raft_notes */ RELEASE command => !may differ
         CREATE TABLE u (a REFERENCES Raft_Notes) => !may differ
         SELECT rootpage FROM sqlite_schema => !may differ
         SELECT * FROM dbstat => !may differ
         EXPLAIN SELECT 1 => !EXPLAIN
         VACUUM => !cannot VACUUM",
    );
}

#[test]
fn bad_statements_are_replies() {
    check(
        "-- nothing => !empty
         SELECT ? => !parameters
         SELECT 1; SELECT 2 => !Multiple statements
         SELECT CAST(x'ff' AS TEXT) => \u{fffd}
         CREATE TABLE t (id INTEGER PRIMARY KEY AUTOINCREMENT)
         INSERT INTO t VALUES ('text') => !mismatch
         INSERT INTO t VALUES (9223372036854775807) => !largest row id
         INSERT INTO sqlite_sequence VALUES ('t', 9223372036854775807)
         INSERT INTO t VALUES (NULL) => !no row id left",
    );
}

#[test]
#[ignore = "slow"]
fn work_and_sizes_are_limited() {
    check(
        "CREATE TABLE t (a) && INSERT INTO t VALUES (1)
         CREATE VIEW endless AS WITH n(i) AS (SELECT 1 UNION ALL SELECT i FROM n) SELECT i FROM n
         INSERT INTO t SELECT count(*) FROM endless => !steps
         SELECT * FROM endless => !too large
         INSERT INTO t VALUES (zeroblob(5000000)) => !too big
         SELECT randomblob(1 << 40) => !too big
         SELECT * FROM t => 1",
    );
}

#[test]
fn queries_see_uncommitted_commands_and_cannot_write() {
    let mut replica = Replica::new();
    replica.apply("CREATE TABLE t (a) && INSERT INTO t VALUES (1)").unwrap();
    let query = |sql| replica.machine.query(Statement::new(sql, [])).unwrap();
    for sql in ["INSERT INTO t VALUES (1)", "ROLLBACK", "/* raft_notes */ SAVEPOINT command"] {
        query(sql).expect_err(sql);
    }
    assert_eq!(query("SELECT * FROM t").unwrap(), [[1.into()]]);
}
