//! A compiled body.

use crate::plpgsql::site::{Operand, Site};
use binder::{Conflict, Domains, Variable, Variables};
use std::collections::HashMap;
use std::ops::Range;
use syntax::ast::{ExprKind, FetchDirection};
use tree::RelationName;
use tree::program::{Guard, Raise, Step};
use types::{Collation, DomainRef, PgType};

const NAME_BYTES_MAX: usize = 63;

#[derive(Default)]
pub struct Body {
    /// The arguments come first, so `$1` is the first slot.
    pub slots: Vec<Slot>,
    /// The arguments and the OUT variables, which `$1 …` name.
    pub numbered_count: usize,
    pub steps: Vec<Step>,
    /// The expressions of the steps.
    pub sites: Vec<Site>,
    pub operations: Vec<Operation>,
    /// How many [`Sql::Written`] the operations have.
    pub statements_count: usize,
    /// The types of the function's result.
    pub columns: Vec<PgType>,
    /// Those of the `columns`. Missing entries mean none.
    pub column_domains: Vec<Option<DomainRef>>,
    /// Where the result is at the end, and at a RETURN NEXT without a value.
    pub output: Output,
    /// The slots of FOUND and ROW_COUNT.
    pub found: usize,
    pub row_count: usize,
    /// The slots of TG_ARGV and its copies, whose subscripts begin at 0.
    pub zero_based: Vec<usize>,
    pub conflict: Conflict,
    /// The transition tables of its trigger.
    pub tables: Vec<(String, RelationName)>,
    /// Those of the columns of the transition tables.
    pub table_collations: Vec<Option<Collation>>,
    /// That of the call's arguments. A variable takes it if it is declared with the name of a type, and without COLLATE.
    pub collation: Option<Collation>,
}

pub struct Slot {
    /// It is empty for an intermediate value.
    pub name: String,
    /// The name of its function, or the label of its block.
    pub qualifier: Option<String>,
    /// Its type at the start. A declaration gives a variable its own when it is executed.
    pub ty: SlotType,
    /// It is declared as `record`, and takes the type of each value.
    pub is_record: bool,
    pub not_null: bool,
    /// The slot for which it is only another name.
    pub alias_of: Option<usize>,
    /// The variables that are visible beside it.
    pub outer: Visible,
}

#[derive(Debug, Clone, PartialEq)]
pub struct SlotType {
    pub base: PgType,
    /// Each value that is assigned to the slot must meet their constraints.
    pub domains: Domains,
}

impl From<PgType> for SlotType {
    fn from(base: PgType) -> SlotType {
        SlotType { base, domains: Domains::default() }
    }
}

/// The innermost variable that is visible at some place. Its [`Slot::outer`] leads to the others.
pub type Visible = Option<usize>;

#[derive(Clone)]
pub enum Output {
    /// One for each column.
    Slots(Vec<usize>),
    /// A record with a field for each column.
    Row(usize),
}

impl Default for Output {
    fn default() -> Output {
        Output::Slots(Vec::new())
    }
}

/// What a [`Step::Session`] does. `row` is a slot that gets a row of the result as a record; `cursor` is a slot that has the
/// name of a cursor, and `guard` is an operation.
pub enum Operation {
    Run {
        sql: Sql,
        row: Option<usize>,
        strict: bool,
    },
    /// Begins a loop over rows or elements.
    BeginLoop(Over),
    /// The head of the innermost such loop. It puts the next value into the slot `item`, or jumps to `end`.
    Next {
        item: usize,
        has_run: usize,
        end: usize,
    },
    EndLoop,
    Open(Opening),
    /// MOVE has no `row`. The value in the slot `count` takes the place of the number in `direction`.
    Fetch {
        cursor: usize,
        direction: FetchDirection,
        count: Option<usize>,
        row: Option<usize>,
    },
    Close {
        cursor: usize,
    },
    EndTransaction {
        commits: bool,
        chain: bool,
    },
    ReturnNext(Output),
    ReturnQuery(Sql),
    Notice {
        level: String,
        raise: Raise,
    },
    /// Begins a block that has EXCEPTION.
    Guard(Guard),
    /// Ends the innermost such block, and keeps what it did.
    Release,
    RaiseAgain {
        guard: usize,
    },
    /// Puts an item of GET STACKED DIAGNOSTICS into a slot.
    Diagnose {
        guard: usize,
        item: String,
        slot: usize,
    },
}

pub enum Over {
    Query(Sql),
    Cursor(Opening),
    /// The parts of the array in a slot that have `slice` dimensions.
    Elements {
        array: usize,
        slice: usize,
        must_be_rows: bool,
    },
}

pub struct Opening {
    pub cursor: usize,
    pub scrollable: Option<bool>,
    pub sql: Sql,
}

pub enum Sql {
    /// It is parsed when it is first reached. The written statements of a body are numbered from zero.
    /// A query stops after `rows_max` rows.
    Written { sql: syntax::plpgsql::Sql, visible: Visible, number: usize, rows_max: Option<u32> },
    /// Of EXECUTE: the slots of its text and of its parameters.
    Computed { text: usize, using: Vec<usize> },
}

