//! Trees of partitions (`definitions::partition`): how they are walked and changed, and the changes of a table that all
//! partitions below it follow. Copies of constraints, indexes and triggers need oids and names, so DDL makes those.

use super::dependents::Object;
use crate::{CatalogChange, CatalogState, ColumnAlteration, PartitionChange, errors};
use definitions::partition::{Bound, Partition};
use definitions::{ChunkDef, ColumnDef, ColumnSource, Demand, ForeignKeyDef, KeyDef, KeyKind, TableChunks, TableDef};
use proto::metrics::METRICS;
use proto::{ColumnId, Error, Result, SqlState, TableId};
use std::sync::Arc;

/// Schemes nest in the stored catalog, whose reader limits the depth.
const LEVELS_MAX: usize = 16;

impl CatalogState {
    /// The table, and then all partitions below it, level by level.
    pub fn tree(&self, table: TableId) -> Vec<&Arc<TableDef>> {
        let (mut all, mut next) = (Vec::from_iter(self.table_by_id(table)), 0);
        while let Some(children) = all.get(next).map(|table| table.partition.children()) {
            all.extend(children.into_iter().filter_map(|child| self.table_by_id(child)));
            next += 1;
        }
        if next > 1 {
            METRICS.catalog_steps.add(next as u64);
        }
        all
    }

    /// The table, its parent, and so on up to the root.
    pub fn ancestors(&self, table: TableId) -> impl Iterator<Item = &Arc<TableDef>> {
        std::iter::successors(self.table_by_id(table), |table| self.table_by_id(table.partition.parent()?))
    }

    /// Whether it is that other table, or a partition below it.
    pub fn is_within(&self, table: TableId, other: TableId) -> bool {
        self.ancestors(table).any(|above| above.id == other)
    }

    /// Whether one of them is within the other.
    pub fn share_rows(&self, table: TableId, other: TableId) -> bool {
        self.is_within(table, other) || self.is_within(other, table)
    }

    /// A relation that is no partition is its own root.
    pub fn root_of(&self, table: TableId) -> TableId {
        self.ancestors(table).last().map_or(table, |root| root.id)
    }

    /// The chunks with the rows of a table: its own, or those of its partitions.
    pub fn chunks_in(&self, table: TableId) -> impl Iterator<Item = &Arc<ChunkDef>> {
        self.tree(table).into_iter().flat_map(|table| self.chunks(table.id).iter())
    }

    /// The same for a statement that reads some of them.
    pub fn table_chunks(&self, table: &TableDef) -> TableChunks {
        let (id, Some(scheme)) = (table.id, &table.partition.scheme) else {
            return match table.hypertable {
                Some(_) => TableChunks::indexed(self.chunks(table.id)),
                None => self.chunks(table.id).iter().cloned().collect(),
            };
        };
        let catalog = self.clone();
        let lookup = move |only: Option<&[TableId]>| -> Vec<Arc<ChunkDef>> {
            let Some(only) = only else { return catalog.chunks_in(id).cloned().collect() };
            let attached = only.iter().filter(|partition| catalog.is_within(**partition, id));
            attached.flat_map(|partition| catalog.chunks(*partition).iter()).cloned().collect()
        };
        TableChunks::Partitioned(scheme.partitions().count(), Arc::new(lookup))
    }

    /// Whether the table may have rows.
    pub fn has_chunks(&self, table: TableId) -> bool {
        match self.table_by_id(table).and_then(|table| table.partition.scheme.as_ref()) {
            Some(scheme) => scheme.partitions().iter().any(|partition| self.has_chunks(partition.table)),
            None => !self.chunks(table).is_empty(),
        }
    }

    /// The foreign keys that may refer to rows of the table, each with its own table. That of a partitioned table stands for the
    /// copies in its partitions.
    pub fn keys_referring_to(&self, table: TableId) -> impl Iterator<Item = (&Arc<TableDef>, &ForeignKeyDef)> {
        let root = self.root_of(table);
        let others = self
            .table_by_id(root)
            .into_iter()
            .flat_map(|root| &root.referenced_by)
            .filter_map(|id| self.table_by_id(*id));
        let keys = others.flat_map(|other| other.foreign_keys.iter().map(move |key| (other, key)));
        keys.filter(move |(other, key)| key.references == root && !other.partition.inherited.contains_key(&key.oid))
    }

