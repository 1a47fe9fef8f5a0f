//! Definitions as SQL. Only the tests need this, because the product prints definitions from the catalog.

use crate::ast::*;
use crate::printer::{around, clause, display, list, literal, print, separated, word};
use std::fmt::Display;

/// Its parts with blanks between them.
macro_rules! sql {
    ($($part:expr),+ $(,)?) => { [$($part.to_string()),+].join(" ") };
}

/// Implements `Display` with an expression that gives the text.
macro_rules! text {
    ($node:ty, |$it:ident| $text:expr) => {
        display!($node, |$it, f| f.write_str(&$text));
    };
}

/// A name that the tree has as a plain string.
fn quoted(name: impl AsRef<str>) -> Ident {
    Ident { is_quoted: true, ..Ident::new(name.as_ref()) }
}

fn enclosed(items: impl IntoIterator<Item: Display> + Clone) -> String {
    format!("({})", list(items))
}

fn either(is_first: bool, first: &'static str, second: &'static str) -> &'static str {
    if is_first { first } else { second }
}

fn optional(if_exists: bool) -> &'static str {
    word(if_exists, "IF EXISTS")
}

fn unless_there(if_not_exists: bool) -> &'static str {
    word(if_not_exists, "IF NOT EXISTS")
}

fn cascading(cascade: bool) -> &'static str {
    word(cascade, "CASCADE")
}

fn create(or_replace: bool, temporary: bool) -> String {
    sql!("CREATE", word(or_replace, "OR REPLACE"), word(temporary, "TEMP"))
}

fn symbol(name: &QualifiedName) -> String {
    let qualifiers = name.0[..name.0.len() - 1].iter().map(|part| sql!(part, "."));
    sql!(separated(qualifiers, " "), name.last().value)
}

fn named(kind: ObjectType, object: &ObjectWithArgs) -> String {
    match (kind, object.args.as_deref()) {
        (ObjectType::Aggregate, Some([])) => sql!(object.name, "(*)"),
        (ObjectType::Cast, Some([from, to])) => sql!("(", from.type_name, "AS", to.type_name, ")"),
        (ObjectType::Operator, Some(args)) => {
            let types = list(args.iter().map(|arg| &arg.type_name));
            sql!(symbol(&object.name), "(", word(args.len() == 1, "NONE,"), types, ")")
        }
        _ => sql!(object),
    }
}

fn defined(options: &[DefElem<DefArg>]) -> String {
    enclosed(options.iter().map(|option| match &option.value {
        DefArg::None => sql!(quoted(&option.name)),
        DefArg::Name(name) => sql!(quoted(&option.name), "=", name),
        DefArg::Operator(name) => sql!(quoted(&option.name), "= OPERATOR(", symbol(name), ")"),
        DefArg::Text(text) => sql!(quoted(&option.name), "=", literal(text)),
    }))
}

