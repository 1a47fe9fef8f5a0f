//! Writes to a view whose `INSTEAD OF` trigger skips some rows, changes the others, and stores them in another table.
//!
//! The trigger never writes what a statement reads, so the order of the rows does not matter. The view keeps the trigger, which is why
//! these steps come last in a history.

use super::History;
use super::expression::{Allowed, Draw, listed};
use super::schema::{Feature, Table};
use crate::histories::step::{Kind, Protocol, Step};

/// About half of them write to the view. The others are left out.
const SHAPES_COUNT: usize = 16;
const TRIGGER_FUNCTION: &str = "CREATE FUNCTION divert() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN \
    IF coalesce(NEW.id, OLD.id) % 4 = 3 THEN RETURN NULL; END IF; \
    IF TG_OP <> 'INSERT' THEN INSERT INTO diverted SELECT 'old ' || TG_OP, OLD.*; END IF; \
    IF TG_OP = 'DELETE' THEN RETURN OLD; END IF; \
    NEW.id := NEW.id + 1; INSERT INTO diverted SELECT 'new ' || TG_OP, NEW.*; RETURN NEW; END$$";

impl History<'_> {
    pub(super) fn view_triggers(&mut self) {
        let Some(table) = self.dice.choose(self.schema.tables.iter().filter(|table| !table.is_large())) else { return };
        // Such a view has no key that `ON CONFLICT` could name.
        let table = Table { key: Vec::new(), features: vec![Feature::View], ..table.lasting() };
        let (name, columns) = (&table.name, listed(table.columns.iter().map(|column| &column.name)));
        let (view, events) = (format!("{name}_view"), "INSERT OR UPDATE OR DELETE");
        self.commands([
            format!("CREATE OR REPLACE VIEW {view} AS SELECT {columns} FROM {name} WHERE id % 5 <> 2"),
            format!("CREATE TABLE diverted AS SELECT text '' AS event, * FROM {view} WITH NO DATA"),
            TRIGGER_FUNCTION.to_owned(),
            format!("CREATE TRIGGER divert INSTEAD OF {events} ON {view} FOR EACH ROW EXECUTE FUNCTION divert()"),
        ]);
        for _ in 0..SHAPES_COUNT {
            let shape = self.dice.roll();
            let protocol = self.dice.pick(&[Protocol::Simple, Protocol::Prepared, Protocol::Unnamed]);
            for _ in 0..self.dice.pick(&[1, 1, 4]) {
                let sql = Draw::new(&self.schema, shape, self.dice).write(&table, Allowed::Subqueries);
                if sql.contains(&view) {
                    self.steps.push(Step { kind: Kind::Write, protocol, sql });
                }
            }
        }
        self.steps.push(Step::simple(Kind::Contents, "SELECT * FROM diverted"));
        self.steps.push(Step::simple(Kind::Contents, format!("SELECT * FROM {name}")));
    }
}
