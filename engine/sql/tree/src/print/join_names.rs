//! The names of the columns in a FROM whose joins have USING or an alias.
//!
//! Both depend on names, and columns may have been renamed or added since the query was bound. So a column of USING imposes its
//! name on both sides, and any other column that has that name gets an alias. The aliases are those that PostgreSQL chooses.

use super::unique;
use crate::{Coercion, ColumnRef, Expr, ExprKind, FromEntry, FromItem, Join, JoinKind};
use std::collections::HashSet;
use types::PgType;

/// The columns that a part of a FROM has today, in the order of `*`.
#[derive(Default)]
pub(super) struct Layout {
    pub columns: Vec<Slot>,
    /// Two for a join, none for a source.
    pub sides: Vec<Layout>,
    /// How many of the first columns are those of USING.
    pub merged_count: usize,
    /// The alias of a join. It is left out if it would hide the operands of a computed column.
    pub alias: Option<String>,
    /// Other names could change the meaning, as they do for the fields of a row.
    keeps_names: bool,
    /// The names in the USING of the joins around it.
    reserved: HashSet<String>,
}

#[derive(Clone, Default)]
pub(super) struct Slot {
    /// The columns of sources that give its value. Empty if the query does not read it.
    pub reads: Vec<ColumnRef>,
    /// Its type, if it is converted or coalesced.
    pub computed: Option<PgType>,
    /// Its name without an alias.
    own: String,
    /// The name that USING or the join's alias has written for it.
    written: Option<String>,
    chosen: Option<String>,
    /// Its positions in the two sides.
    positions: [Option<usize>; 2],
}

impl Slot {
    pub fn new(own: String, read: Option<ColumnRef>) -> Slot {
        Slot { own, reads: read.into_iter().collect(), ..Slot::default() }
    }

    pub fn name(&self) -> &str {
        self.chosen.as_deref().unwrap_or(&self.own)
    }

    pub fn computes(&self, value: &Expr) -> bool {
        self.computed.as_ref() == Some(&value.ty) && operands(value).as_ref() == Some(&self.reads)
    }
}

impl Layout {
    /// `None` if the joins must be written with ON and without aliases, which is always possible.
    pub fn of(from: &FromItem, source: &dyn Fn(&FromEntry) -> Option<Layout>) -> Option<Layout> {
        let (mut layout, mut global) = (Layout::unnamed(from, source)?, HashSet::new());
        layout.name_merged(layout.has_computed(), &mut global);
        layout.name_others(&global).then_some(layout)
    }

    pub fn of_source(columns: Vec<Slot>, keeps_names: bool) -> Layout {
        Layout { columns, keeps_names, ..Layout::default() }
    }

    pub fn is_renamed(&self) -> bool {
        self.columns.iter().any(|slot| slot.name() != slot.own)
    }

    fn unnamed(from: &FromItem, source: &dyn Fn(&FromEntry) -> Option<Layout>) -> Option<Layout> {
        let join = match from {
            FromItem::Source(own) => return source(own),
            FromItem::Join(join) => join,
        };
        let sides = vec![Layout::unnamed(&join.left, source)?, Layout::unnamed(&join.right, source)?];
        let mut columns = merged(join, &sides)?;
        let merged_count = columns.len();
        for (side, layout) in sides.iter().enumerate() {
            for (at, slot) in layout.columns.iter().enumerate() {
                if columns[..merged_count].iter().all(|key| key.positions[side] != Some(at)) {
                    let own = slot.written.as_ref().unwrap_or(&slot.own).clone();
                    let positions = [0, 1].map(|other| (other == side).then_some(at));
                    columns.push(Slot { own, written: None, positions, ..slot.clone() });
                }
            }
        }
        let spelling = join.spelling.as_deref().filter(|_| columns.iter().all(|slot| slot.computed.is_none()));
        let mut renamed = spelling.map(|spelling| spelling.renamed.clone()).unwrap_or_default();
        for slot in columns.iter_mut().filter(|slot| !slot.reads.is_empty()) {
            if let Some(at) = renamed.iter().position(|(former, _)| *former == slot.own) {
                slot.written = Some(renamed.remove(at).1);
            }
        }
        let alias = spelling.and_then(|spelling| spelling.alias.clone());
        Some(Layout { columns, sides, merged_count, alias, ..Layout::default() })
    }