text!(DdlStmt, |it| match it {
    DdlStmt::CreateTable(it) => sql!(it),
    DdlStmt::AlterTable(it) =>
        sql!("ALTER", it.kind, optional(it.if_exists), word(it.only, "ONLY"), it.name, list(&it.commands)),
    DdlStmt::Partition { parent, if_exists, partition, command } => {
        let (kind, verb, rest) = match command {
            PartitionCmd::Attach(bound) => ("TABLE", "ATTACH", sql!(bound.values)),
            PartitionCmd::AttachIndex => ("INDEX", "ATTACH", String::new()),
            PartitionCmd::Detach(mode) => ("TABLE", "DETACH", format!("{mode:?}").replace("Plain", "")),
        };
        sql!("ALTER", kind, optional(*if_exists), parent, verb, "PARTITION", partition, rest)
    }
    DdlStmt::Truncate(it) =>
        sql!("TRUNCATE", list(&it.relations), word(it.restarts_identity, "RESTART IDENTITY"), cascading(it.cascade)),
    DdlStmt::Index(it) => sql!(
        sql!("CREATE", word(it.unique, "UNIQUE"), "INDEX", word(it.concurrently, "CONCURRENTLY")),
        sql!(unless_there(it.if_not_exists), list(&it.name), "ON", word(it.only, "ONLY"), it.table),
        clause("USING ", &it.method),
        enclosed(it.elements.iter().zip(&it.classes).map(|(element, class)| {
            element.to_string().replacen(&element.expr.to_string(), &sql!(element.expr, list(class)), 1)
        })),
        around("INCLUDE (", &it.include, ")"),
        sql!(word(!it.nulls_distinct, "NULLS NOT DISTINCT"), clause("WHERE ", &it.predicate))
    ),
    DdlStmt::CreateTrig(it) => sql!(
        sql!(
            create(it.or_replace, false),
            word(it.constraint.is_some(), "CONSTRAINT"),
            "TRIGGER",
            it.name,
            it.timing,
            separated(&it.events, " OR ")
        ),
        sql!("ON", it.table, clause("", it.constraint), word(!it.transitions.is_empty(), "REFERENCING")),
        separated(it.transitions.iter().map(|(transition, name)| sql!(transition, name)), " "),
        sql!(word(it.each_row, "FOR EACH ROW"), around("WHEN (", &it.condition, ")")),
        sql!("EXECUTE FUNCTION", it.function, enclosed(it.arguments.iter().map(|text| literal(text))))
    ),
    DdlStmt::View(it) => sql!(
        sql!(create(it.or_replace, it.temporary), word(it.materialized, "MATERIALIZED"), "VIEW"),
        sql!(unless_there(it.if_not_exists), it.name, around("(", &it.columns, ")")),
        sql!(around("WITH (", &it.options, ")"), "AS", it.query),
        word(it.materialized && !it.with_data, "WITH NO DATA")
    ),
    DdlStmt::RefreshMatView { name, concurrently, with_data } =>
        sql!("REFRESH MATERIALIZED VIEW", word(*concurrently, "CONCURRENTLY"), name, word(!with_data, "WITH NO DATA")),
    DdlStmt::CreateSeq { name, temporary, if_not_exists, options } =>
        sql!(create(false, *temporary), "SEQUENCE", unless_there(*if_not_exists), name, options),
    DdlStmt::AlterSeq { name, if_exists, options } =>
        sql!("ALTER SEQUENCE", optional(*if_exists), name, options, word(*options == Default::default(), "SET LOGGED")),
    DdlStmt::CreateEnum { name, labels } =>
        sql!("CREATE TYPE", name, "AS ENUM", enclosed(labels.iter().map(|label| literal(label)))),
    DdlStmt::CreateRange { name, options } =>
        sql!("CREATE TYPE", name, "AS RANGE", enclosed(options.iter().map(|it| sql!(quoted(&it.name), "=", it.value)))),
    DdlStmt::AlterEnum { name, change: EnumChange::Add { label, if_not_exists, neighbor } } => sql!(
        sql!("ALTER TYPE", name, "ADD VALUE", unless_there(*if_not_exists), literal(label)),
        list(neighbor.iter().map(|(label, is_after)| sql!(either(*is_after, "AFTER", "BEFORE"), literal(label))))
    ),
    DdlStmt::AlterEnum { name, change: EnumChange::Rename { old, new } } =>
        sql!("ALTER TYPE", name, "RENAME VALUE", literal(old), "TO", literal(new)),
    DdlStmt::CompositeType { name, attributes } =>
        sql!("CREATE TYPE", name, "AS", enclosed(attributes.iter().map(|(name, ty)| sql!(name, ty)))),
    DdlStmt::AlterCompositeType { name, changes } => sql!(
        "ALTER TYPE",
        name,
        list(changes.iter().map(|it| match it {
            AttributeChange::Add(name, ty) => sql!("ADD ATTRIBUTE", name, ty),
            AttributeChange::Drop { name, if_exists } => sql!("DROP ATTRIBUTE", optional(*if_exists), name),
            AttributeChange::SetType(name, ty) => sql!("ALTER ATTRIBUTE", name, "TYPE", ty),
            AttributeChange::Rename { old, new } => sql!("RENAME ATTRIBUTE", old, "TO", new),
        }))
    ),
    DdlStmt::AlterDomain { name, change } => sql!(
        "ALTER DOMAIN",
        name,
        match change {
            DomainChange::Default(Some(value)) => sql!("SET DEFAULT", value),
            DomainChange::Default(None) => sql!("DROP DEFAULT"),
            DomainChange::NotNull(is_set) => sql!(either(*is_set, "SET", "DROP"), "NOT NULL"),
            DomainChange::AddConstraint(it) => sql!("ADD", constraint(it, true)),
            DomainChange::DropConstraint { name, if_exists } => sql!("DROP CONSTRAINT", optional(*if_exists), name),
            DomainChange::ValidateConstraint(name) => sql!("VALIDATE CONSTRAINT", name),
            DomainChange::RenameConstraint { old, new } => sql!("RENAME CONSTRAINT", old, "TO", new),
        }
    ),
    DdlStmt::CreateDomain(it) => {
        sql!("CREATE DOMAIN", it.name, it.type_name, clause("COLLATE ", &it.collation), of_column(&it.constraints))
    }
    DdlStmt::CreateFunction(it) => sql!(
        sql!(create(it.or_replace, false), either(it.is_procedure, "PROCEDURE", "FUNCTION"), it.name),
        sql!(enclosed(&it.parameters), clause("RETURNS ", &it.returns), clause("LANGUAGE ", &it.language)),
        sql!(separated(&it.options, " "), body(it))
    ),
    DdlStmt::CreateAggregate(it) => {
        let aggregate = match it.aggregate.args.as_deref().zip(it.direct_count).map(|(all, at)| all.split_at(at)) {
            Some((direct, ordered)) => sql!(it.aggregate.name, "(", list(direct), "ORDER BY", list(ordered), ")"),
            None => named(ObjectType::Aggregate, &it.aggregate),
        };
        sql!(create(it.or_replace, false), "AGGREGATE", aggregate, defined(&it.options))
    }
    DdlStmt::AlterOperator { operator, options } =>
        sql!("ALTER OPERATOR", named(ObjectType::Operator, operator), "SET", defined(options)),
    DdlStmt::CreateOperator { name, options } => sql!("CREATE OPERATOR", symbol(name), defined(options)),
    DdlStmt::CreateCast { cast, method, context } => {
        let method = match method {
            CastMethod::Function(function) => sql!("WITH FUNCTION", function),
            CastMethod::Binary => sql!("WITHOUT FUNCTION"),
            CastMethod::InOut => sql!("WITH INOUT"),
        };
        sql!("CREATE CAST", named(ObjectType::Cast, cast), method, list(context))
    }
    DdlStmt::AlterFunction { routine, options } => sql!("ALTER ROUTINE", routine, separated(options, " ")),
    DdlStmt::CreateSchema(it) => sql!(
        sql!("CREATE SCHEMA", unless_there(it.if_not_exists), it.name, clause("AUTHORIZATION ", &it.owner)),
        separated(&it.elements, " ")
    ),
    DdlStmt::Createdb { name, options, .. } => {
        let options = options.iter().map(|option| sql!(option, word(option.value.is_none(), "DEFAULT")));
        sql!("CREATE DATABASE", name, separated(options, " "))
    }
    DdlStmt::RenameTrigger { table, old, new } => sql!("ALTER TRIGGER", old, "ON", table, "RENAME TO", new),
    DdlStmt::AlterSystem(change) => sql!("ALTER SYSTEM", change),
    // The tree keeps too little of it, so any statement of its kind will do.
    DdlStmt::Tuning(it) => match (it.tag, &it.object) {
        (tag, Some((ObjectType::Table, name))) => sql!(tag, "ON a FROM", name),
        (tag, Some((ObjectType::Index, name))) => sql!(tag, optional(it.if_exists), name, "RESET (a)"),
        (tag, Some((ObjectType::Extension, name))) => sql!(tag, name, "UPDATE"),
        (tag, Some((_, name))) => sql!(tag, name, "REFRESH COLLATION VERSION"),
        ("COMMENT", None) => sql!("COMMENT ON STATISTICS a IS NULL"),
        (tag @ "ALTER COLLATION", None) => sql!(tag, "a REFRESH VERSION"),
        (tag @ "ALTER STATISTICS", None) => sql!(tag, "a RENAME TO b"),
        (tag, None) => sql!(tag, "IF EXISTS a", word(tag == "DROP RULE", "ON b")),
    },
    DdlStmt::AlterDatabaseSet { name, change } => sql!("ALTER DATABASE", name, change),
    DdlStmt::CreateExtension(it) => sql!(
        sql!("CREATE EXTENSION", unless_there(it.if_not_exists), it.name),
        sql!(clause("SCHEMA ", &it.schema), clause("VERSION ", &it.version), word(it.cascade, "CASCADE"))
    ),
    DdlStmt::CreateRole(it) => sql!(
        sql!("CREATE ROLE", list(&it.names), it.options, clause("IN ROLE ", &it.member_of)),
        sql!(clause("ROLE ", &it.members), clause("ADMIN ", &it.admins))
    ),
    DdlStmt::AlterRole { name, options } => sql!("ALTER ROLE", name, options),
    DdlStmt::AlterRoleSet { name, database, change } =>
        sql!("ALTER ROLE", name, clause("IN DATABASE ", database), change),
    DdlStmt::AlterGroup(it) =>
        sql!("ALTER GROUP", it.subject, either(it.grant, "ADD", "DROP"), "USER", list(&it.grantees)),
    DdlStmt::Grant(it) => sql!(
        sql!(either(it.grant, "GRANT", "REVOKE"), word(it.option && !it.grant, "GRANT OPTION FOR"), it.subject),
        sql!(either(it.grant, "TO", "FROM"), list(&it.grantees), word(it.option && it.grant, "WITH GRANT OPTION")),
        sql!(clause("GRANTED BY ", &it.granted_by), cascading(it.cascade))
    ),
    DdlStmt::AlterDefaultPrivileges(it) => sql!(
        sql!("ALTER DEFAULT PRIVILEGES", clause("FOR ROLE ", &it.makers)),
        sql!(clause("IN SCHEMA ", &it.schemas), either(it.grant, "GRANT", "REVOKE")),
        sql!(list(&it.privileges), "ON", it.objects, either(it.grant, "TO", "FROM"), list(&it.grantees))
    ),
    DdlStmt::ReassignOwned { roles, to } => sql!("REASSIGN OWNED BY", list(roles), "TO", to),
    DdlStmt::DropOwned { roles, cascade } => sql!("DROP OWNED BY", list(roles), cascading(*cascade)),
    DdlStmt::CreatePolicy { policy: it, command, permissive } =>
        sql!("CREATE POLICY", it.name, "ON", it.table, word(!permissive, "AS RESTRICTIVE"), "FOR", command, it),
    DdlStmt::AlterPolicy { policy: it, new_name } =>
        sql!("ALTER POLICY", it.name, "ON", it.table, clause("RENAME TO ", new_name), it),
    DdlStmt::CreatePublication(it) => sql!(
        sql!("CREATE PUBLICATION", it.name, word(it.all_tables, "FOR ALL TABLES")),
        sql!(clause("FOR ", &it.objects), around("WITH (", &it.options, ")"))
    ),
    DdlStmt::AlterPublication { name, change: PublicationAlteration::Options(options) } =>
        sql!("ALTER PUBLICATION", name, "SET", enclosed(options)),
    DdlStmt::AlterPublication { name, change: PublicationAlteration::Objects(action, objects) } =>
        sql!("ALTER PUBLICATION", name, action, list(objects)),
    DdlStmt::AlterObject(it) => sql!("ALTER", it.kind, optional(it.if_exists), named(it.kind, &it.object), it.change),
    DdlStmt::Comment(it) => {
        let object = match it.kind {
            ObjectType::Column => sql!(around("", &it.table, "."), it.object),
            _ => sql!(named(it.kind, &it.object), clause(either(it.is_of_domain, "ON DOMAIN ", "ON "), &it.table)),
        };
        sql!("COMMENT ON", it.kind, object, "IS", it.text.as_deref().map_or(sql!("NULL"), literal))
    }
    DdlStmt::SecLabel { provider, relation, label } =>
        sql!("SECURITY LABEL", clause("FOR ", provider.iter().map(quoted)), "ON TABLE", relation, "IS", literal(label)),
    DdlStmt::Drop(it) => sql!(
        sql!("DROP", it.kind, word(it.concurrently, "CONCURRENTLY"), optional(it.if_exists)),
        list(it.objects.iter().map(|object| named(it.kind, object))),
        sql!(
            clause("ON ", &it.table),
            word(it.cascade, if it.kind == ObjectType::Database { "(FORCE)" } else { "CASCADE" })
        )
    ),
});

