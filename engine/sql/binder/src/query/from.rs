//! FROM: its relations and joins, and the names that they make visible.

use super::selection;
use crate::coerce::common_of;
use crate::expr::signed_number;
use crate::folded_names::spelled_as_in;
use crate::scope::{Clause, NamedColumn, NamedRelation, Namespace, Role, find_column};
use crate::{Binder, Origin, Relation, RelationColumn, errors};
use proto::{Error, Result, SqlState};
use std::rc::Rc;
use syntax::ast::{self, Alias, JoinQual, JoinType, TableRef};
use tree::{
    Column, Comparison, Expr, FromEntry, FromItem, Join, JoinKind, JoinSpelling, MergedColumn, RelationName, Rows,
    Select,
};
use types::PgType;

/// A part of a FROM, with its names.
pub(crate) struct Item {
    pub from: FromItem,
    pub names: Namespace,
}

impl Binder<'_> {
    /// Leaves the names in the innermost level. While an item is bound, those before it are there for LATERAL.
    pub(crate) fn sources(&mut self, written: &[TableRef]) -> Result<Option<FromItem>> {
        let mut from = None;
        for item in written {
            let Item { from: right, names } = self.table_ref(item)?;
            self.level().namespace.extend(names)?;
            from = Some(match from {
                Some(left) => FromItem::join(JoinKind::Inner, left, right, None),
                None => right,
            });
        }
        Ok(from)
    }

    fn join_expr(&mut self, written: &ast::JoinExpr) -> Result<Item> {
        let at_start = self.self_references();
        let left = self.table_ref(&written.left)?;
        let (mut visible, between) = (self.level().namespace.clone(), self.self_references());
        // An alias of this join may yet hide a name that is there twice.
        visible.relations.extend(left.names.relations.iter().cloned());
        visible.columns.extend(left.names.columns.iter().cloned());
        let right = self.in_namespace(&mut visible, |binder| binder.table_ref(&written.right))?;
        let at_end = self.self_references();
        let (item, optional) = match written.kind {
            JoinType::Inner | JoinType::Cross => (self.join(left, JoinKind::Inner, right, written)?, None),
            JoinType::Left | JoinType::AsOf => {
                (self.join(left, JoinKind::Left, right, written)?, Some((between, at_end)))
            }
            JoinType::Right => (self.join(left, JoinKind::Right, right, written)?, Some((at_start, between))),
            JoinType::Full => (self.join(left, JoinKind::Full, right, written)?, Some((at_start, at_end))),
            JoinType::LeftSemi | JoinType::LeftAnti => (self.semi_join(left, right, written)?, None),
            JoinType::RightSemi | JoinType::RightAnti => {
                self.check_not_lateral(&left, &right)?;
                (self.semi_join(right, left, written)?, None)
            }
        };
        if let Some((before, after)) = optional {
            self.check_no_recursion(&before, &after, "within an outer join")?;
        }
        written.alias.iter().try_fold(item, aliased_join)
    }

    fn join(&mut self, mut left: Item, mut kind: JoinKind, mut right: Item, written: &ast::JoinExpr) -> Result<Item> {
        if matches!(kind, JoinKind::Right | JoinKind::Full) {
            self.check_not_lateral(&left, &right)?;
            left.names.relations.iter_mut().for_each(|relation| relation.is_optional = true);
        }
        if matches!(kind, JoinKind::Left | JoinKind::Full) {
            right.names.relations.iter_mut().for_each(|relation| relation.is_optional = true);
        }
        let keys: Vec<String> = match &written.qual {
            JoinQual::Using { columns, .. } => {
                let all = left.names.columns.iter().map(|own| own.name.as_str());
                columns.iter().map(|name| spelled_as_in(all.clone(), &name.value)).collect()
            }
            JoinQual::Natural => {
                let is_common = |name: &String| right.names.columns.iter().any(|other| other.name == *name);
                left.names.columns.iter().filter(|it| !it.hidden).map(|it| it.name.clone()).filter(is_common).collect()
            }
            JoinQual::On(_) | JoinQual::None => Vec::new(),
        };
        let alias = match &written.qual {
            JoinQual::Using { alias: Some(name), .. } => Some(name.value.clone()),
            _ => None,
        };
        let mut spelling = JoinSpelling { using_alias: alias.clone(), ..JoinSpelling::default() };
        let (merged, equalities) = self.merge(&left.names, &kind, &right.names, &keys, &mut spelling)?;
        let mut names = left.names;
        names.extend(right.names)?;
        let mut condition = |binder: &mut Self, clause: &str, written: &ast::Expr| {
            binder.in_namespace(&mut names, |binder| binder.in_clause(Clause::Join, |it| it.condition(clause, written)))
        };
        if let Some(match_condition) = &written.match_condition {
            kind = JoinKind::AsOf(condition(self, "MATCH_CONDITION", match_condition)?);
        }
        let condition = match &written.qual {
            JoinQual::On(written) => Some(condition(self, "JOIN/ON", written)?),
            _ => (!equalities.is_empty()).then(|| Expr::all(equalities)),
        };
        if let Some(name) = alias {
            let relation = NamedRelation { name, columns: merged.clone(), ..NamedRelation::default() };
            names.extend(Namespace { relations: vec![relation], columns: Vec::new() })?;
        }
        names.columns.retain(|column| !keys.contains(&column.name));
        names.columns.splice(..0, merged);
        let join = Join { kind, left: left.from, right: right.from, condition, spelling: Some(Box::new(spelling)) };
        Ok(Item { from: FromItem::Join(Box::new(join)), names })
    }

    /// As an extension, the rows of `kept` that have a partner in `other`, or those that have none.
    fn semi_join(&mut self, kept: Item, other: Item, written: &ast::JoinExpr) -> Result<Item> {
        let is_anti = matches!(written.kind, JoinType::LeftAnti | JoinType::RightAnti);
        let names = kept.names.clone();
        let FromItem::Join(mut join) = self.join(kept, JoinKind::Inner, other, written)?.from else {
            unreachable!("it was just joined")
        };
        self.keep_presences_read(&mut join.right);
        let outputs = vec![self.computed("found", Expr::boolean(true))];
        let query = selection(Select { from: Some(join.right), filter: join.condition, outputs, ..Select::default() });
        let subquery = tree::Subquery { kind: tree::SubqueryKind::Exists, query };
        let exists = Expr::condition(tree::ExprKind::Subquery(Box::new(subquery)));
        self.filtered(Item { from: join.left, names }, if is_anti { exists.negated() } else { exists })
    }

    /// The rows of the item for which the condition holds, as a join with a single row.
    fn filtered(&mut self, item: Item, condition: Expr) -> Result<Item> {
        let outputs = vec![self.computed("found", Expr::boolean(true))];
        let one_row = selection(Select { outputs, ..Select::default() });
        let one_row = self.in_level(crate::scope::Level::default(), |binder| Ok(binder.derived(one_row)))?;
        let right = FromItem::Source(Box::new(one_row));
        Ok(Item { from: FromItem::join(JoinKind::Inner, item.from, right, Some(condition)), names: item.names })
    }

    /// The columns of USING, and the conditions that both sides are equal in them. An inner join takes the side
    /// that needs no conversion, and else the left one.
    fn merge(
        &mut self,
        left: &Namespace,
        kind: &JoinKind,
        right: &Namespace,
        keys: &[String],
        spelling: &mut JoinSpelling,
    ) -> Result<(Vec<Rc<NamedColumn>>, Vec<Expr>)> {
        let (mut merged, mut equalities) = (Vec::<Rc<NamedColumn>>::new(), Vec::new());
        for key in keys {
            if merged.iter().any(|before| before.name == *key) {
                let message = format!("column name \"{key}\" appears more than once in USING clause");
                return Err(Error::new(SqlState::DUPLICATE_COLUMN, message));
            }
            let (a, b) = (join_key(left, "left", key)?, join_key(right, "right", key)?);
            let ty = common_of("JOIN/USING", &[&a.ty, &b.ty])?;
            equalities.push(self.compare(a.clone(), Comparison::Eq, b.clone())?);
            let sides = match kind {
                JoinKind::Full => [true, true],
                JoinKind::Right => [false, true],
                JoinKind::Inner if !a.ty.same_as(&ty) && b.ty.same_as(&ty) => [false, true],
                _ => [true, false],
            };
            let value = match sides {
                [true, true] => self.call_by_name("coalesce", vec![a, b])?,
                [true, false] => self.convert(a, &ty)?,
                [false, _] => self.convert(b, &ty)?,
            };
            let computed = value.as_column().is_none().then(|| value.ty.clone());
            spelling.using.push(MergedColumn { name: key.clone(), sides, computed });
            merged.push(Rc::new(NamedColumn::new(key.clone(), value)));
        }
        Ok((merged, equalities))
    }

    fn check_not_lateral(&self, left: &Item, right: &Item) -> Result<()> {
        let read = self.columns_read(right.from.expressions());
        let is_read = |column: &Rc<NamedColumn>| column.value.as_column().is_some_and(|id| read.contains(&id));
        match left.names.relations.iter().find(|relation| relation.columns.iter().any(is_read)) {
            None => Ok(()),
            Some(NamedRelation { name, .. }) => {
                let error =
                    errors::bad_reference(format!("invalid reference to FROM-clause entry for table \"{name}\""));
                Err(error.detail("The combining JOIN type must be INNER or LEFT for a LATERAL reference."))
            }
        }
    }

    pub(crate) fn table_ref(&mut self, written: &TableRef) -> Result<Item> {
        match written {
            TableRef::RangeVar(relation) => self.range_var(relation, None),
            TableRef::RangeTableSample { relation, percentage, seed } => {
                self.range_var(relation, Some((percentage, seed.as_deref())))
            }
            TableRef::RangeSubselect { lateral, query, alias } => {
                let query = match lateral {
                    true => self.query(query)?,
                    false => self.in_namespace(&mut Namespace::default(), |binder| binder.query(query))?,
                };
                let columns = query.columns.clone();
                self.source_of_query("", Rows::Query(query), &columns, alias.as_ref())
            }
            TableRef::RangeFunction(function) => {
                let ast::RangeFunction { call, ordinality, alias } = &**function;
                self.function_source(&call.name, &call.args, *ordinality, alias.as_ref())
                    .map_err(|error| errors::at_name(error, &call.name))
            }
            TableRef::RowsFrom { functions, ordinality, alias } => {
                self.rows_from(functions, *ordinality, alias.as_ref())
            }
            TableRef::JoinExpr(join) => self.join_expr(join),
        }
    }

    fn range_var(&mut self, written: &ast::RangeVar, sample: Option<(&ast::Expr, Option<&str>)>) -> Result<Item> {
        let ast::RangeVar { name, only, as_of, alias, .. } = written;
        let item = match as_of {
            None => self.table(name, alias.as_ref()),
            Some(_) if *only => Err(Error::unsupported("ONLY with FOR SYSTEM_TIME").hint("Leave out ONLY.")),
            Some(time) => self.past_table(written, time),
        };
        let item = item.map_err(|error| errors::at_name(error, name))?;
        if *only
            && let FromItem::Source(source) = &item.from
            && let Rows::Relation(relation) = &source.rows
            && !self.environment.catalog.has_own_rows(relation)
        {
            return self.filtered(item, Expr::boolean(false));
        }
        sample.into_iter().try_fold(item, |item, (percentage, seed)| self.sampled(item, percentage, seed))
    }

    fn table(&mut self, written: &ast::QualifiedName, alias: Option<&Alias>) -> Result<Item> {
        let (schema, name) = self.qualified(written.parts())?;
        if schema.is_none()
            && let Some(named) = self.read_cte(&name)
        {
            let (rows, columns) = (Rows::Cte(named.id), named.columns.clone());
            return self.source_of_query(&name, rows, &columns, alias);
        }
        if let Some(rows) = self.environment.variables.table(schema.as_deref(), &name).cloned() {
            return self.relation_source(rows, &name, alias);
        }
        self.relation_source(self.relation_name(written)?, &name, alias)
    }

    fn relation_name(&self, written: &ast::QualifiedName) -> Result<RelationName> {
        let catalog = self.environment.catalog;
        let (schema, name) =
            self.object_name(written, |schema, name| catalog.relation(&RelationName::written(schema, name)))?;
        Ok(RelationName::Written { schema, name })
    }

    /// The time decides which columns the table has, so it must be known now.
    fn past_table(&mut self, written: &ast::RangeVar, time: &ast::Expr) -> Result<Item> {
        let time = time.as_string().map(str::to_owned).ok_or_else(|| {
            Error::unsupported("an expression in FOR SYSTEM_TIME")
                .hint("Write a timestamp or a negative interval as a string, such as '-10 minutes'.")
        })?;
        let table = Box::new(self.relation_name(&written.name)?);
        let name = match written.shows_changes {
            true => RelationName::Changes { table, since: time },
            false => RelationName::AsOf { table, time },
        };
        self.relation_source(name, &written.name.last().value, written.alias.as_ref())
    }

    /// A relation of the catalog, which goes by `own_name` unless it has an alias.
    pub(crate) fn relation_source(
        &mut self,
        name: RelationName,
        own_name: &str,
        alias: Option<&Alias>,
    ) -> Result<Item> {
        let schema = if let RelationName::Written { schema, .. } = &name { schema.clone() } else { None };
        let Some(mut relation) = self.environment.catalog.relation(&name)? else {
            let schema = schema.map(|schema| schema + ".").unwrap_or_default();
            return Err(errors::undefined_table(format!("relation \"{schema}{own_name}\" does not exist")));
        };
        relation.schema = relation.schema.or(schema);
        let origins = (0..relation.columns.len()).map(|at| Some((name.clone(), at))).collect();
        let collations = match name == RelationName::OLD_TABLE || name == RelationName::NEW_TABLE {
            true => self.environment.variables.table_collations.clone(),
            false => self.environment.catalog.collations(&name),
        };
        let item = self.source(own_name, Rows::Relation(name), relation, origins, alias)?;
        if let FromItem::Source(source) = &item.from {
            self.collations.note(&source.columns, &collations);
        }
        if let (Some(trace), FromItem::Source(source)) = (&mut self.trace, &item.from) {
            trace.get_mut().note_source(source, &[]);
        }
        Ok(item)
    }

    pub(super) fn source_of_query(
        &mut self,
        name: &str,
        rows: Rows,
        columns: &[Column],
        alias: Option<&Alias>,
    ) -> Result<Item> {
        let origins = columns.iter().map(|column| self.facts(column.id).origin.clone()?.stored).collect();
        let shown_count = columns.len() - self.hidden_count(&rows);
        let column = |(at, own): (usize, &Column)| RelationColumn {
            name: own.name.clone(),
            ty: own.ty.clone(),
            hidden: at >= shown_count,
        };
        let relation = Relation {
            schema: None,
            columns: columns.iter().enumerate().map(column).collect(),
            primary_key: Vec::new(),
            has_ctid: false,
        };
        let item = self.source(name, rows, relation, origins, alias)?;
        let is_pending = self.reads_pending(&item.from);
        if let (Some(trace), FromItem::Source(source)) = (&mut self.trace, &item.from) {
            let trace = trace.get_mut();
            if is_pending {
                // It has the domains of the non-recursive term, but not only its values.
                for (own, first) in source.columns.iter().zip(columns) {
                    if let Some(domain) = trace.domain(&first.read()) {
                        trace.note_column(own.id, domain);
                    }
                }
            } else {
                trace.note_source(source, columns);
            }
        }
        Ok(item)
    }

    /// Gives the columns of `rows` their ids, and their names under the alias.
    fn source(
        &mut self,
        own_name: &str,
        rows: Rows,
        relation: Relation,
        origins: Vec<Option<(RelationName, usize)>>,
        alias: Option<&Alias>,
    ) -> Result<Item> {
        let name = alias.map_or_else(|| own_name.to_owned(), |alias| alias.name.value.clone());
        let is_stored = matches!(rows, Rows::Relation(_));
        let mut aliases = column_aliases("table", alias, relation.columns.iter().filter(|it| !it.hidden).count())?;
        let presence = self.new_column(format!("{name}.*"), PgType::Bool, Role::Input).id;
        let takes_schema = is_stored && alias.is_none();
        let own = NamedRelation {
            schema: relation.schema,
            name: name.clone(),
            takes_schema,
            presence: Some(presence),
            ..NamedRelation::default()
        };
        let (mut names, mut columns) = (Namespace::of(own), Vec::new());
        for (stored, origin) in relation.columns.into_iter().zip(origins) {
            let shown = if stored.hidden { None } else { aliases.next() }.unwrap_or_else(|| stored.name.clone());
            let column = self.new_column(&shown, stored.ty, Role::Input);
            let facts = self.facts_mut(column.id);
            facts.label = if name.is_empty() { shown.clone() } else { format!("{name}.{shown}") };
            facts.origin = (!name.is_empty()).then(|| Origin { source: name.clone(), stored: origin });
            let field_name = if is_stored { stored.name } else { shown.clone() };
            let named =
                Rc::new(NamedColumn { field_name, hidden: stored.hidden, ..NamedColumn::new(shown, column.read()) });
            names.relations[0].columns.push(Rc::clone(&named));
            names.columns.push(named);
            columns.push(column);
        }
        names.relations[0].primary_key = relation.primary_key.iter().map(|at| columns[*at].id).collect();
        if relation.has_ctid {
            let ctid = self.scanned_columns(&mut names);
            self.ctids.insert(presence, ctid);
        }
        let name = if name.is_empty() { "subquery".to_owned() } else { name };
        Ok(Item {
            from: FromItem::Source(Box::new(FromEntry { name, rows, columns, presence: Some(presence) })),
            names,
        })
    }

    /// `TABLESAMPLE BERNOULLI (10)` takes each row with a chance of a tenth. So does SYSTEM, which may choose as it likes.
    /// With a `seed`, a hash of the row's values decides, because rows have no lasting position. Equal rows are numbered.
    fn sampled(&mut self, mut item: Item, written: &ast::Expr, seed: Option<&str>) -> Result<Item> {
        let percentage = match &written.kind {
            ast::ExprKind::PrefixOp { schema: None, op, arg } if op == "+" => signed_number(arg),
            _ => signed_number(written),
        };
        let percentage = percentage.and_then(|digits| digits.parse::<f64>().ok()).ok_or_else(|| {
            Error::unsupported("TABLESAMPLE with a percentage that is not a literal")
                .hint("Filter with WHERE random() < fraction.")
        })?;
        if !(0.0..=100.0).contains(&percentage) {
            return Err(Error::new(
                SqlState::INVALID_TABLESAMPLE_ARGUMENT,
                "sample percentage must be between 0 and 100",
            ));
        }
        item.names.columns.retain(|column| !column.hidden);
        item.names.relations[0].columns.retain(|column| !column.hidden);
        let FromItem::Source(mut source) = item.from else { unreachable!("a table is a source") };
        let inner = source.columns.iter().map(|column| self.new_column(&column.name, column.ty.clone(), Role::Output));
        let mut inner = FromEntry { columns: inner.collect(), presence: None, ..(*source).clone() };
        let width = inner.columns.len();
        let (drawn, limit) = match seed {
            None => (self.call_by_name("random", Vec::new())?, percentage / 100.0),
            Some(seed) => {
                let first = if item.names.relations[0].primary_key.is_empty() {
                    inner = self.numbered_among_equals(inner)?;
                    width
                } else {
                    0
                };
                let constants = [",", seed].map(|text| Expr::constant(PgType::Text, text));
                let parts = constants.into_iter().chain(inner.columns[first..].iter().map(|column| column.read()));
                let text = self.call_by_name("concat_ws", parts.collect())?;
                (self.call_by_name("hashtext", vec![text])?, (percentage / 100.0 - 0.5) * 2_f64.powi(32))
            }
        };
        let limit = self.read(&limit.to_string(), &PgType::Float8)?;
        let filter = Some(self.compare(drawn, Comparison::Lt, limit)?);
        let outputs = inner.columns[..width].iter().map(|column| self.computed(&column.name, column.read())).collect();
        let from = Some(FromItem::Source(Box::new(inner)));
        source.rows = Rows::Query(selection(Select { from, filter, outputs, ..Select::default() }));
        Ok(Item { from: FromItem::Source(source), names: item.names })
    }

    /// When all clauses are bound: a source keeps its presence column only if a whole row reads it, and gets its `ctid`.
    pub(crate) fn keep_presences_read(&mut self, from: &mut FromItem) {
        match from {
            FromItem::Source(source) => {
                source.presence.and_then(|it| self.ctids.remove(&it)).iter().for_each(|ctid| ctid.add_to(source));
                source.presence = source.presence.filter(|it| self.presences.contains(it));
            }
            FromItem::Join(join) => {
                self.keep_presences_read(&mut join.left);
                self.keep_presences_read(&mut join.right);
            }
        }
    }
}

