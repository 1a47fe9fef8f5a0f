//! `pg_proc`: the input and output functions of types, PostgreSQL's functions as far as they exist here, TimescaleDB's.
//! `pg_aggregate`, `pg_operator` and `pg_cast` list what users have defined. `installed` adds the members of extensions.

use super::cells::{cast_context, char, int};
use super::model::{role_oid, schema_oid};
use super::oids;
use crate::schema::{self, Filler};
use crate::system::SystemCatalog;
use crate::value::{Row, Value};
use catalog::FunctionDef;
use tree::DomainRef;
use tree::derived::{Derived, Support, Transition};
use types::PgType;

/// Languages.
const INTERNAL: i32 = 12;
pub(super) const C: i32 = 13;
const SQL: i32 = 14;
/// As `pg_language` lists it.
const PLPGSQL: i32 = 13_563;

/// The oid of the pseudo-type `trigger`.
const TRIGGER: u32 = 2279;

/// An argument of a user's function, or a column of its result that is declared like one.
pub(crate) struct Parameter<'a> {
    pub name: &'a str,
    pub ty: &'a PgType,
    /// The row type of a table has the table's oid.
    pub type_oid: u32,
    pub domain: Option<DomainRef>,
    /// As in `proargmodes`.
    pub mode: char,
    pub default: Option<&'a tree::Stored>,
}

/// The arguments, and then the columns.
pub(crate) fn parameters(own: &FunctionDef) -> Vec<Parameter<'_>> {
    let is_out = |name: &str| own.has_out && !name.is_empty() && own.columns.iter().any(|(other, _)| other == name);
    let given = own.arguments.iter().enumerate().map(|(at, argument)| Parameter {
        name: &argument.name,
        ty: &argument.ty,
        type_oid: argument.row_of.map_or_else(|| type_oid(&argument.ty, argument.domain), |relation| relation.0),
        domain: argument.domain,
        mode: match own.is_variadic && at + 1 == own.arguments.len() {
            true => 'v',
            false if argument.is_out => 'o',
            false if is_out(&argument.name) => 'b',
            false => 'i',
        },
        default: argument.default.as_ref(),
    });
    let mode = if own.has_out { 'o' } else { 't' };
    let is_given = |name: &str| is_out(name) && own.arguments.iter().any(|argument| argument.name == name);
    let columns = own.columns.iter().enumerate().map(|(at, (name, ty))| {
        let domain = own.column_domain(at);
        Parameter { name, ty, type_oid: type_oid(ty, domain), domain, mode, default: None }
    });
    given.chain(columns.filter(|column| (own.has_out || own.names_columns) && !is_given(column.name))).collect()
}

fn type_oid(ty: &PgType, domain: Option<DomainRef>) -> u32 {
    domain.map_or_else(|| ty.oid(), DomainRef::type_oid)
}

fn number(text: &str) -> Value {
    text.parse().map_or(Value::Null, Value::Int)
}

fn oids_in(text: &str) -> Value {
    Value::array(text.split_whitespace().filter_map(|oid| oid.parse().ok()).map(Value::Int))
}

/// The oids of the functions that come with the extension.
pub(super) fn of_timescaledb(catalog: &dyn SystemCatalog) -> impl Iterator<Item = u32> {
    (0..catalog.functions().len()).map(oids::function)
}

pub(super) fn procedure_row(fill: &Filler, oid: Value, name: &str, schema: i64, language: i32) -> Row {
    fill.row([
        ("oid", oid),
        ("proname", Value::text(name)),
        ("pronamespace", Value::Int(schema)),
        ("proowner", int(10)),
        ("prolang", int(language)),
        ("procost", Value::Float(1.0)),
        ("prokind", char('f')),
        ("proparallel", char('s')),
        ("prosrc", Value::text(name)),
    ])
}