text!(CreateStmt, |it| {
    let elements = it.elements.iter().map(|element| match element {
        TableElement::Column(column) => sql!(column),
        TableElement::ColumnOptions { name, constraints } => sql!(name, of_column(constraints)),
        TableElement::Like(like) => {
            sql!("LIKE", like.source, separated(like.including.iter().map(|it| sql!("INCLUDING", it)), " "))
        }
    });
    let query = it.query.as_ref().map(|query| match query {
        Statement::Execute(execute) => sql!("EXECUTE", execute.name, enclosed(&execute.arguments)),
        query => print(query).unwrap(),
    });
    sql!(
        sql!(create(false, it.temporary), "TABLE", unless_there(it.if_not_exists), it.name),
        clause("PARTITION OF ", it.partition_of.iter().map(|(parent, _)| parent)),
        enclosed(elements.chain(it.constraints.iter().map(|own| constraint(own, true)))),
        sql!(list(it.partition_of.iter().map(|(_, bound)| &bound.values)), around("INHERITS (", &it.inherits, ")")),
        clause("PARTITION BY ", it.partition_by.iter().map(|by| sql!(by.strategy, enclosed(&by.keys)))),
        sql!(around("WITH (", &it.options, ")"), clause("ON COMMIT ", it.on_commit)),
        sql!(clause("AS ", query), word(!it.with_data, "WITH NO DATA"))
    )
});

