//! Compares a history with PostgreSQL's history of the same case.
//!
//! The two must agree on every result, and on when each step waits and resumes. Only their first difference counts, because all later
//! ones may follow from it. It is tolerated if either system could have gone another way, or if the manual names it.

use super::family::Kind;
use super::history::{Event, History};
use super::statement::{Action, Constraint, Filter, Level, Statement, Strength, Table, TableLock};

pub enum Comparison {
    Same,
    Tolerated(&'static str),
    Different,
}

pub fn compare(ours: &History, theirs: &History) -> Comparison {
    let pairs = || ours.events.iter().zip(&theirs.events);
    let differ = |(a, b): &(&Event, &Event)| a.answered != b.answered || a.response != b.response;
    let round_of = |(a, b): &(&Event, &Event)| a.answered.min(b.answered);
    let mut differing = pairs().filter(differ).collect::<Vec<_>>();
    if differing.is_empty() && ours.shown != theirs.shown {
        differing.extend(pairs().next_back());
    }
    let Some(round) = differing.iter().map(round_of).min() else { return Comparison::Same };
    differing.retain(|pair| round_of(pair) == round);
    let past = &ours.events[..ours.events.partition_point(|event| event.sent <= round)];
    let deadlocks =
        |history: &History| history.events.iter().any(|it| it.answered == round && it.response.code() == Some("40P01"));
    let both_deadlock = deadlocks(ours) && deadlocks(theirs);
    let explains = |(_, applies): &&Rule| {
        differing.iter().any(|&(ours, theirs)| applies(&Difference { past, round, ours, theirs, both_deadlock }))
    };
    match UNDETERMINED.iter().chain(DOCUMENTED).find(explains) {
        Some((reason, _)) => Comparison::Tolerated(reason),
        None => Comparison::Different,
    }
}

type Rule = (&'static str, fn(&Difference) -> bool);

const UNDETERMINED: &[Rule] = &[
    ("several waiting steps went on at once", |it| {
        let waited_until = |round| it.past.iter().filter(|event| event.sent < round && round <= event.answered).count();
        let resumed = it.past.iter().filter(|event| event.has_waited() && event.answered <= it.round);
        resumed
            .map(|event| event.answered)
            .chain((it.ours.sent < it.round).then_some(it.round))
            .any(|round| waited_until(round) > 1)
    }),
    ("a waiting statement holds some of its rows", |it| {
        it.concurrent().any(|event| event.has_waited() && event.answered >= it.round && has(event, has_several_rows))
    }),
    ("SKIP LOCKED has met a waiting statement that holds some of its rows", |it| {
        let waits_in =
            |round| it.past.iter().any(|it| it.sent < round && round <= it.answered && has(it, has_several_rows));
        it.past.iter().any(|event| has(event, Statement::skips_locked_rows) && waits_in(event.sent))
    }),
    ("a statement has several reasons to fail or to wait", |it| {
        let is_stopped = |event: &Event| event.answered > it.round || event.response.error.is_some();
        let has_two_wrong_names = matches!(
            (it.code(it.ours), it.code(it.theirs)),
            (Some("42704"), Some("42710")) | (Some("42P01" | "42704"), Some("42P07"))
        );
        let fails_after_wait = it.code(it.ours) == Some("40001")
            && it.theirs.answered > it.round
            && it.ours.response == it.theirs.response;
        let inserts = it
            .ours
            .step
            .statements
            .iter()
            .flat_map(Statement::writes)
            .filter(|it| matches!(it.action, Action::Insert(_, None)));
        let may_be_batched = inserts.count() > 1;
        has_two_wrong_names
            || fails_after_wait
            || (is_stopped(it.ours) && is_stopped(it.theirs) && (may_be_batched || has(it.ours, has_several_rows)))
    }),
    ("a deadlock has another victim", |it| it.both_deadlock),
    ("PostgreSQL has not yet noticed the change of an object that it does not lock", |it| {
        let changes_object =
            |event| has(event, |it| matches!(it, Statement::Other(Kind::OtherLocks, sql) if !sql.contains("TABLE")));
        let had_looked = it.own().any(|event| event.sent < it.ours.sent && has(event, is_line));
        had_looked && has(it.ours, is_line) && it.commits_during(it.ours, it.round).any(changes_object)
    }),
    ("PostgreSQL fails with an internal error", |it| it.code(it.theirs) == Some("XX000")),
];

/// Each reason is a quotation from the manual.
const DOCUMENTED: &[Rule] = &[
    ("PostgreSQL rechecks only that row", |it| {
        let has_rerun =
            |event: &&Event| event.level == Level::ReadCommitted && event.sent < it.round && event.has_waited();

        let reads_more = |it: &Statement| has_several_rows(it) || it.writes().iter().any(|it| it.source().is_some());
        let others_move_rows =
            |event: &Event| it.past.iter().any(|it| it.transaction != event.transaction && has(it, removes_keys));
        it.past.iter().filter(has_rerun).any(|event| has(event, reads_more) || others_move_rows(event))
    }),
    ("PostgreSQL tracks single rows, and may fail earlier", |it| {
        it.ours.level == Level::Serializable && [it.ours, it.theirs].iter().any(|event| it.code(event) == Some("40001"))
    }),
    ("`ON CONFLICT DO UPDATE` also fails if its row was deleted since the snapshot", |it| {
        let upserts = |it: &Statement| it.writes().iter().any(|it| matches!(it.action, Action::Insert(_, Some(_))));
        it.code(it.ours) == Some("40001")
            && has(it.ours, upserts)
            && it.commits_during(it.ours, it.round).any(|event| has(event, removes_keys))
    }),
    ("a write may start again as a new transaction", |it| {
        it.ours.may_start_again() && it.code(it.theirs) == Some("40001")
    }),
    (
        "An update fails with `23505` if it finds a key both in such a deleted row and in a row of its own transaction",
        |it| {
            let updates = |it: &Statement| it.writes().iter().any(|write| write.filter().is_some());
            (it.code(it.ours), it.code(it.theirs)) == (Some("23505"), Some("40001"))
                && has(it.ours, updates)
                && it.commits_during(it.ours, it.round).any(|event| has(event, removes_keys))
        },
    ),
    ("The holder of a lock passes those who wait for it even with `NOWAIT` or `pg_try_advisory_lock`", |it| {
        it.ours.step.sql().contains("pg_try_")
            && it.own().any(|event| event.step.sql().contains("lock_shared"))
            && it.concurrent().any(|event| event.has_waited() && event.answered >= it.round)
    }),
    ("`SKIP LOCKED` does not skip a row because of an uncommitted row that refers to it", |it| {
        let skips = |it: &Statement| it.skips_locked_rows() && it.writes().iter().any(|it| it.table == Table::Parent);
        let refers = |it: &Statement| it.writes().iter().any(|write| write.table > Table::Parent);
        it.past.iter().filter(|event| has(event, skips)).any(|skipping| {
            let before =
                || it.past.iter().filter(|it| it.transaction != skipping.transaction && it.sent < skipping.sent);
            let is_open =
                |of| !before().any(|it| it.transaction == of && it.ends_transaction() && it.answered < skipping.sent);
            before().any(|event| has(event, refers) && is_open(event.transaction))
        })
    }),
    ("An update that keeps its foreign key never locks that key", |it| {
        let updates_child =
            |it: &Statement| it.writes().iter().any(|write| write.table > Table::Parent && write.filter().is_some());
        let writes_count = it.own().flat_map(|event| &event.step.statements).filter(|it| has_foreign_key(it)).count();
        it.is_held_up(it.theirs) && has(it.ours, updates_child) && writes_count > 1
    }),
    ("If the commit at a Sync fails, its error replaces the answers that were not sent yet", |it| {
        let lacks_answers = it.theirs.response.outputs.starts_with(&it.ours.response.outputs);
        it.ours.is_autocommit
            && lacks_answers
            && [it.ours, it.theirs].iter().all(|event| it.code(event) == Some("23503"))
    }),
    ("A failed statement keeps its rows locked until `ROLLBACK TO`", |it| {
        let has_savepoint = it.concurrent().any(|event| has(event, |it| *it == Statement::Savepoint));
        it.is_held_up(it.ours) && has_savepoint && it.concurrent().any(|event| it.code(event).is_some())
    }),
    ("it neither releases other locks", |it| {
        let takes_other_locks = |it: &Statement| {
            it.is_ddl() || matches!(it, Statement::Lock(..) | Statement::Other(..)) || has_foreign_key(it)
        };
        // The lock that it has kept also lets a transaction pass those who wait for the table.
        let has_passed = it.is_held_up(it.theirs)
            && it.own().any(|event| has(event, |it| *it == Statement::RollbackTo))
            && it.concurrent().any(|event| event.has_waited() && event.answered >= it.round);
        (it.is_held_up(it.ours) || has_passed)
            && it.involves(|it| *it == Statement::RollbackTo)
            && it.involves(takes_other_locks)
    }),
    ("`FOR NO KEY UPDATE` locks like `FOR UPDATE`, and `FOR KEY SHARE` like `FOR SHARE`", |it| {
        (it.is_held_up(it.ours) || it.code(it.ours) == Some("40001"))
            && it
                .involves(|it| matches!(it, Statement::Select(_, _, Some(lock)) if lock.strength == Strength::KeyShare))
    }),
    ("in PostgreSQL, some wait on after a `RELEASE`", |it| {
        it.is_held_up(it.theirs)
            && it.others_have(|it| *it == Statement::Release)
            && it.others_have(|it| *it == Statement::RollbackTo)
    }),
    ("Queries take no locks", |it| {
        let excludes = |it: &Statement| it.is_ddl() || matches!(it, Statement::Lock(_, TableLock::AccessExclusive));
        // In PostgreSQL, a query's lock also lets its transaction pass those who wait for the table.
        let has_passed = it.is_held_up(it.ours)
            && it.own().any(|event| has(event, has_query))
            && it.concurrent().any(|event| event.has_waited() && event.answered >= it.round && has(event, excludes));
        // A later statement of the step may have waited here too.
        let query_has_waited = it.theirs.has_waited() && has(it.theirs, has_query);
        has_passed
            || ((it.is_held_up(it.theirs) || query_has_waited) && it.involves(excludes) && it.involves(has_query))
    }),
    ("Of two transactions that create the same name, the second fails when it commits", |it| {
        let names = |it: &Statement| matches!(it, Statement::Other(_, sql) if ["CREATE", "RENAME TO", "SET SCHEMA"].iter().any(|it| sql.contains(it)));
        it.is_held_up(it.theirs) && has(it.ours, names) && it.others_have(names)
    }),
    ("A deferred key is locked only when it is checked", |it| {
        (it.is_held_up(it.theirs) || it.is_held_up(it.ours))
            && it.involves(|it| it.writes().iter().any(|write| write.table == Table::Deferring))
    }),
    ("`DROP TRIGGER` and `DROP POLICY` hold no weaker lock while they wait for their table", |it| {
        let drops = |it: &Statement| matches!(it, Statement::Other(_, sql) if ["DROP TRIGGER", "DROP POLICY"].iter().any(|it| sql.starts_with(it)));
        let waits_to_drop = |event: &Event| event.has_waited() && event.answered >= it.round && has(event, drops);
        it.code(it.theirs) == Some("40P01") && (waits_to_drop(it.ours) || it.concurrent().any(waits_to_drop))
    }),
    ("the lock of each statement", |it| {
        (it.ours.has_waited() || it.is_held_up(it.ours) || it.is_held_up(it.theirs))
            && it.involves(|it| matches!(it, Statement::Other(Kind::OtherLocks, _)))
    }),
    ("The snapshot includes the definitions, and the rows that others have truncated since", |it| {
        it.kept_snapshots()
            .any(|event| it.commits_during(event, event.answered).any(|other| has(other, Statement::is_ddl)))
    }),
    ("DDL checks or rewrites the rows of the snapshot", |it| {
        let has_ddl = it.own().any(|event| has(event, Statement::is_ddl));
        let writes = |event| has(event, |it| !it.writes().is_empty() || matches!(it, Statement::Select(_, _, Some(_))));
        it.ours.level > Level::ReadCommitted && has_ddl && it.commits_during(it.ours, it.round).any(writes)
    }),
    ("A first statement may take its snapshot after its wait for a table lock", |it| {
        let locks = |event| has(event, |it| matches!(it, Statement::Lock(..)) || it.is_ddl());
        it.kept_snapshots().any(|event| event.has_waited() && event.answered <= it.round) && it.past.iter().any(locks)
    }),
    ("only if it names the table in the outermost query", |it| {
        let is_nested = |it: &Statement| {
            it.skips_locked_rows() || matches!(it, Statement::Select(_, _, Some(lock)) if lock.is_nested)
        };
        it.is_held_up(it.theirs)
            && it.involves(|it| has_foreign_key(it) && is_nested(it))
            && it.involves(|it| it.writes().iter().any(|it| it.table != Table::Parent))
    }),
    ("Dropping a foreign key, or the table that has it, does not lock the referenced table", |it| {
        let drops_key = |it: &Statement| match it {
            Statement::Replace(table) => table.constraint() == Some(Constraint::Reference),
            _ => matches!(it, Statement::DropConstraint(_, Constraint::Reference)),
        };
        it.is_held_up(it.theirs) && it.involves(drops_key)
    }),
    ("The removal of a key waits for any update of a row that refers to it, but not for a lock on that row", |it| {
        let holds_child = |it: &Statement| match it {
            Statement::Select(table, _, lock) => *table != Table::Parent && lock.is_some(),
            _ => it.writes().iter().any(|write| write.table != Table::Parent && write.filter().is_some()),
        };
        let fails = [it.ours, it.theirs].iter().any(|event| it.code(event) == Some("23503"));
        fails && (it.is_held_up(it.ours) || it.is_held_up(it.theirs)) && it.others_have(holds_child)
    }),
    ("It locks the referring table as a write does", |it| {
        it.is_held_up(it.ours)
            && it.involves(|it| has_foreign_key(it) && removes_keys(it))
            && it.involves(|it| matches!(it, Statement::Lock(table, TableLock::Share) if *table != Table::Parent))
    }),
    ("A `DELETE` holds its row while it waits for the key", |it| {
        let waits_for_key =
            |event: &Event| event.has_waited() && event.answered >= it.round && has(event, has_foreign_key);
        it.is_held_up(it.ours) && it.concurrent().any(waits_for_key)
    }),
    ("`TRUNCATE` and `ALTER TABLE` are allowed while such checks are pending", |it| {
        it.code(it.theirs) == Some("55006")
    }),
    ("A row that was locked `FOR UPDATE` and then updated has not lost its key", |it| {
        let writes_parent = |it: &Statement| it.writes().iter().any(|write| write.table == Table::Parent);
        let locks_parent = |it: &Statement| match it {
            Statement::Select(Table::Parent, _, Some(lock)) => lock.strength == Strength::Update,
            _ => it.skips_locked_rows() && writes_parent(it),
        };
        let committed = || it.commits_during(it.ours, it.round);
        let updates = |of| committed().any(|event| event.transaction == of && has(event, writes_parent));
        it.code(it.theirs) == Some("40001")
            && has(it.ours, |it| it.writes().iter().any(|write| write.table > Table::Parent))
            && committed().any(|event| has(event, locks_parent) && updates(event.transaction))
    }),
    ("Above `READ COMMITTED`, a foreign key must hold both in the snapshot and in the newest rows", |it| {
        let fails = matches!(it.code(it.ours), Some("23503" | "40001"));
        let tables = |event: &Event| {
            event.step.statements.iter().flat_map(Statement::writes).map(|it| it.table).collect::<Vec<_>>()
        };
        let is_other =
            |table: Table| it.own().flat_map(tables).any(|own| (own == Table::Parent) != (table == Table::Parent));
        it.ours.level > Level::ReadCommitted
            && fails
            && it.commits_during(it.ours, it.round).flat_map(tables).any(is_other)
    }),
];

struct Difference<'a> {
    /// Our events that were sent up to the round.
    past: &'a [Event],
    round: usize,
    ours: &'a Event,
    theirs: &'a Event,
    both_deadlock: bool,
}

impl Difference<'_> {
    /// The SQLSTATE of a step that has failed by now.
    fn code<'e>(&self, event: &'e Event) -> Option<&'e str> {
        event.response.code().filter(|_| event.answered <= self.round)
    }

    /// Whether the step may have met a lock.
    fn is_held_up(&self, event: &Event) -> bool {
        let tries = |it: &Statement| it.skips_locked_rows() || it.to_string().contains("pg_try_");
        event.answered > self.round || matches!(self.code(event), Some("40P01" | "55P03")) || has(event, tries)
    }

    /// The events of the other transactions that had not ended when that of the step began.
    fn concurrent(&self) -> impl Iterator<Item = &Event> {
        let start = self.past[self.ours.transaction].sent;

        let has_ended = move |of| {
            self.past.iter().any(|event| event.transaction == of && event.ends_transaction() && event.answered < start)
        };
        self.past
            .iter()
            .filter(move |event| event.transaction != self.ours.transaction && !has_ended(event.transaction))
    }

    /// The events of the other transactions that committed between the start of this event's transaction and a round.
    fn commits_during(&self, event: &Event, round: usize) -> impl Iterator<Item = &Event> {
        let (own, rounds) = (event.transaction, self.past[event.transaction].sent..=round.min(self.round));
        let commits =
            move |of| self.past.iter().any(|it| it.transaction == of && it.commits() && rounds.contains(&it.answered));
        self.past.iter().filter(move |other| other.transaction != own && commits(other.transaction))
    }

    /// The events of the step's transaction.
    fn own(&self) -> impl Iterator<Item = &Event> {
        self.past.iter().filter(|event| event.transaction == self.ours.transaction)
    }

    /// The events above `READ COMMITTED`.
    fn kept_snapshots(&self) -> impl Iterator<Item = &Event> {
        self.past.iter().filter(|event| event.level > Level::ReadCommitted)
    }

    fn others_have(&self, test: impl Fn(&Statement) -> bool) -> bool {
        self.concurrent().any(|event| has(event, &test))
    }

    /// Whether the step's transaction, or a concurrent one, has such a statement.
    fn involves(&self, test: impl Fn(&Statement) -> bool) -> bool {
        self.others_have(&test) || self.own().any(|event| has(event, &test))
    }
}