    fn has_computed(&self) -> bool {
        self.columns.iter().any(|slot| slot.computed.is_some()) || self.sides.iter().any(Layout::has_computed)
    }

    fn taken(&self, global: &HashSet<String>) -> HashSet<String> {
        self.columns
            .iter()
            .filter_map(|slot| slot.chosen.as_ref())
            .chain(&self.reserved)
            .chain(global)
            .cloned()
            .collect()
    }

    /// Works from the outermost join inwards. A computed column has no qualifier, so where there is one, the names of USING
    /// are `global`: no other column of the FROM may have them.
    fn name_merged(&mut self, is_global: bool, global: &mut HashSet<String>) {
        let (mut taken, mut reserved) = (self.taken(global), self.reserved.clone());
        for slot in &mut self.columns[..self.merged_count] {
            let name =
                slot.chosen.take().unwrap_or_else(|| unique(slot.written.as_ref().unwrap_or(&slot.own), &mut taken));
            global.extend(is_global.then(|| name.clone()));
            reserved.insert(name.clone());
            slot.chosen = Some(name);
        }
        let imposed_count = if self.alias.is_some() { self.merged_count } else { self.columns.len() };
        for (side, layout) in self.sides.iter_mut().enumerate() {
            for slot in &self.columns[..imposed_count] {
                if let Some(at) = slot.positions[side] {
                    layout.columns[at].chosen.clone_from(&slot.chosen);
                }
            }
            layout.reserved.clone_from(&reserved);
            layout.name_merged(is_global, global);
        }
    }

    /// Works from the sources outwards. False if a source that keeps its names would need others.
    fn name_others(&mut self, global: &HashSet<String>) -> bool {
        for (side, layout) in self.sides.iter_mut().enumerate() {
            if !layout.name_others(global) {
                return false;
            }
            for slot in &mut self.columns {
                if let Some(at) = slot.positions[side] {
                    layout.columns[at].name().clone_into(&mut slot.own);
                }
            }
        }
        if self.sides.is_empty() || self.alias.is_some() {
            let mut taken = self.taken(global);
            let mut open = self.columns.iter_mut().filter(|slot| slot.chosen.is_none()).collect::<Vec<_>>();
            // The columns that the query reads choose first.
            open.sort_by_key(|slot| slot.reads.is_empty());
            for slot in open {
                slot.chosen = Some(unique(slot.written.as_ref().unwrap_or(&slot.own), &mut taken));
            }
        }
        !(self.keeps_names && self.is_renamed())
    }
}

/// The columns of USING, which the operands of the join's equalities identify.
fn merged(join: &Join, sides: &[Layout]) -> Option<Vec<Slot>> {
    let using = join.spelling.as_ref().map_or(&[][..], |spelling| &spelling.using[..]);
    let equalities = match (using, &join.condition) {
        ([], _) => return Some(Vec::new()),
        _ if matches!(join.kind, JoinKind::AsOf(_)) => return None,
        ([_], Some(only)) => std::slice::from_ref(only),
        (_, Some(Expr { kind: ExprKind::And(all), .. })) if all.len() == using.len() => &all[..],
        _ => return None,
    };
    let mut columns = Vec::new();
    for (column, equality) in using.iter().zip(equalities) {
        let ExprKind::Compare { left, right, .. } = &equality.kind else { return None };
        let mut slot = Slot { computed: column.computed.clone(), ..Slot::new(column.name.clone(), None) };
        for (side, operand) in [left, right].into_iter().enumerate() {
            let reads = operands(operand)?;
            slot.positions[side] = Some(sides[side].columns.iter().position(|own| own.reads == reads)?);
            if column.sides[side] {
                slot.reads.extend(reads);
            }
        }
        columns.push(slot);
    }
    Some(columns)
}

/// The columns that a value reads, if it only converts and coalesces them, as a column of USING does.
fn operands(value: &Expr) -> Option<Vec<ColumnRef>> {
    match &value.kind {
        ExprKind::Column(id) => Some(vec![*id]),
        ExprKind::Cast(value, Coercion::Implicit) => operands(value),
        ExprKind::Call(call) if matches!(&call.function, crate::Function::Builtin(own) if own.name == "coalesce") => {
            call.args.iter().map(operands).collect::<Option<Vec<_>>>().map(|all| all.concat())
        }
        _ => None,
    }
}