text!(AttributeType, |it| sql!(it.type_name, clause("COLLATE ", &it.collation)));
text!(ColumnDef, |it| sql!(it.name, it.type_name, clause("COLLATE ", &it.collation), of_column(&it.constraints)));

fn body(routine: &CreateFunctionStmt) -> String {
    let Some(text) = &routine.body else { return String::new() };
    match routine.body_form {
        BodyForm::Quoted => sql!("AS", literal(text)),
        BodyForm::Return => text.replacen("SELECT", "RETURN", 1),
        BodyForm::Atomic => sql!("BEGIN ATOMIC", text, "; END"),
    }
}

fn of_column(constraints: &[Constraint]) -> impl Display {
    separated(constraints.iter().map(|own| constraint(own, false)), " ")
}

fn constraint(it: &Constraint, is_of_table: bool) -> String {
    let listed = |columns: &[Ident]| sql!(word(is_of_table, &enclosed(columns)));
    let kind = match &it.kind {
        ConstrType::Null => sql!("NULL"),
        ConstrType::NotNull(column) => {
            sql!("NOT NULL", listed(std::slice::from_ref(column)).to_string().trim_matches(['(', ')']))
        }
        ConstrType::Default(value) => format!("DEFAULT ({value})"),
        ConstrType::Identity { always, options } => identity(*always, options),
        ConstrType::Generated(value) => format!("GENERATED ALWAYS AS ({value}) STORED"),
        ConstrType::Check(condition) => format!("CHECK ({condition})"),
        ConstrType::KeyUsingIndex { is_primary, index } => {
            sql!(either(*is_primary, "PRIMARY KEY", "UNIQUE"), "USING INDEX", index)
        }
        ConstrType::Key { is_primary: true, columns, .. } => sql!("PRIMARY KEY", listed(columns)),
        ConstrType::Key { columns, nulls_distinct, .. } => {
            sql!("UNIQUE", word(!nulls_distinct, "NULLS NOT DISTINCT"), listed(columns))
        }
        ConstrType::Foreign(key) => sql!(
            sql!(word(is_of_table, "FOREIGN KEY"), listed(&key.columns), "REFERENCES", key.table),
            sql!(around("(", &key.referred_columns, ")"), clause("MATCH ", key.match_kind)),
            sql!(
                clause("ON DELETE ", key.on_delete),
                around("(", &key.set_on_delete, ")"),
                clause("ON UPDATE ", key.on_update)
            )
        ),
        ConstrType::Exclusion(Exclusion { method, elements, include, predicate }) => sql!(
            sql!("EXCLUDE", clause("USING ", method), enclosed(elements.iter().map(|(key, op)| sql!(key, "WITH", op)))),
            sql!(around("INCLUDE (", include, ")"), around("WHERE (", predicate, ")"))
        ),
    };
    sql!(clause("CONSTRAINT ", &it.name), kind, it.attributes)
}