    /// The partitions below a table that cannot simply go with it, the lowest first: something uses them, or they refer to it.
    pub fn entangled_partitions(&self, table: TableId) -> Vec<TableId> {
        let Some(def) = self.table_by_id(table).filter(|def| def.is_partitioned()) else { return Vec::new() };
        let is_used = |id: TableId| {
            let object = Object::Relation(id);
            let mut of_domains = self.domains_with(object.tag()).flat_map(|domain| domain.expressions());
            self.is_queried(object)
                || self.uses_row_type(id)
                || of_domains.any(|stored| object.is_among(stored.dependencies()))
                || self.functions_with(object.tag()).any(|function| function.row_types().any(|own| own == id))
        };
        self.tree_ids(table)
            .into_iter()
            .skip(1)
            .rev()
            .filter(|id| is_used(*id) || def.referenced_by.contains(id))
            .collect()
    }

    pub(crate) fn change_partition(&mut self, id: TableId, change: &PartitionChange) -> Result<()> {
        match change {
            PartitionChange::Attach { parent, bound } => {
                self.check_attachment(self.existing_table(*parent)?, self.existing_table(id)?, bound)?;
                self.edit_table(id)?.partition.of = Some((*parent, bound.clone()));
                self.raise_next_column(id, self.existing_table(*parent)?.next_column)?;
            }
            PartitionChange::Detach => {
                self.detach(id)?;
                self.forget_disabled_actions(id)?;
            }
            PartitionChange::Renumber { like } => self.renumber(id, *like)?,
            PartitionChange::Inherit { own, original } => {
                let inherited = &mut self.edit_table(id)?.partition.inherited;
                inherited.remove(own);
                inherited.extend(original.map(|original| (*own, original)));
            }
            PartitionChange::SetValid { index, is_valid } => {
                let invalid = &mut self.edit_table(id)?.partition.invalid;
                invalid.remove(index);
                invalid.extend((!is_valid).then_some(*index));
            }
        }
        self.update_ancestors(id)
    }