impl Body {
    /// Its steps for a run that changes nothing but slots, so that EXCEPTION needs no session. Each keeps its position.
    pub fn steps_without_savepoints(&self) -> Vec<Step> {
        let (mut steps, mut guards) = (self.steps.clone(), HashMap::new());
        for (at, step) in steps.iter_mut().enumerate() {
            let Step::Session(number) = *step else { continue };
            *step = match &self.operations[number] {
                Operation::Guard(guard) => {
                    guards.insert(number, at);
                    Step::Guard(Box::new(guard.clone()))
                }
                Operation::Release => Step::Jump(at + 1),
                Operation::RaiseAgain { guard } => Step::RaiseAgain { guard: guards[guard] },
                Operation::Diagnose { guard, item, slot } => {
                    Step::Diagnose { guard: guards[guard], item: item.clone(), slot: *slot }
                }
                _ => continue,
            };
        }
        steps
    }

    /// Whether one of these steps has an operation whose effects a savepoint would have to roll back.
    pub fn has_sql(&self, steps: Range<usize>) -> bool {
        self.steps[steps].iter().any(|step| {
            matches!(step, Step::Session(number) if !matches!(
                self.operations[*number],
                Operation::BeginLoop(Over::Elements { .. })
                    | Operation::Next { .. }
                    | Operation::EndLoop
                    | Operation::ReturnNext(_)
                    | Operation::Notice { .. }
                    | Operation::Guard(_)
                    | Operation::Release
                    | Operation::RaiseAgain { .. }
                    | Operation::Diagnose { .. }
            ))
        })
    }

    /// False only if the statement with this text surely does not read the variable.
    pub fn may_name(&self, text: &str, visible: Visible, slot: usize) -> bool {
        let is_of_word = |c: char| c.is_ascii_alphanumeric() || c == '_';
        let is_written = |name: &str| {
            let begins = |word: &str| word.get(..name.len()).is_some_and(|start| start.eq_ignore_ascii_case(name));
            // A long identifier is cut.
            let is_name = |word: &str| begins(word) && (word.len() == name.len() || name.len() >= NAME_BYTES_MAX);
            !name.chars().all(is_of_word) || text.split(|c| !is_of_word(c)).any(is_name)
        };
        let mut names = self.visible(visible).filter(|own| *own == slot || self.slots[*own].alias_of == Some(slot));
        (slot < self.numbered_count && text.contains('$'))
            || text.contains("&\"")
            || names.any(|own| is_written(&self.slots[own].name))
    }

    /// The innermost comes first.
    pub fn visible(&self, visible: Visible) -> impl Iterator<Item = usize> {
        std::iter::successors(visible, |slot| self.slots[*slot].outer)
    }

    /// The variable `name`, or `qualifier.name`.
    pub fn find(&self, visible: Visible, qualifier: Option<&String>, name: &str) -> Option<usize> {
        let is_it = |slot: &Slot| slot.name == name && qualifier.is_none_or(|it| slot.qualifier.as_ref() == Some(it));
        let numbered =
            || name.strip_prefix('$')?.parse::<usize>().ok()?.checked_sub(1).filter(|slot| *slot < self.numbered_count);
        let slot = self.visible(visible).find(|slot| is_it(&self.slots[*slot])).or_else(numbered)?;
        Some(self.slots[slot].alias_of.unwrap_or(slot))
    }

    /// The slot `original`, and the later ones to which nothing but it or such a copy is ever assigned.
    pub fn with_copies(&self, original: usize) -> Vec<usize> {
        // For each slot, the variable that each assignment copies, or `None` if it assigns something else.
        let mut sources: Vec<Vec<Option<usize>>> = vec![Vec::new(); self.slots.len()];
        for step in &self.steps {
            let Step::Assign { target, value } = step else { continue };
            let site = &self.sites[*value];
            let source = match &site.source {
                Operand::Null => continue,
                Operand::Written(Ok(written)) if target.field.is_none() => match &written.kind {
                    ExprKind::ColumnRef(name) => {
                        let (qualifier, name) = name.schema_and_name();
                        self.find(site.visible, qualifier.as_ref(), &name)
                    }
                    _ => None,
                },
                _ => None,
            };
            sources[target.slot].push(source);
        }
        let mut all = vec![original];
        for (slot, own) in sources.iter().enumerate().skip(original + 1) {
            if !own.is_empty() && own.iter().all(|source| source.is_some_and(|source| all.contains(&source))) {
                all.push(slot);
            }
        }
        all
    }

    /// The slots as the binder sees them. `held` gives the base type in which a visible one is passed; the others are nameless booleans.
    pub fn variables(&self, visible: Visible, types: &[SlotType], held: impl Fn(&PgType) -> PgType) -> Variables {
        let hidden = Variable { qualifier: None, name: String::new(), ty: PgType::Bool };
        let mut all = vec![hidden; visible.map_or(0, |innermost| innermost + 1)];
        let mut domains = Vec::new();
        for slot in self.visible(visible) {
            let Slot { name, qualifier, .. } = &self.slots[slot];
            all[slot] = Variable { qualifier: qualifier.clone(), name: name.clone(), ty: held(&types[slot].base) };
            if !types[slot].domains.is_empty() {
                domains.resize(all.len(), Domains::default());
                domains[slot].clone_from(&types[slot].domains);
            }
        }
        Variables {
            all,
            domains,
            conflict: self.conflict,
            aliases: self.visible(visible).filter_map(|slot| Some((slot, self.slots[slot].alias_of?))).collect(),
            tables: self.tables.clone(),
            table_collations: self.table_collations.clone(),
            zero_based: self.zero_based.clone(),
            numbered_count: Some(self.numbered_count),
            meaning: binder::Meaning::Written,
        }
    }
}