fn identity(always: bool, options: &[SeqOptElem]) -> String {
    sql!("GENERATED", either(always, "ALWAYS", "BY DEFAULT"), "AS IDENTITY (", separated(options, " "), ")")
}

text!(ConstraintAttributes, |it| sql!(
    sql!(word(it.deferrable, "DEFERRABLE"), word(it.initially_deferred, "INITIALLY DEFERRED")),
    sql!(word(it.not_valid, "NOT VALID"), word(it.no_inherit, "NO INHERIT"))
));

text!(ForValues, |it| match it {
    ForValues::Default => sql!("DEFAULT"),
    ForValues::List(values) => sql!("FOR VALUES IN", enclosed(values)),
    ForValues::Range { from, to } => sql!("FOR VALUES FROM", enclosed(from), "TO", enclosed(to)),
    ForValues::Hash { modulus, remainder } => format!("FOR VALUES WITH (MODULUS {modulus}, REMAINDER {remainder})"),
});

text!(PartitionRangeDatum, |it| match it {
    PartitionRangeDatum::MinValue(_) => sql!("MINVALUE"),
    PartitionRangeDatum::Value(value) => sql!(value),
    PartitionRangeDatum::MaxValue(_) => sql!("MAXVALUE"),
});

text!(AlterTableCmd, |it| {
    use AlterTableCmd::*;
    match it {
        Object(change) => sql!(change),
        AddColumn { column, if_not_exists } => sql!("ADD COLUMN", unless_there(*if_not_exists), column),
        AlterColumn { name, change } => sql!("ALTER COLUMN", name, change),
        RenameColumn { old, new } => sql!("RENAME COLUMN", old, "TO", new),
        DropColumn { name, if_exists, cascade } => sql!("DROP", optional(*if_exists), name, cascading(*cascade)),
        AddConstraint(added) => sql!("ADD", constraint(added, true)),
        AlterConstraint { name, attributes } => sql!("ALTER CONSTRAINT", name, attributes),
        ValidateConstraint(name) => sql!("VALIDATE CONSTRAINT", name),
        RenameConstraint { old, new } => sql!("RENAME CONSTRAINT", old, "TO", new),
        DropConstraint { name, if_exists, cascade } => {
            sql!("DROP CONSTRAINT", optional(*if_exists), name, cascading(*cascade))
        }
        EnableTrig { name, firing } => sql!(firing, name),
        EnableRowSecurity(is_on) => sql!(either(*is_on, "ENABLE", "DISABLE"), "ROW LEVEL SECURITY"),
        ForceRowSecurity(is_on) => sql!(word(!is_on, "NO"), "FORCE ROW LEVEL SECURITY"),
        ReplicaIdentity(ReplicaIdentityStmt::Index(name)) => sql!("REPLICA IDENTITY USING INDEX", name),
        ReplicaIdentity(other) => format!("REPLICA IDENTITY {other:?}"),
        RelOptions { options, resets } => sql!(either(*resets, "RESET", "SET"), enclosed(options)),
        SetTablespace(name) => sql!("SET TABLESPACE", name),
        Storage { index } => sql!(either(index.is_some(), "CLUSTER ON", "SET LOGGED"), list(index)),
        Inherit(parent) => sql!("INHERIT", parent),
    }
});

