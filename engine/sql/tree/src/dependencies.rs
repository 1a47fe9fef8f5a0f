//! The objects that a stored tree names by their ids. None of them can be dropped without the definition.

use crate::{Body, Constant, Expr, ExprKind, Function, Query, RoutineForm, Rows, StoredRelation};
use proto::{ColumnId, TableId};
use std::collections::{BTreeMap, BTreeSet};
use types::PgType;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Dependencies {
    /// The tables and views that its queries read, each with the columns that they use.
    pub relations: BTreeMap<TableId, BTreeSet<ColumnId>>,
    /// The relations that `regclass` constants name, as the sequence in `nextval('s')`.
    pub named: BTreeSet<TableId>,
    /// The tables on whose primary keys a GROUP BY relies.
    pub primary_keys: BTreeSet<TableId>,
    /// Users' types and domains, by oid. The relation of a row type is also among the `named` ones.
    pub types: BTreeSet<u32>,
    /// Users' functions, aggregates and operators, by oid.
    pub routines: BTreeSet<u32>,
    pub extensions: BTreeSet<types::Extension>,
}

impl Dependencies {
    pub fn of_query(query: &Query) -> Dependencies {
        let mut all = Dependencies::default();
        all.note_whole_query(query);
        all
    }

    pub(crate) fn note_whole_query(&mut self, query: &Query) {
        self.note_query(query);
        query.visit(&mut |node| self.note(node));
    }

    /// Of whatever is declared with these types, and perhaps with their domains.
    pub fn of_types<'a>(declared: impl IntoIterator<Item = (&'a PgType, Option<crate::DomainRef>)>) -> Dependencies {
        let mut all = Dependencies::default();
        for (ty, domain) in declared {
            all.note_type(ty);
            all.types.extend(domain.map(|domain| domain.oid));
        }
        all
    }

    /// The relations whose row types it uses.
    pub fn row_types(&self) -> impl Iterator<Item = TableId> {
        self.named.iter().copied().filter(|id| self.types.contains(&id.0))
    }

    /// Notes what one node names itself. Call it for every node, as [`Expr::visit`] does.
    pub fn note(&mut self, node: &Expr) {
        self.note_type(&node.ty);
        match &node.kind {
            ExprKind::Constant(Constant::Text(oid)) if node.ty == PgType::Regclass => {
                self.named.extend(oid.parse().ok().map(TableId));
            }
            ExprKind::Call(call) => self.note_call(&call.function),
            ExprKind::Subquery(subquery) => self.note_query(&subquery.query),
            ExprKind::Checked(_, Some(domain)) => self.types.extend([domain.oid]),
            _ => {}
        }
    }

    fn note_call(&mut self, function: &Function) {
        self.extensions.extend(function.extension);
        let Some(routine) = function.routine() else { return };
        self.routines.insert(routine.oid);
        if let Some(RoutineForm::Operator { oid, .. }) = routine.form {
            self.routines.insert(oid);
        }
    }

    /// Leaves out its expressions.
    fn note_query(&mut self, query: &Query) {
        query.visit_parts(&mut |part| {
            part.introduced().into_iter().for_each(|column| self.note_type(&column.ty));
            part.set_calls().into_iter().for_each(|set| self.note_call(&set.call.function));
            part.aggregates().into_iter().for_each(|call| self.note_call(&call.function));
            let grouping = if let Body::Select(select) = &part.body { select.grouping.as_ref() } else { None };
            let implied = grouping.iter().flat_map(|grouping| grouping.keys.iter().rev().take(grouping.implied_count));
            let implied = implied.filter_map(|key| key.value.as_column()).collect::<Vec<_>>();
            for source in part.sources() {
                if let Rows::Stored { relation: StoredRelation::Id { id, columns }, .. } = &source.rows {
                    self.relations.entry(*id).or_default().extend(columns);
                    self.primary_keys
                        .extend(source.columns.iter().any(|column| implied.contains(&column.id)).then_some(*id));
                }
            }
        });
    }

    pub fn note_type(&mut self, ty: &PgType) {
        self.extensions.extend(ty.extension());
        match ty.innermost().0 {
            PgType::Enum(own) | PgType::UserRange(own) => self.types.extend([own.defining_oid()]),
            PgType::Row(own) => {
                self.types.extend(own.domains.iter().flatten().map(|domain| domain.oid).chain([own.oid]));
                self.named.extend(own.is_of_relation().then_some(TableId(own.oid)));
                own.attributes().iter().for_each(|(_, ty)| self.note_type(ty));
            }
            PgType::Composite(fields) => fields.iter().for_each(|(_, ty)| self.note_type(ty)),
            _ => {}
        }
    }

    /// Whether it reads or names the relation.
    pub fn has_relation(&self, relation: TableId) -> bool {
        self.relations.contains_key(&relation) || self.named.contains(&relation)
    }

    pub fn has_column(&self, relation: TableId, column: ColumnId) -> bool {
        self.relations.get(&relation).is_some_and(|columns| columns.contains(&column))
    }
}
