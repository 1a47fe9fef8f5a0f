//! What each [`Extension`] brings, apart from their types. The functions, operators and casts are
//! those of the table of signatures, so the catalogs list only what statements can use.

use crate::oids;
use crate::selection::Selection;
use crate::system::SystemCatalog;
use std::sync::LazyLock;
use tree::signatures::{self, Kind};
use tree::{Builtin, Coercion};
use types::{Extension, PgType};

/// The table's `=` stands for all of these.
const COMPARISONS: [&str; 6] = ["=", "<>", "<", "<=", ">", ">="];

/// The access method and the name of each operator class, its type, and whether it is that type's default.
static CLASSES: [(&str, &str, PgType, bool); 12] = [
    ("gin", "gin_trgm_ops", PgType::Text, false),
    ("gist", "gist_trgm_ops", PgType::Text, false),
    ("btree", "citext_ops", PgType::Citext, true),
    ("hash", "citext_ops", PgType::Citext, true),
    ("btree", "citext_pattern_ops", PgType::Citext, false),
    ("btree", "cube_ops", PgType::Cube, true),
    ("gist", "gist_cube_ops", PgType::Cube, true),
    ("btree", "btree_geometry_ops", PgType::Geometry(None), true),
    ("gist", "gist_geometry_ops_2d", PgType::Geometry(None), true),
    ("btree", "btree_geography_ops", PgType::Geography(None), true),
    ("gist", "gist_geography_ops", PgType::Geography(None), true),
    ("btree", "vector_ops", PgType::Vector(None), true),
];

static MEMBERS: LazyLock<Vec<Member>> = LazyLock::new(|| {
    let all = routines().chain(casts()).chain(classes()).zip(oids::MEMBERS..);
    all.map(|((extension, name, what), oid)| Member { oid, extension, name, what }).collect()
});

pub(crate) struct Member {
    pub oid: u32,
    extension: Extension,
    /// A cast has none.
    pub name: &'static str,
    pub what: What,
}

pub(crate) enum What {
    /// Or an aggregate.
    Function(Form),
    Operator(Form),
    Cast {
        source: PgType,
        target: PgType,
        context: Coercion,
    },
    /// Its family has the next oid.
    Class {
        method: &'static str,
        input: u32,
        is_default: bool,
    },
    Family {
        method: &'static str,
    },
}

/// A signature without some of its optional parameters, or with all. PostgreSQL has a function for each.
pub(crate) struct Form {
    pub signature: Builtin,
    pub arguments: Vec<u32>,
    pub result: u32,
}

/// A member of an extension that has been created.
pub(crate) struct Installed {
    pub member: &'static Member,
    pub extension_oid: u32,
    pub schema: String,
}

impl Member {
    /// The catalog that lists it.
    pub fn class(&self) -> &'static str {
        match self.what {
            What::Function(_) => "pg_proc",
            What::Operator(_) => "pg_operator",
            What::Cast { .. } => "pg_cast",
            What::Class { .. } => "pg_opclass",
            What::Family { .. } => "pg_opfamily",
        }
    }
}

impl Form {
    /// The function that computes this operator, if statements can call it.
    pub fn function(&self) -> Option<&'static Member> {
        let code = |form: &Form| (form.signature.implementation, form.signature.is_swapped);
        all().iter().find(|member| {
            matches!(&member.what, What::Function(own) if code(own) == code(self) && own.arguments == self.arguments)
        })
    }
}

pub(crate) fn all() -> &'static [Member] {
    &MEMBERS
}

/// Looking up an extension's oid selects all its members.
pub(crate) fn installed(selection: &Selection, catalog: &dyn SystemCatalog) -> Vec<Installed> {
    let mut found = Vec::new();
    for (name, extension_oid, schema, _) in catalog.other_extensions() {
        let Some(extension) = Extension::named(&name) else { continue };
        let is_whole = selection.oids().is_none_or(|oids| oids.contains(&extension_oid));
        let own = all().iter().filter(|member| member.extension == extension);
        let selected = own.filter(|member| is_whole || selection.may_have(member.oid, &schema, member.name));
        found.extend(selected.map(|member| Installed { member, extension_oid, schema: schema.clone() }));
    }
    found
}

type Declared = (Extension, &'static str, What);

fn routines() -> impl Iterator<Item = Declared> {
    let mut listed = signatures::all().filter(|own| own.extension.is_some() && !own.is_unlisted).collect::<Vec<_>>();
    listed.sort_by_cached_key(ToString::to_string);
    listed.into_iter().filter_map(forms).flatten()
}

fn forms(signature: Builtin) -> Option<Vec<Declared>> {
    let (extension, parameters) = (signature.extension?, signature.parameters());
    let types = parameters.iter().map(|own| Some(own.ty()?.oid())).collect::<Option<Vec<_>>>()?;
    let result = signature.result_columns().first()?.1.oid();
    let form = |count: usize| Form { signature, arguments: types[..count].to_vec(), result };
    let operator = |symbol: &'static str| (extension, symbol, What::Operator(form(types.len())));
    let required_count = parameters.iter().filter(|own| own.default.is_none()).count();
    Some(match (signature.kind, signature.name) {
        (Kind::Operator, "=") => COMPARISONS.into_iter().map(operator).collect(),
        (Kind::Operator, symbol) => vec![operator(symbol)],
        (_, name) => {
            (required_count..=types.len()).map(|count| (extension, name, What::Function(form(count)))).collect()
        }
    })
}

/// Those between `cube` and `earth` are left out, because PostgreSQL's `earth` is a domain.
fn casts() -> impl Iterator<Item = Declared> {
    let pairs = PgType::all().flat_map(|source| PgType::all().map(move |target| (source.clone(), target)));
    pairs.filter_map(|(source, target)| {
        let extension = source.extension().or(target.extension()).filter(|_| {
            ![&source, &target].contains(&&PgType::Earth) && signatures::is_listed_cast(&source, &target)
        })?;
        let context = signatures::cast_context(&source, &target)?;
        Some((extension, "", What::Cast { source, target, context }))
    })
}

fn classes() -> impl Iterator<Item = Declared> {
    CLASSES.iter().flat_map(|&(method, name, ref ty, is_default)| {
        let extension = ty.extension().unwrap_or(Extension::Trigrams);
        [What::Class { method, input: ty.oid(), is_default }, What::Family { method }]
            .map(|what| (extension, name, what))
    })
}