fn has(event: &Event, test: impl Fn(&Statement) -> bool) -> bool {
    event.step.statements.iter().any(test)
}

/// Whether it may lock more than one row or key. No order is promised for those.
fn has_several_rows(statement: &Statement) -> bool {
    let selects_several = |table: Table, filter| !table.has_key() || !matches!(filter, Filter::Key(_));
    match (statement, statement.writes().as_slice()) {
        (Statement::Select(table, filter, Some(_)), _) => selects_several(*table, *filter),
        (_, [write]) => match &write.action {
            Action::Insert(rows, _) => rows.len() > 1,
            Action::CopyFrom(..) | Action::ChangeKey { .. } => true,
            _ => write.filter().is_some_and(|filter| selects_several(write.table, filter)),
        },
        (_, writes) => writes.len() > 1,
    }
}

fn removes_keys(statement: &Statement) -> bool {
    statement
        .writes()
        .iter()
        .any(|it| matches!(it.action, Action::Delete(_) | Action::ChangeKey { .. } | Action::Merge(_)))
}

fn is_line(statement: &Statement) -> bool {
    matches!(statement, Statement::Other(..))
}

fn has_query(statement: &Statement) -> bool {
    match statement {
        Statement::Select(_, _, None) | Statement::Other(Kind::Use, _) => true,
        Statement::Other(_, sql) => sql.contains("MATERIALIZED") || sql.contains("LIKE"),
        _ => statement.writes().iter().any(|write| write.source().is_some()),
    }
}

fn has_foreign_key(statement: &Statement) -> bool {
    matches!(statement, Statement::Select(Table::Parent, _, Some(_)))
        || statement.writes().iter().any(|write| write.table >= Table::Parent)
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_manual_names_each_tolerated_difference() {
        let pages = concat!(
            include_str!("../../../../docs/reference/differences.md"),
            include_str!("../../../../docs/operate/privileges.md")
        );
        let manual = pages.split_whitespace().collect::<Vec<_>>().join(" ");
        for (quotation, _) in super::DOCUMENTED {
            assert!(manual.contains(quotation), "{quotation}");
        }
    }
}