text!(ColumnChange, |it| match it {
    ColumnChange::SetDefault(value) => sql!("SET DEFAULT", value),
    ColumnChange::DropDefault => sql!("DROP DEFAULT"),
    ColumnChange::SetNotNull => sql!("SET NOT NULL"),
    ColumnChange::DropNotNull => sql!("DROP NOT NULL"),
    ColumnChange::SetType { type_name, collation, using } => {
        sql!("TYPE", type_name, clause("COLLATE ", collation), clause("USING ", using))
    }
    ColumnChange::AddIdentity { always, options } => sql!("ADD", identity(always.unwrap(), options)),
    ColumnChange::SetIdentity { always, options } => sql!(
        clause("SET GENERATED ", always.map(|always| either(always, "ALWAYS", "BY DEFAULT"))),
        separated(options.iter().map(|option| sql!("SET", option)), " ")
    ),
    ColumnChange::DropIdentity { if_exists } => sql!("DROP IDENTITY", optional(*if_exists)),
    ColumnChange::DropExpression { if_exists } => sql!("DROP EXPRESSION", optional(*if_exists)),
    ColumnChange::Storage => sql!("SET STORAGE plain"),
});

text!(ObjectChange, |it| match it {
    ObjectChange::Rename(name) => sql!("RENAME TO", name),
    ObjectChange::SetSchema(name) => sql!("SET SCHEMA", name),
    ObjectChange::SetOwner(name) => sql!("OWNER TO", name),
});