    fn check_attachment(&self, parent: &TableDef, table: &TableDef, bound: &Bound) -> Result<()> {
        let has = |column: &ColumnDef| {
            let own = table.column_by_id(column.id);
            own.is_some_and(|own| own.name == column.name && own.ty == column.ty && (column.nullable || !own.nullable))
        };
        let is_free = table.partition.of.is_none() && table.hypertable.is_none() && table.referenced_by.is_empty();
        let is_alike = table.columns.len() == parent.columns.len() && parent.columns.iter().all(has);
        let scheme =
            parent.partition.scheme.as_ref().filter(|_| is_free && is_alike && self.root_of(parent.id) != table.id);
        let scheme = scheme.ok_or_else(|| errors::changed_meanwhile(&format!("table \"{}\"", table.name)))?;
        let levels_below = self.tree(table.id).last().map_or(0, |lowest| self.ancestors(lowest.id).count());
        if self.ancestors(parent.id).count() + levels_below > LEVELS_MAX {
            let text = format!("a tree of partitions can have at most {LEVELS_MAX} levels");
            return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, text));
        }
        if let Bound::Hash { modulus, .. } = *bound
            && scheme.partitions().moduli().any(|other| !modulus.max(other).is_multiple_of(modulus.min(other)))
        {
            let text = "every hash partition modulus must be a factor of the next larger modulus";
            return Err(Error::new(SqlState::INVALID_OBJECT_DEFINITION, text));
        }
        let Some(other) = scheme.overlapping(bound) else { return Ok(()) };
        let verb = if *bound == Bound::Default { "conflicts with existing default" } else { "would overlap" };
        let text =
            format!("partition \"{}\" {verb} partition \"{}\"", table.name, self.existing_table(other.table)?.name);
        Err(Error::new(SqlState::INVALID_OBJECT_DEFINITION, text))
    }

    fn detach(&mut self, id: TableId) -> Result<()> {
        let own = &mut self.edit_table(id)?.partition;
        let Some((parent, bound)) = own.of.take() else { return Ok(()) };
        own.inherited.clear();
        self.set_entry(parent, &bound, None)?;
        self.update_ancestors(parent)
    }

    /// The keys that referred to a detached table's root are in force if it is attached again.
    fn forget_disabled_actions(&mut self, id: TableId) -> Result<()> {
        for below in self.tree_ids(id) {
            if !self.existing_table(below)?.disabled_keys.is_empty() {
                let TableDef { disabled_keys, foreign_keys, .. } = self.edit_table(below)?;
                disabled_keys.retain(|oid| foreign_keys.iter().any(|key| key.oid == *oid));
                self.update_ancestors(below)?;
            }
        }
        Ok(())
    }

    /// Before a table is forgotten, it leaves its parent, and its partitions are forgotten.
    pub(crate) fn forget_partitions(&mut self, id: TableId) {
        let Some(table) = self.table_by_id(id).filter(|table| !table.partition.is_empty()) else { return };
        let children = table.partition.children();
        self.detach(id).expect("a partition's ancestors exist");
        self.edit_table(id).expect("it was found").partition.scheme = None;
        children.into_iter().for_each(|child| self.forget_table(child));
    }

    fn set_entry(&mut self, parent: TableId, bound: &Bound, entry: Option<Partition>) -> Result<()> {
        if let Some(scheme) = &mut self.edit_table(parent)?.partition.scheme {
            Arc::make_mut(scheme).set(bound, entry);
        }
        Ok(())
    }

    /// Brings up to date what the tables above this one know of it.
    pub(crate) fn update_ancestors(&mut self, id: TableId) -> Result<()> {
        let table = Arc::clone(self.existing_table(id)?);
        let Some((parent, bound)) = table.partition.of.clone() else { return Ok(()) };
        let scheme = table.partition.scheme.clone();
        let entry = Partition { table: id, bound: bound.clone(), scheme, has_own_rules: has_own_rules(&table) };
        let above = self.existing_table(parent)?;
        let next_column = above.next_column.max(table.next_column);
        let is_known = above.partition.scheme.iter().any(|scheme| scheme.partitions().get(&bound) == Some(&entry));
        if is_known && next_column == above.next_column {
            return Ok(());
        }
        self.edit_table(parent)?.next_column = next_column;
        self.set_entry(parent, &bound, Some(entry))?;
        self.update_ancestors(parent)
    }

    pub(crate) fn tree_ids(&self, table: TableId) -> Vec<TableId> {
        self.tree(table).iter().map(|table| table.id).collect()
    }

    /// No key of the table, or of one below it, takes a lower id for its computed values from now on.
    fn raise_next_column(&mut self, id: TableId, next: ColumnId) -> Result<()> {
        for id in self.tree_ids(id) {
            if self.existing_table(id)?.next_column < next {
                self.edit_table(id)?.next_column = next;
            }
        }
        Ok(())
    }

    /// Refuses a change that a partition or a partitioned table cannot have.
    pub(crate) fn check_in_tree(&self, change: &CatalogChange) -> Result<()> {
        use CatalogChange as C;
        let parent = |table: &TableId| self.ancestors(*table).nth(1);
        match change {
            C::CreateTable(table) => table.keys.iter().try_for_each(|key| check_key(table, key)),
            C::DropTable(table) if !self.entangled_partitions(*table).is_empty() => {
                Err(errors::changed_meanwhile("a partition"))
            }
            C::AddKey { table, key } => check_key(self.existing_table(*table)?, key),
            C::AddColumn { table, .. } if parent(table).is_some() => {
                Err(Error::new(SqlState::WRONG_OBJECT_TYPE, "cannot add column to a partition"))
            }
            C::DropColumn { table, column } => self.check_column_in_tree(*table, *column, "drop"),
            C::RenameColumn { table, column, .. } if parent(table).is_some() => {
                self.check_column_in_tree(*table, *column, "rename")
            }
            C::AlterColumn { table, column, alteration } if alteration.ty.is_some() => {
                self.check_column_in_tree(*table, *column, "alter")
            }
            C::AlterColumn { table, column, alteration } if alteration.nullable == Some(true) => {
                let required = parent(table).and_then(|parent| parent.column_by_id(*column)).filter(|it| !it.nullable);
                let Some(ColumnDef { name, .. }) = required else { return Ok(()) };
                let text = format!("column \"{name}\" is marked NOT NULL in parent table");
                Err(Error::new(SqlState::INVALID_TABLE_DEFINITION, text))
            }
            C::AddForeignKey { key, .. } if parent(&key.references).is_some() => {
                Err(Error::unsupported("a foreign key that refers to a partition")
                    .hint("Refer to the partitioned table."))
            }
            C::AddTrigger { table, trigger }
                if !trigger.each_statement
                    && trigger.has_transition_tables()
                    && !self.existing_table(*table)?.partition.is_empty() =>
            {
                Err(Error::unsupported("a row trigger with transition tables on a partitioned table or a partition")
                    .hint("Use a statement trigger on the partitioned table, or OLD and NEW in the row trigger."))
            }
            C::MakeHypertable { table, .. } if !self.existing_table(*table)?.partition.is_empty() => {
                let text = format!("table \"{}\" is already partitioned", self.existing_table(*table)?.name);
                Err(Error::new(SqlState::WRONG_OBJECT_TYPE, text)
                    .detail("A partitioned table or a partition cannot become a hypertable."))
            }
            _ => Ok(()),
        }
    }

    /// `verb` says what is to be done to the column.
    ///
    /// # Errors
    /// `42P16` if it is inherited or part of a partition key.
    pub fn check_column_in_tree(&self, id: TableId, column: ColumnId, verb: &str) -> Result<()> {
        let table = self.existing_table(id)?;
        let name = table.column_by_id(column).map_or("", |column| column.name.as_str());
        let keyed = self.tree(id).into_iter().find(|it| it.partition.scheme.iter().any(|scheme| scheme.reads(column)));
        let text = match keyed {
            _ if table.partition.of.is_some() => format!("cannot {verb} inherited column \"{name}\""),
            Some(keyed) => format!(
                "cannot {verb} column \"{name}\" because it is part of the partition key of relation \"{}\"",
                keyed.name
            ),
            None => return Ok(()),
        };
        Err(Error::new(SqlState::INVALID_TABLE_DEFINITION, text))
    }

    /// After a change of a table, repeats it below the table or notes it above.
    pub(crate) fn follow_in_tree(&mut self, change: &CatalogChange) -> Result<()> {
        use CatalogChange as C;
        match change {
            C::Truncate(table) => self.repeat_below(*table, C::Truncate),
            C::AddColumn { table, column } => {
                self.repeat_below(*table, |table| C::AddColumn { table, column: inherited_column(column) })
            }
            C::DropColumn { table, column } => {
                self.repeat_below(*table, |table| C::DropColumn { table, column: *column })
            }
            C::RenameColumn { table, column, name } => {
                self.repeat_below(*table, |table| C::RenameColumn { table, column: *column, name: name.clone() })
            }
            // Each table has its own defaults.
            C::AlterColumn { table, column, alteration } => self.repeat_below(*table, |table| C::AlterColumn {
                table,
                column: *column,
                alteration: ColumnAlteration { default: None, ..alteration.clone() },
            }),
            C::AddKey { table, .. } => {
                self.raise_next_column(*table, self.existing_table(*table)?.next_column)?;
                self.update_ancestors(*table)
            }
            C::DropKey { table, .. }
            | C::AddIndex { table, .. }
            | C::DropIndex { table, .. }
            | C::AddCheck { table, .. }
            | C::DropCheck { table, .. }
            | C::AddForeignKey { table, .. }
            | C::DropForeignKey { table, .. }
            | C::AddTrigger { table, .. }
            | C::DropTrigger { table, .. }
            | C::SetDisabledKeys { table, .. }
            | C::MarkValid { table, .. }
                if self.table_by_id(*table).is_some() =>
            {
                self.update_ancestors(*table)
            }
            _ => Ok(()),
        }
    }

    fn repeat_below(&mut self, table: TableId, change: impl Fn(TableId) -> CatalogChange) -> Result<()> {
        self.tree_ids(table).into_iter().skip(1).try_for_each(|below| self.apply_with_row_type(&change(below)))
    }
}