/// PostgreSQL's functions.
pub(super) fn built_in(fill: &Filler) -> Vec<Row> {
    let procedure = |oid: Value, name: &str| procedure_row(fill, oid, name, oids::PG_CATALOG.into(), INTERNAL);
    let mut rows = Vec::new();
    for recorded in schema::static_rows("pg_proc") {
        let mut row = procedure(number(recorded[0]), recorded[1]);
        let set = [
            ("pronargs", number(recorded[2])),
            ("prorettype", number(recorded[3])),
            ("proargtypes", oids_in(recorded[4])),
            ("provolatile", Value::text(recorded[5])),
            ("proisstrict", Value::Bool(recorded[6] == "t")),
        ];
        set.into_iter().for_each(|(name, value)| fill.set(&mut row, name, value));
        rows.push(row);
    }
    for recorded in schema::static_rows("functions").filter(|recorded| functions::exists(recorded[1])) {
        let [oid, name, kind, set, returns, arguments, volatile, strict, defaults, variadic] = recorded[..] else {
            continue;
        };
        let mut row = procedure(number(oid), name);
        let set = [
            ("prokind", Value::text(kind)),
            ("proretset", Value::Bool(set == "t")),
            ("pronargs", Value::Int(arguments.split_whitespace().count() as i64)),
            ("prorettype", number(returns)),
            ("proargtypes", oids_in(arguments)),
            ("provolatile", Value::text(volatile)),
            ("proisstrict", Value::Bool(strict == "t")),
            ("pronargdefaults", number(defaults)),
            ("provariadic", number(variadic)),
        ];
        set.into_iter().for_each(|(name, value)| fill.set(&mut row, name, value));
        rows.push(row);
    }
    rows
}

/// The users' functions, and TimescaleDB's.
pub(super) fn procedures(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let mut rows = Vec::new();
    let procedure = |oid: Value, name: &str, schema: &str, language: i32| {
        procedure_row(fill, oid, name, schema_oid(catalog, schema), language)
    };
    for own in fill.selection.routines(catalog) {
        let (kind, language, source) = match own.derived {
            Some(_) => ('a', INTERNAL, "aggregate_dummy"),
            None => (
                if own.is_procedure { 'p' } else { 'f' },
                if own.language == "sql" { SQL } else { PLPGSQL },
                if own.stored.is_some() { "" } else { &*own.body },
            ),
        };
        let mut row = procedure(int(own.oid), &own.name, &own.schema, language);
        let all = parameters(&own);
        let (named, has_modes) = (all.iter().any(|it| !it.name.is_empty()), all.iter().any(|it| it.mode != 'i'));
        let each = |is_shown: bool, value: fn(&Parameter) -> Value| match is_shown {
            true => Value::array(all.iter().map(value)),
            false => Value::Null,
        };
        let returned = match (own.row_of, &own.columns[..]) {
            (Some(relation), _) => relation.0,
            (None, []) if own.is_trigger => TRIGGER,
            (None, []) => PgType::Void.oid(),
            (None, [(_, ty)]) if !own.is_procedure => type_oid(ty, own.column_domain(0)),
            (None, _) => PgType::Record.oid(),
        };
        let inputs = all[..own.arguments.len()].iter().filter(|it| it.mode != 'o');
        let variadic = own.arguments.last().filter(|_| own.is_variadic).map_or(0, |last| last.ty.innermost().0.oid());
        let defaults = own.arguments.iter().filter_map(|argument| argument.default.as_ref());
        let defaults = defaults.map(|value| catalog.expression_text(value, None, false)).collect::<Vec<_>>();
        let settings = own.settings.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>();
        let set = [
            ("proowner", Value::Int(role_oid(catalog, &own.owner))),
            ("prosrc", Value::text(source)),
            ("prosqlbody", Value::opt_text(own.stored.as_ref().and_then(|_| catalog.body_text(&own)))),
            ("proacl", catalog.acl(own.oid, None).map_or(Value::Null, Value::texts)),
            ("prokind", char(kind)),
            ("proparallel", char(own.aggregate().and_then(|def| def.hints.parallel).unwrap_or('u'))),
            ("procost", Value::Float(100.0)),
            ("prorows", Value::Float(if own.returns_set { 1000.0 } else { 0.0 })),
            ("proretset", Value::Bool(own.returns_set)),
            ("provolatile", char(own.volatility)),
            ("proisstrict", Value::Bool(own.strict)),
            ("prosecdef", Value::Bool(own.is_definer)),
            ("proconfig", if settings.is_empty() { Value::Null } else { Value::texts(settings) }),
            ("pronargs", Value::Int(inputs.clone().count() as i64)),
            ("pronargdefaults", Value::Int(defaults.len() as i64)),
            ("proargdefaults", if defaults.is_empty() { Value::Null } else { Value::text(defaults.join(", ")) }),
            ("prorettype", int(returned)),
            ("provariadic", int(variadic)),
            ("proargtypes", Value::array(inputs.map(|it| int(it.type_oid)))),
            ("proargnames", each(named, |it| Value::text(it.name))),
            ("proargmodes", each(has_modes, |it| char(it.mode))),
            ("proallargtypes", each(has_modes, |it| int(it.type_oid))),
        ];
        set.into_iter().for_each(|(name, value)| fill.set(&mut row, name, value));
        rows.push(row);
    }
    if catalog.timescaledb() {
        for (position, function) in catalog.functions().iter().enumerate() {
            if !fill.selection.may_have(oids::function(position), "public", function.name) {
                continue;
            }
            let mut row = procedure(int(oids::function(position)), function.name, "public", C);
            let (arguments, names) = (&function.arguments, function.arguments.iter().map(|a| Value::text(a.name)));
            let optional = arguments.iter().filter(|argument| !argument.default.is_empty()).count();
            let set = [
                ("prokind", char(function.kind)),
                ("proretset", Value::Bool(function.set)),
                ("provolatile", char('v')),
                ("pronargs", Value::Int(arguments.len() as i64)),
                ("pronargdefaults", Value::Int(optional as i64)),
                ("prorettype", int(function.result_oid())),
                ("proargtypes", Value::array(function.argument_oids().into_iter().map(|oid| Value::Int(oid.into())))),
                ("proargnames", Value::array(names)),
            ];
            set.into_iter().for_each(|(name, value)| fill.set(&mut row, name, value));
            rows.push(row);
        }
    }
    rows
}

