//! `DISABLE TRIGGER ALL`, which also turns foreign keys off, and the writes that the tables meet meanwhile.
//!
//! The rows that refer to nothing are deleted at the end. PostgreSQL would check such a row again if one transaction updated it
//! twice, and Seriatim would not.

use super::schema::{Feature, Table};
use super::{History, Within, statement};
use crate::histories::step::{Kind, Step};

impl History<'_> {
    pub(super) fn disable_triggers(&mut self, index: usize) {
        let tables = &self.schema.tables;
        let children = (0..tables.len()).filter(|at| tables[*at].has(Feature::ForeignKey)).collect::<Vec<_>>();
        let child = self.dice.choose(children.iter().copied()).unwrap_or(index);
        let disabled = [0, 1].map(|_| tables[self.dice.pick(&[0, child])].name.clone());
        self.commands(disabled.iter().map(|name| format!("ALTER TABLE {name} DISABLE TRIGGER ALL")));
        self.steps.push(Step::simple(Kind::Write, format!("DELETE FROM t0 WHERE id = {}", self.dice.below(5_usize))));
        self.write_to(child, 6);
        self.commands(disabled.iter().map(|name| format!("ALTER TABLE {name} ENABLE TRIGGER ALL")));
        self.write_to(child, 3);
        self.refill(0);
        for at in children {
            let Table { name, .. } = &self.schema.tables[at];
            // The twin would run a subquery after `NOT IN` for each row.
            let keys = format!("(SELECT ARRAY(SELECT k FROM {name} EXCEPT SELECT id FROM t0))::int[]");
            self.steps.push(Step::simple(Kind::Write, format!("DELETE FROM {name} WHERE k = ANY ({keys})")));
            self.refill(at);
            self.read_back(at);
        }
    }

    /// Draws so many statements for this table or the one that it refers to, and keeps those that write.
    fn write_to(&mut self, child: usize, count: usize) {
        for _ in 0..count {
            let target = self.dice.pick(&[0, child, child]);
            let (step, written) = statement(&self.draw(), Within::Nothing, Some(target));
            if let Some(written) = written {
                self.steps.push(step);
                self.read_back(written);
            }
        }
    }
}
