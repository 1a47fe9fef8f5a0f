//! Names of the user's own types in a statement. Each is replaced by the type's spelling, which says all there is to know, so
//! that whoever reads the statement later needs no catalog.

use super::Session;
use super::ddl::{bare_type, declare, object_name};
use super::parse::{Command, Parsed};
use super::populated;
use catalog::{CatalogState, DomainDef, EnumDef};
use engine::PgType;
use proto::{Error, Result};
use sqlparser::ast::{
    AlterColumnOperation, AlterTableOperation, ArrayElemTypeDef, ColumnDef, DataType, Expr, FunctionReturnType, Ident,
    ObjectName, ObjectNamePart, Statement, TableFactor, TypedString, VisitorMut,
};
use std::ops::ControlFlow;
use std::sync::Arc;
use syntax::walk::visit_mut;

impl Session {
    pub(super) fn find_enum<'a>(
        &self,
        catalog: &'a CatalogState,
        name: &(Option<String>, String),
    ) -> Option<&'a Arc<EnumDef>> {
        match &name.0 {
            Some(schema) => catalog.find_enum(&self.database, schema, &name.1),
            None => self.search_path().iter().find_map(|schema| catalog.find_enum(&self.database, schema, &name.1)),
        }
    }

    pub(super) fn find_domain<'a>(
        &self,
        catalog: &'a CatalogState,
        name: &(Option<String>, String),
    ) -> Option<&'a Arc<DomainDef>> {
        match &name.0 {
            Some(schema) => catalog.find_domain(&self.database, schema, &name.1),
            None => self.search_path().iter().find_map(|schema| catalog.find_domain(&self.database, schema, &name.1)),
        }
    }

    /// The statement with its types; `None` when it names none of the user's own.
    ///
    /// # Errors
    /// `0A000` for a domain with constraints where nothing would look at them.
    pub(super) async fn with_user_types(&mut self, parsed: &Parsed) -> Result<Option<Arc<Parsed>>> {
        let catalog = match &self.transaction {
            Some(transaction) => transaction.lock().await.catalog().clone(),
            None => self.server.cluster.catalog(),
        };
        // Nearly always there is none, or none of them is in the text.
        let mut names = catalog.enums(&self.database).map(|own| &own.ty.name);
        let mut domains = catalog.domains(&self.database).map(|own| &own.name);
        let (first, second) = (names.next(), domains.next());
        let populates = parsed.text.contains(populated::NAME) || parsed.text.contains("_POPULATE_RECORD");
        if first.or(second).is_none() && !populates {
            return Ok(None);
        }
        let text = parsed.text.to_lowercase();
        let mut names = first.into_iter().chain(second).chain(names).chain(domains);
        if !populates && !names.any(|name| text.contains(&name.to_lowercase())) {
            return Ok(None);
        }
        let mut statement = match &parsed.command {
            Command::Sql(statement) | Command::MaterializedView { create: statement, .. } => statement.clone(),
            Command::Domain(create) => Statement::CreateTable((**create).clone()),
            _ => return Ok(None),
        };
        let mut types = Types { session: self, catalog: &catalog, found: false, refused: None };
        types.statement(&mut statement);
        let _ = visit_mut(&mut statement, &mut types);
        if let Some(refused) = types.refused {
            return Err(refused);
        }
        let found = types.found;
        let command = match (&parsed.command, statement) {
            (Command::Domain(_), Statement::CreateTable(create)) => Command::Domain(Box::new(create)),
            (Command::MaterializedView { options, with_data, .. }, create) => {
                Command::MaterializedView { create, options: options.clone(), with_data: *with_data }
            }
            (_, statement) => Command::Sql(statement),
        };
        Ok(found.then(|| Arc::new(Parsed { command, ..parsed.clone() })))
    }
}

struct Types<'a> {
    session: &'a Session,
    catalog: &'a CatalogState,
    found: bool,
    refused: Option<Error>,
}

impl Types<'_> {
    fn replace(&mut self, ty: &mut DataType) {
        match ty {
            DataType::Custom(name, modifiers) if modifiers.is_empty() => {
                if let Some(own) = self.session.find_enum(self.catalog, &object_name(name)) {
                    let spelled = PgType::Enum(Box::new(own.ty.clone())).spelled();
                    *name = ObjectName(vec![ObjectNamePart::Identifier(Ident::with_quote('"', spelled))]);
                    self.found = true;
                } else if let Some(domain) = self.session.find_domain(self.catalog, &object_name(name)) {
                    match bare_type(domain) {
                        Ok(bare) => (*ty, self.found) = (bare, true),
                        Err(error) => self.refused = Some(error),
                    }
                }
            }
            DataType::Array(
                ArrayElemTypeDef::SquareBracket(element, _)
                | ArrayElemTypeDef::AngleBracket(element)
                | ArrayElemTypeDef::Qualified(element, _),
            ) => self.replace(element),
            _ => {}
        }
    }

    fn declare(&mut self, column: &mut ColumnDef) {
        if let DataType::Custom(name, modifiers) = &column.data_type
            && modifiers.is_empty()
            && let Some(domain) = self.session.find_domain(self.catalog, &object_name(name))
        {
            match declare(column, domain) {
                Ok(()) => self.found = true,
                Err(error) => self.refused = Some(error),
            }
            return;
        }
        self.replace(&mut column.data_type);
    }

    /// Types that are not in expressions.
    fn statement(&mut self, statement: &mut Statement) {
        match statement {
            Statement::CreateTable(create) => {
                create.columns.iter_mut().for_each(|column| self.declare(column));
            }
            Statement::AlterTable(alter) => {
                for operation in &mut alter.operations {
                    match operation {
                        AlterTableOperation::AddColumn { column_def, .. } => self.declare(column_def),
                        AlterTableOperation::AlterColumn {
                            op: AlterColumnOperation::SetDataType { data_type, .. },
                            ..
                        } => self.replace(data_type),
                        _ => {}
                    }
                }
            }
            Statement::CreateFunction(create) => {
                create.args.iter_mut().flatten().for_each(|arg| self.replace(&mut arg.data_type));
                match &mut create.return_type {
                    Some(FunctionReturnType::DataType(DataType::Table(Some(columns)))) => {
                        columns.iter_mut().for_each(|column| self.replace(&mut column.data_type));
                    }
                    Some(FunctionReturnType::DataType(ty) | FunctionReturnType::SetOf(ty)) => self.replace(ty),
                    None => {}
                }
            }
            Statement::Prepare { data_types, .. } => data_types.iter_mut().for_each(|ty| self.replace(ty)),
            _ => {}
        }
    }
}

impl VisitorMut for Types<'_> {
    type Break = ();

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
        match populated::rewrite(self.session, self.catalog, factor) {
            Ok(found) => self.found |= found,
            Err(error) => self.refused = Some(error),
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if let Expr::Cast { data_type, .. } | Expr::TypedString(TypedString { data_type, .. }) = expr {
            self.replace(data_type);
        }
        ControlFlow::Continue(())
    }
}