/// A column as a new partition gets it. As in PostgreSQL 15, an identity belongs to the parent alone.
pub fn inherited_column(column: &ColumnDef) -> ColumnDef {
    let copy = ColumnDef { comment: None, ..column.clone() };
    match column.source {
        ColumnSource::Identity { .. } => ColumnDef { source: ColumnSource::Given, default: None, ..copy },
        ColumnSource::Given | ColumnSource::Computed(_) => copy,
    }
}

/// Whether a row that is written through the parent must pass more than the parent's rules.
fn has_own_rules(table: &TableDef) -> bool {
    table.demands().any(|demand| match demand {
        Demand::Constraint(constraint) => !table.partition.inherited.contains_key(&constraint.oid()),
        Demand::Trigger(trigger) => !trigger.each_statement,
        Demand::DisabledKey(_) | Demand::RulesOfPartitions => true,
        Demand::GeneratedColumn(_)
        | Demand::Domain(_)
        | Demand::ReferencedBy(_)
        | Demand::Policies(_)
        | Demand::Partitioning(_) => false,
    })
}

/// Equal keys must meet in one partition to be found equal.
fn check_key(table: &TableDef, key: &KeyDef) -> Result<()> {
    let kind = if key.kind == KeyKind::Primary { "PRIMARY KEY" } else { "UNIQUE" };
    for item in table.partition.scheme.iter().flat_map(|scheme| &scheme.key) {
        let (text, detail) = match item.column() {
            Some(id) if key.columns.contains(&id) => continue,
            Some(_) => (
                "unique constraint on partitioned table must include all partitioning columns".to_owned(),
                format!(
                    "{kind} constraint on table \"{}\" lacks column \"{}\" which is part of the partition key.",
                    table.name,
                    item.label(table)
                ),
            ),
            None => (
                format!("unsupported {kind} constraint with partition key definition"),
                format!("{kind} constraints cannot be used when partition keys include expressions."),
            ),
        };
        return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, text)
            .hint("Partition by plain columns and include them all in the key, or create the key on each partition.")
            .detail(detail));
    }
    Ok(())
}