text!(DefElem, |it| sql!(quoted(&it.name), clause("= ", it.value.as_deref().map(literal))));
text!(ObjectWithArgs, |it| sql!(it.name, list(it.args.iter().map(enclosed))));
text!(FunctionParameter, |it| sql!(it.mode, list(&it.name), it.type_name, clause("= ", &it.default)));
text!(SeqOptions, |it| sql!(separated(&it.settings, " "), clause("OWNED BY ", &it.owned_by)));

text!(SeqOptElem, |it| match it {
    SeqOptElem::Name(name) => sql!("SEQUENCE NAME", name),
    SeqOptElem::As(ty) => sql!("AS", quoted(ty.to_string())),
    SeqOptElem::Increment(by) => sql!("INCREMENT", by),
    SeqOptElem::Min(value) => sql!(word(value.is_none(), "NO"), "MINVALUE", list(value)),
    SeqOptElem::Max(value) => sql!(word(value.is_none(), "NO"), "MAXVALUE", list(value)),
    SeqOptElem::Start(value) => sql!("START", value),
    SeqOptElem::Restart(value) => sql!("RESTART", list(value)),
    SeqOptElem::Cache(count) => sql!("CACHE", count),
    SeqOptElem::Cycle(is_on) => sql!(word(!is_on, "NO"), "CYCLE"),
});