fn join_key(names: &Namespace, side: &str, key: &str) -> Result<Expr> {
    let twice =
        |_| errors::ambiguous_column(format!("common column name \"{key}\" appears more than once in {side} table"));
    find_column(&names.columns, key).map_err(twice)?.ok_or_else(|| {
        errors::undefined_column(format!("column \"{key}\" specified in USING clause does not exist in {side} table"))
    })
}

/// `(a JOIN b) AS j` hides the names `a` and `b`.
fn aliased_join(mut item: Item, alias: &Alias) -> Result<Item> {
    let shown = item.names.columns.iter().filter(|column| !column.hidden).collect::<Vec<_>>();
    let mut aliases = column_aliases("join expression", Some(alias), shown.len())?;
    if let FromItem::Join(join) = &mut item.from {
        let spelling = join.spelling.get_or_insert_default();
        spelling.alias = Some(alias.name.value.clone());
        spelling.renamed = shown.iter().map(|own| own.name.clone()).zip(aliases.clone()).collect();
    }
    let renamed = |own: &Rc<NamedColumn>| {
        Rc::new(NamedColumn::new(aliases.next().unwrap_or_else(|| own.name.clone()), own.value.clone()))
    };
    let columns = shown.into_iter().map(renamed).collect();
    let names = Namespace::of(NamedRelation { name: alias.name.value.clone(), columns, ..NamedRelation::default() });
    Ok(Item { from: item.from, names })
}

/// The names that an alias gives to the first columns.
pub(super) fn column_aliases(
    kind: &str,
    alias: Option<&Alias>,
    available: usize,
) -> Result<std::vec::IntoIter<String>> {
    let Some(alias) = alias else { return Ok(Vec::new().into_iter()) };
    if alias.columns.len() > available {
        let (name, named) = (alias.name.value.clone(), alias.columns.len());
        return Err(errors::bad_reference(format!(
            "{kind} \"{name}\" has {available} columns available but {named} columns specified"
        )));
    }
    Ok(alias.columns.iter().map(|column| column.name.value.clone()).collect::<Vec<_>>().into_iter())
}
