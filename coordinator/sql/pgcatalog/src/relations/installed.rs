//! The members of the created extensions in the catalogs that list them.

use super::cells::{cast_context, char, int};
use super::functions::procedure_row;
use super::index_rows::method_oid;
use super::model::schema_oid;
use crate::members::{Installed, What, installed};
use crate::schema::Filler;
use crate::system::SystemCatalog;
use crate::value::{Row, Value};
use tree::Volatility;
use tree::signatures::Kind;
use types::{Category, PgType};

/// Those of the relation that is being filled.
pub(super) fn rows(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let members = installed(&fill.selection, catalog).into_iter();
    members.filter(|own| own.member.class() == fill.def.name).map(|own| row(fill, catalog, &own)).collect()
}

pub(super) fn aggregates(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let rows = installed(&fill.selection, catalog).into_iter().filter_map(|own| match &own.member.what {
        What::Function(form) if form.signature.kind == Kind::Aggregate => Some(fill.row([
            ("aggfnoid", int(own.member.oid)),
            ("aggkind", char('n')),
            ("aggfinalmodify", char('r')),
            ("aggmfinalmodify", char('r')),
            ("aggtranstype", int(form.result)),
        ])),
        _ => None,
    });
    rows.collect()
}

fn row(fill: &Filler, catalog: &dyn SystemCatalog, own: &Installed) -> Row {
    let (member, schema) = (own.member, schema_oid(catalog, &own.schema));
    let placed = |[name, namespace, owner]: [&'static str; 3]| {
        fill.row([
            ("oid", int(member.oid)),
            (name, Value::text(member.name)),
            (namespace, int(schema)),
            (owner, int(10)),
        ])
    };
    let (mut row, values) = match &member.what {
        What::Function(form) => {
            let (kind, is_aggregate) = (form.signature.kind, form.signature.kind == Kind::Aggregate);
            let volatility = match form.signature.volatility {
                Volatility::Immutable => 'i',
                Volatility::Stable => 's',
                Volatility::Volatile => 'v',
            };
            let values = vec![
                ("prokind", char(if is_aggregate { 'a' } else { 'f' })),
                ("proretset", Value::Bool(kind == Kind::Rows)),
                ("provolatile", char(volatility)),
                ("proisstrict", Value::Bool(form.signature.strict && !is_aggregate)),
                ("pronargs", Value::Int(form.arguments.len() as i64)),
                ("prorettype", int(form.result)),
                ("proargtypes", Value::array(form.arguments.iter().map(|oid| int(*oid)))),
            ];
            (procedure_row(fill, int(member.oid), member.name, schema, super::functions::C), values)
        }
        What::Operator(form) => {
            let values = vec![
                ("oprkind", char('b')),
                ("oprleft", int(form.arguments[0])),
                ("oprright", int(form.arguments[1])),
                ("oprresult", int(form.result)),
                ("oprcode", int(form.function().map_or(0, |function| function.oid))),
            ];
            (placed(["oprname", "oprnamespace", "oprowner"]), values)
        }
        What::Cast { source, target, context } => {
            let keeps_bytes = source.category() == Category::String && !matches!(source, PgType::Bpchar(_));
            let values = vec![
                ("castsource", int(source.oid())),
                ("casttarget", int(target.oid())),
                ("castcontext", cast_context(*context)),
                ("castmethod", char(if keeps_bytes { 'b' } else { 'i' })),
            ];
            (fill.row([("oid", int(member.oid))]), values)
        }
        What::Class { method, input, is_default } => {
            let values = vec![
                ("opcmethod", int(method_oid(method))),
                ("opcfamily", int(member.oid + 1)),
                ("opcintype", int(*input)),
                ("opcdefault", Value::Bool(*is_default)),
            ];
            (placed(["opcname", "opcnamespace", "opcowner"]), values)
        }
        What::Family { method } => {
            (placed(["opfname", "opfnamespace", "opfowner"]), vec![("opfmethod", int(method_oid(method)))])
        }
    };
    values.into_iter().for_each(|(name, value)| fill.set(&mut row, name, value));
    row
}
