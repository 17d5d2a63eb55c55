//! Tests of the machine alone, in real nodes, and in the simulator.

mod files;
mod nodes;
mod statements;

use std::time::{Duration, UNIX_EPOCH};

use raft::simulation::{Chance, Seeds};
use raft::{At, DiskMachine, LogIndex, LogTime, Note};
use replicated_sqlite::{Output, Sqlite, Statement, View};
use tempfile::TempDir;

struct Replica {
    machine: Sqlite,
    directory: TempDir,
    index: u64,
}

impl Replica {
    fn new() -> Replica {
        Replica::open(TempDir::new().unwrap(), 0)
    }

    fn open(directory: TempDir, index: u64) -> Replica {
        Replica { machine: Sqlite::open(directory.path()).unwrap(), directory, index }
    }

    fn restart(self) -> Replica {
        drop(self.machine);
        Replica::open(self.directory, self.index)
    }

    fn apply(&mut self, sql: &str) -> Result<Vec<Output>, String> {
        self.try_apply(sql).expect(sql)
    }

    fn try_apply(&mut self, sql: &str) -> std::io::Result<Result<Vec<Output>, String>> {
        self.index += 1;
        let at = At { index: LogIndex(self.index), place: 0, time: LogTime(0) };
        let now = UNIX_EPOCH + Duration::from_millis(1_000_000_000_250);
        self.machine.apply(at, now, transaction(sql))
    }

    fn commit(&mut self) {
        self.machine.commit(Note::new(self.index as i64, b"note", 0)).unwrap();
    }

    fn write(&mut self, sql: &str) {
        self.apply(sql).unwrap();
        self.commit();
    }

    fn digest(&mut self) -> Vec<u8> {
        digest(self.machine.view().unwrap())
    }
}

/// Splits a transaction into statements at each `&&`.
fn transaction(sql: &str) -> Vec<Statement> {
    sql.split("&&").map(|sql| Statement::new(sql, [])).collect()
}

fn digest(view: View) -> Vec<u8> {
    let mut bytes = Vec::new();
    Sqlite::digest(view, &mut bytes).unwrap();
    bytes
}

#[test]
#[ignore = "slow"]
fn replicas_agree_in_the_simulator() {
    let command = |chance: &mut Chance| {
        let sql = chance.one_of(&[
            "CREATE TABLE t (key UNIQUE, value, at DEFAULT CURRENT_TIMESTAMP)",
            "INSERT OR ROLLBACK INTO t (key, value) VALUES (random() % 9, random()) RETURNING *",
            "UPDATE OR FAIL t SET key = key + random() % 2, value = last_insert_rowid()",
            "DELETE FROM t WHERE random() % 9 = 0 && SELECT changes()",
        ]);
        transaction(sql)
    };
    let query = |_: &mut Chance| Statement::new("SELECT count(*), max(value) FROM t", []);
    let simulation = raft::simulation::on_disk::<Sqlite>(command, query);
    let report = simulation.run_as(&Seeds { steps: 3000, ..Seeds::new(1..5) });
    let report = report.unwrap_or_else(|failed| panic!("{failed}"));
    assert!(report.commits > 100 && report.crashes > 0);
}