text!(TriggerEvent, |it| match it {
    TriggerEvent::Update(columns) => sql!("UPDATE", clause("OF ", columns)),
    other => format!("{other:?}"),
});

text!(FuncReturn, |it| match it {
    FuncReturn::Value(ty) => sql!(ty),
    FuncReturn::SetOf(ty) => sql!("SETOF", ty),
    FuncReturn::Table(columns) => sql!("TABLE", enclosed(columns.iter().map(|(name, ty)| sql!(name, ty)))),
});

text!(FunctionOption, |it| match it {
    FunctionOption::Volatility('i') => sql!("IMMUTABLE"),
    FunctionOption::Volatility(letter) => sql!(either(*letter == 's', "STABLE", "VOLATILE")),
    FunctionOption::Strict(is_strict) => sql!(either(*is_strict, "STRICT", "CALLED ON NULL INPUT")),
    FunctionOption::SecurityDefiner(is_definer) => sql!("SECURITY", either(*is_definer, "DEFINER", "INVOKER")),
    FunctionOption::Set(change) => sql!(change),
    FunctionOption::ForPlanner => sql!("PARALLEL SAFE"),
});

text!(VariableSetStmt, |it| match it {
    VariableSetStmt::Set { name, value } if name.value == "search_path" => sql!("SET search_path =", value),
    VariableSetStmt::Set { name, value } => sql!("SET", quoted(&name.value), "=", literal(value)),
    VariableSetStmt::FromCurrent(name) => sql!("SET", quoted(&name.value), "FROM CURRENT"),
    VariableSetStmt::Reset(name) => sql!("RESET", quoted(&name.value)),
    VariableSetStmt::ResetAll => sql!("RESET ALL"),
});

text!(RoleOptions, |it| {
    let flags = [it.login, it.superuser, it.create_db, it.create_role, it.inherit, it.bypass_rls, it.replication];
    let flags =
        flags.iter().zip(["LOGIN", "SUPERUSER", "CREATEDB", "CREATEROLE", "INHERIT", "BYPASSRLS", "REPLICATION"]);
    sql!(
        separated(flags.filter_map(|(flag, name)| flag.map(|is_on| [word(!is_on, "NO"), name].concat())), " "),
        sql!(
            clause("PASSWORD ", it.password.as_deref().map(literal)),
            clause("CONNECTION LIMIT ", it.connection_limit)
        ),
        clause("VALID UNTIL ", it.valid_until.as_deref().map(literal))
    )
});

text!(AccessPriv, |it| sql!(it.name, around("(", &it.columns, ")")));

text!(Granted, |it| match it {
    Granted::Roles(roles) => sql!(list(roles)),
    Granted::Privileges(all, PrivTarget::Named(kind, names)) => sql!(list(all), "ON", kind, list(names)),
    Granted::Privileges(all, PrivTarget::Routines(kind, names)) => sql!(list(all), "ON", kind, list(names)),
    Granted::Privileges(all, PrivTarget::InSchemas(kind, names)) =>
        sql!(list(all), format!("ON ALL {kind}s IN SCHEMA"), list(names)),
});

text!(PublicationObjSpec, |it| match it {
    PublicationObjSpec::Table(it) =>
        sql!("TABLE", it.name, around("(", &it.columns, ")"), around("WHERE (", &it.filter, ")")),
    PublicationObjSpec::Schema(name) => sql!("TABLES IN SCHEMA", list(name), word(name.is_none(), "CURRENT_SCHEMA")),
});

text!(PolicyStmt, |it| sql!(
    clause("TO ", &it.roles),
    around("USING (", &it.using, ")"),
    around("WITH CHECK (", &it.with_check, ")")
));
