//! Fills in the templates of `templates.txt`.
//!
//! A line is `[WEIGHT] RESULTS [for CLASS]: SQL`. It can give a value of each type or class in `RESULTS`. `T` stands for that type, and
//! `U` for a random type of `CLASS`. The SQL has these holes, and those that the caller fills:
//!
//! | Hole | Becomes |
//! |---|---|
//! | `{int}`, `{T}`, `{U[]}` | an expression of that type |
//! | `{column U}`, `{stored U}` | a field of the query, or a column of a table |
//! | `{untyped U}` | a constant without a cast |
//! | `{aggregate U}` | a call of an aggregate |
//! | `{one U}`, `{many U int}` | a query of at most one row, or of any number |
//! | `{op}`, `{direction}` | a comparison, or the direction of a sort key |
//! | `{x=…}` | what `{…}` becomes, which a later `{x}` repeats |
//!
//! A hole with words between vertical bars becomes one of them.

use super::expression::{Draw, Scope};
use super::types::{TYPES, Type, named};
use std::collections::HashMap;
use std::sync::LazyLock;

/// A template cannot be used if it needs a column that the query lacks.
const ATTEMPTS_MAX: usize = 8;

#[derive(Clone, Copy)]
struct Template {
    class: Option<&'static str>,
    sql: &'static str,
}

/// By section and type of result. Each is listed as often as its weight says.
static TEMPLATES: LazyLock<HashMap<(&str, &str), Vec<Template>>> = LazyLock::new(|| {
    let (mut templates, mut section) = (HashMap::<_, Vec<_>>::new(), "");
    for line in include_str!("templates.txt").lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let Some((head, sql)) = line.split_once(": ") else {
            section = line.trim_matches(['[', ']']);
            continue;
        };
        let (results, class) = head.split_once(" for ").map_or((head, None), |(results, class)| (results, Some(class)));
        let weight = results.split(' ').find_map(|word| word.parse().ok()).unwrap_or(1);
        let as_window = (section == "aggregate" && sql.contains("{over}")).then_some("window");
        for ty in TYPES.iter().filter(|ty| results.split(' ').any(|result| ty.is(result))) {
            for section in as_window.into_iter().chain([section]) {
                templates.entry((section, ty.name)).or_default().extend(vec![Template { class, sql }; weight]);
            }
        }
    }
    templates
});

/// Fills a hole that only the caller knows, given as its words. `None` rules the template out.
pub type Holes<'a> = &'a dyn Fn(&[&str]) -> Option<String>;

impl Draw<'_> {
    pub fn template(
        &self,
        sections: &[&'static str],
        ty: Type,
        scope: &Scope,
        depth: usize,
        holes: Holes,
    ) -> Option<String> {
        (0..ATTEMPTS_MAX).find_map(|_| {
            let fitting = sections.iter().filter_map(|section| TEMPLATES.get(&(*section, ty.name)));
            let template = self.shape.choose(fitting.flatten())?;
            let other = template.class.map_or(ty, |class| self.type_of(class, scope));
            let mut pieces = template.sql.split('{');
            let (mut sql, mut repeated) = (pieces.next()?.to_owned(), HashMap::<&str, String>::new());
            for piece in pieces {
                let (hole, rest) = piece.split_once('}').expect("every hole is closed");
                let is_name = |name: &str| !name.is_empty() && name.chars().all(char::is_alphanumeric);
                let (name, hole) = hole.split_once('=').filter(|(name, _)| is_name(name)).unwrap_or(("", hole));
                let text = match repeated.get(hole) {
                    Some(text) => text.clone(),
                    None if hole.contains('|') => self.shape.choose(hole.split('|'))?.to_owned(),
                    None => self.hole(&hole.replace('T', ty.name).replace('U', other.name), scope, depth, holes)?,
                };
                sql.extend([&text, rest]);
                repeated.insert(name, text);
            }
            Some(sql)
        })
    }

    pub fn aggregate(&self, ty: Type, scope: &Scope) -> Option<String> {
        // A call that read only the fields of an outer query would belong to that query.
        let scope = Scope { outer: Vec::new(), ..scope.clone() };
        let holes = |words: &[&str]| Some(if words == ["filter"] { self.call_filter(&scope) } else { String::new() });
        self.template(&["aggregate"], ty, &scope, self.shape.below(2), &holes)
    }

    pub fn call_filter(&self, scope: &Scope) -> String {
        self.maybe(20, || format!(" FILTER (WHERE {})", self.condition(scope)))
    }

    fn hole(&self, hole: &str, scope: &Scope, depth: usize, holes: Holes) -> Option<String> {
        Some(match &hole.split(' ').collect::<Vec<_>>()[..] {
            ["op"] => self.shape.pick(&["=", "=", "<>", "<>", "<", ">", "<=", ">="]).to_owned(),
            ["direction"] => self.direction().to_owned(),
            ["column", ty] => self.field(named(ty), &scope.own)?,
            ["stored", ty] => self.shape.choose(scope.own.iter().filter(|f| f.is_stored && f.ty.is(ty)))?.sql.clone(),
            // PostgreSQL would take a composite value without a cast for a `record`, which it cannot read.
            ["untyped", ty] => self.constant(named(ty), named(ty).sql == "entry"),
            ["aggregate", ty] => self.aggregate(named(ty), scope)?,
            ["one", ty] => self.one_value(named(ty), &scope.nested()),
            ["many", types @ ..] => self.query(&types.iter().map(|ty| named(ty)).collect::<Vec<_>>(), &scope.nested()),
            words => match TYPES.iter().find(|ty| ty.name == hole) {
                Some(ty) => self.value(ty, scope, depth),
                None => holes(words)?,
            },
        })
    }
}