fn support(function: Option<&Support>) -> Value {
    int(function.map_or(0, oids::support))
}

/// A state has the domain that its functions take or return.
fn state_oid(catalog: &dyn SystemCatalog, transition: &Transition) -> u32 {
    let routine = |function: &Support| {
        let Support::Routine(oid) = *function else { return None };
        crate::lookups::by_oid(catalog, oid).routines(catalog).into_iter().find(|def| def.oid == oid)
    };
    let returned = routine(&transition.step).and_then(|def| def.column_domain(0));
    let taken = || routine(transition.finish.as_ref()?)?.arguments.first()?.domain;
    returned.or_else(taken).map_or(transition.state.oid(), DomainRef::type_oid)
}

pub(super) fn aggregates(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let rows = fill.selection.routines(catalog).into_iter().filter_map(|own| {
        let def = own.aggregate()?;
        let (plain, moving) = (&def.plain, def.moving.as_ref().map(|(moving, _)| moving));
        let (kind, modifies) = match def.direct_count {
            None => ('n', 'r'),
            Some(_) => (if def.hints.is_hypothetical { 'h' } else { 'o' }, 'w'),
        };
        let sort_operator = match def.hints.sort_operator {
            None => 0,
            Some(Support::Routine(oid)) => oid,
            Some(Support::Builtin(_)) => oids::sort_operator(own.oid),
        };
        Some(fill.row([
            ("aggfnoid", int(own.oid)),
            ("aggkind", char(kind)),
            ("aggnumdirectargs", Value::Int(def.direct_count.unwrap_or(0) as i64)),
            ("aggsortop", int(sort_operator)),
            ("aggtransfn", support(Some(&plain.step))),
            ("aggfinalfn", support(plain.finish.as_ref())),
            ("aggcombinefn", support(def.combine.as_ref())),
            ("aggfinalextra", Value::Bool(plain.finish_takes_arguments)),
            ("aggfinalmodify", char(plain.finish_modifies.unwrap_or(modifies))),
            ("aggtransspace", int(plain.state_bytes)),
            ("aggtranstype", int(state_oid(catalog, plain))),
            ("agginitval", Value::opt_text(plain.initial.clone())),
            ("aggmtransfn", support(moving.map(|moving| &moving.step))),
            ("aggminvtransfn", support(def.moving.as_ref().map(|(_, inverse)| inverse))),
            ("aggmfinalfn", support(moving.and_then(|moving| moving.finish.as_ref()))),
            ("aggmfinalextra", Value::Bool(moving.is_some_and(|moving| moving.finish_takes_arguments))),
            ("aggmfinalmodify", char(moving.and_then(|moving| moving.finish_modifies).unwrap_or(modifies))),
            ("aggmtransspace", int(moving.map_or(0, |moving| moving.state_bytes))),
            ("aggmtranstype", int(moving.map_or(0, |moving| state_oid(catalog, moving)))),
            ("aggminitval", Value::opt_text(moving.and_then(|moving| moving.initial.clone()))),
        ]))
    });
    rows.collect()
}

pub(super) fn operators(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let (all, others): (Vec<_>, Vec<_>) = catalog.routines().into_iter().partition(|own| own.class() == "pg_operator");
    let rows = all.iter().filter_map(|own| {
        let Some(Derived::Operator { function, hints, .. }) = &own.derived else { return None };
        let types = parameters(own).iter().map(|operand| operand.type_oid).collect::<Vec<_>>();
        let partner =
            |is_negator| int(all.iter().find(|other| are_partners(own, other, is_negator)).map_or(0, |it| it.oid));
        Some(fill.row([
            ("oid", int(own.oid)),
            ("oprname", Value::text(&own.name)),
            ("oprnamespace", Value::Int(schema_oid(catalog, &own.schema))),
            ("oprowner", Value::Int(role_oid(catalog, &own.owner))),
            ("oprkind", char(if types.len() == 2 { 'b' } else { 'l' })),
            ("oprleft", int(if types.len() == 2 { types[0] } else { 0 })),
            ("oprright", int(*types.last()?)),
            ("oprresult", int(own.result().oid())),
            ("oprcom", partner(false)),
            ("oprnegate", partner(true)),
            ("oprcode", support(Some(function))),
            ("oprrest", support(hints.restrict.as_ref())),
            ("oprjoin", support(hints.join.as_ref())),
            ("oprcanhash", Value::Bool(hints.hashes)),
            ("oprcanmerge", Value::Bool(hints.merges)),
        ]))
    });
    rows.chain(others.iter().filter_map(|own| built_in_sort_operator(fill, own))).collect()
}

/// `pg_dump` looks it up in `pg_operator`.
fn built_in_sort_operator(fill: &Filler, aggregate: &FunctionDef) -> Option<Row> {
    let Some(Support::Builtin(symbol)) = &aggregate.aggregate()?.hints.sort_operator else { return None };
    let operand = parameters(aggregate).first()?.type_oid;
    Some(fill.row([
        ("oid", int(oids::sort_operator(aggregate.oid))),
        ("oprname", Value::text(symbol)),
        ("oprnamespace", int(oids::PG_CATALOG)),
        ("oprowner", int(10)),
        ("oprkind", char('b')),
        ("oprleft", int(operand)),
        ("oprright", int(operand)),
        ("oprresult", int(PgType::Bool.oid())),
    ]))
}

/// Whether one of two operators names the other as its negator, or else as its commutator.
fn are_partners(own: &FunctionDef, other: &FunctionDef, is_negator: bool) -> bool {
    let names = |from: &FunctionDef, to: &FunctionDef| {
        let Some(Derived::Operator { commutator, negator, .. }) = &from.derived else { return false };
        (if is_negator { negator } else { commutator }).as_ref() == Some(&to.name)
    };
    let types = own.arguments.iter().map(|argument| &argument.ty);
    (names(own, other) || names(other, own))
        && own.schema == other.schema
        && if is_negator { other.has_types(types) } else { other.has_types(types.rev()) }
}

pub(super) fn casts(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let rows = catalog.routines().into_iter().filter_map(|own| {
        let Some(Derived::Cast { function, is_binary, context }) = &own.derived else { return None };
        Some(fill.row([
            ("oid", int(own.oid)),
            ("castsource", int(parameters(&own).first()?.type_oid)),
            ("casttarget", int(own.result().oid())),
            ("castfunc", support(function.as_ref())),
            ("castcontext", cast_context(*context)),
            ("castmethod", char(function.as_ref().map_or(if *is_binary { 'b' } else { 'i' }, |_| 'f'))),
        ]))
    });
    rows.collect()
}
