//! Which types convert to which, and the common type of several. The table has the pairs. Casts through text, those of
//! arrays and rows, and that of a range to its multirange are rules here.

use super::{Coercion, table};
use std::collections::{HashMap, HashSet};
use std::sync::LazyLock;
use types::{Category, PgType};

/// The oid of `anyenum`, which stands for every enum in the table.
const ANY_ENUM: u32 = 3500;

static CASTS: LazyLock<Casts> = LazyLock::new(|| {
    let mut casts = Casts::default();
    for line in table::lines(table::FILES) {
        casts.read(line);
    }
    casts
});

/// The casts by the oids of their source and target.
#[derive(Default)]
pub(super) struct Casts {
    contexts: HashMap<(u32, u32), Coercion>,
    functions: HashMap<(u32, u32), &'static str>,
    lenient: HashSet<((u32, u32), Leniency)>,
}

/// How far a match may go beyond PostgreSQL's implicit casts. Each level allows the conversions of those before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Leniency {
    None,
    /// A value takes the type of another value beside it.
    Beside,
    /// Conversions for operands and all arguments.
    Anywhere,
    /// Conversions for the arguments of functions other than aggregates and window functions.
    Argument,
}

impl Casts {
    /// Adds a line `cast source … -> target … context [as function]`. Returns `None` for any other line.
    pub(super) fn read(&mut self, line: &'static str) -> Option<()> {
        let (sources, rest) = line.strip_prefix("cast ")?.split_once(" -> ")?;
        let (rest, function) = rest.split_once(" as ").map_or((rest, None), |(rest, name)| (rest, Some(name)));
        let (targets, context) = rest.rsplit_once(' ')?;
        let (sources, targets) = (oids(sources)?, oids(targets)?);
        let pairs = sources.iter().flat_map(|source| targets.iter().map(move |target| (*source, *target)));
        self.functions.extend(pairs.clone().filter_map(|pair| Some((pair, function?))));
        match context {
            "implicit" => self.contexts.extend(pairs.map(|pair| (pair, Coercion::Implicit))),
            "assignment" => self.contexts.extend(pairs.map(|pair| (pair, Coercion::Assignment))),
            "explicit" => self.contexts.extend(pairs.map(|pair| (pair, Coercion::Explicit))),
            "beside" => self.lenient.extend(pairs.map(|pair| (pair, Leniency::Beside))),
            "anywhere" => self.lenient.extend(pairs.map(|pair| (pair, Leniency::Anywhere))),
            "argument" => self.lenient.extend(pairs.map(|pair| (pair, Leniency::Argument))),
            _ => return None,
        }
        Some(())
    }
}

fn oids(names: &str) -> Option<Vec<u32>> {
    let mut oids = Vec::new();
    for name in names.split(' ') {
        match name {
            "canonical" => oids.extend(PgType::all().filter(|ty| ty.canonical_text().is_some()).map(|ty| ty.oid())),
            _ => oids.push(named(name)?.oid()),
        }
    }
    Some(oids)
}

/// The type that has this name in `pg_type`, with `[]` for each dimension.
pub(super) fn named(name: &str) -> Option<PgType> {
    match name.strip_suffix("[]") {
        Some(element) => Some(array_of(named(element)?, 1)),
        None => PgType::named(name),
    }
}

pub(super) fn array_of(element: PgType, dimensions: usize) -> PgType {
    (0..dimensions).fold(element, |ty, _| PgType::Array(Box::new(ty)))
}

fn key(ty: &PgType) -> u32 {
    if let PgType::Enum(_) = ty { ANY_ENUM } else { ty.oid() }
}

/// The weakest context that allows the cast, or `None` if there is no such cast. Modifiers and the number of an array's
/// dimensions do not count.
pub fn cast_context(from: &PgType, to: &PgType) -> Option<Coercion> {
    match (from, to) {
        (PgType::Unknown, _) | (PgType::Composite(_) | PgType::Row(_), PgType::Record) => Some(Coercion::Implicit),
        _ if from.same_as(to) => Some(Coercion::Implicit),
        _ if is_to_multirange(from, to) => Some(Coercion::Explicit),
        (PgType::Array(_), PgType::Array(_)) => cast_context(from.innermost().0, to.innermost().0),
        (_, PgType::Array(_)) if let Some(element) = from.vector_element() => cast_context(element, to.innermost().0),
        // Its fields may be literals that have become texts for want of a type.
        (PgType::Composite(_), PgType::Row(_)) => cast_context(from, &to.unpacked()).map(|_| Coercion::Implicit),
        // Routines take the rows of tables without the name of their type.
        (PgType::Row(own), PgType::Composite(_)) if own.is_of_relation() => cast_context(&from.unpacked(), to),
        (PgType::Composite(from), PgType::Composite(to)) if from.len() == to.len() => {
            let mut fields = from.iter().zip(to).map(|((_, from), (_, to))| cast_context(from, to));
            fields.try_fold(Coercion::Implicit, |context, field| Some(context.max(field?)))
        }
        _ => match CASTS.contexts.get(&(key(from), key(to))) {
            Some(context) => Some(*context),
            None if to.category() == Category::String => Some(Coercion::Assignment),
            None if from.category() == Category::String => Some(Coercion::Explicit),
            None => None,
        },
    }
}

fn is_to_multirange(from: &PgType, to: &PgType) -> bool {
    to.as_multirange().is_some() && to.counterpart().is_some_and(|range| range.same_as(from))
}

/// Whether PostgreSQL lists the cast, so that users cannot define it. Those through text and those of arrays are only rules.
pub fn is_listed_cast(from: &PgType, to: &PgType) -> bool {
    CASTS.contexts.contains_key(&(from.oid(), to.oid())) || is_to_multirange(from, to)
}

/// The engine's function for the cast, if it has one.
pub fn cast_function(from: &PgType, to: &PgType) -> Option<&'static str> {
    let listed = CASTS.functions.get(&(key(from), key(to))).copied();
    listed.or_else(|| is_to_multirange(from, to).then_some("multirange_of_range"))
}

pub(super) fn is_implicit(from: &PgType, to: &PgType) -> bool {
    cast_context(from, to) == Some(Coercion::Implicit)
}

/// Whether the table lists the conversion, which PostgreSQL does not make unasked, under this level.
pub(super) fn is_lenient(from: &PgType, to: &PgType, level: Leniency) -> bool {
    match (from, to) {
        (PgType::Array(_), PgType::Array(_)) => is_lenient(from.innermost().0, to.innermost().0, level),
        _ => CASTS.lenient.contains(&((key(from), key(to)), level)),
    }
}

/// The type of a UNION's column, of CASE and of their like. It is `text` if all types are unknown. It has modifiers only if all
/// types have the same ones.
///
/// # Errors
/// Two of the types that cannot be matched.
pub fn common_type(types: &[&PgType]) -> Result<PgType, (PgType, PgType)> {
    common(types, Leniency::Beside)
}

pub(super) fn common(types: &[&PgType], level: Leniency) -> Result<PgType, (PgType, PgType)> {
    let known = || types.iter().copied().filter(|ty| **ty != PgType::Unknown);
    let Some(first) = known().next() else { return Ok(PgType::Text) };
    match first {
        PgType::Array(_) if known().all(|ty| matches!(ty, PgType::Array(_))) => {
            let elements: Vec<_> = types.iter().map(|ty| ty.innermost().0).collect();
            let dimensions = known().map(|ty| ty.innermost().1).max().unwrap_or(1);
            let element = common(&elements, level).map_err(|(left, right)| (array_of(left, 1), array_of(right, 1)))?;
            return Ok(array_of(element, dimensions));
        }
        PgType::Composite(fields) if known().all(|ty| fields_of(ty).is_some_and(|own| own.len() == fields.len())) => {
            let field = |(position, (name, _)): (usize, &(String, PgType))| {
                let column: Vec<_> = known().filter_map(fields_of).map(|fields| &fields[position].1).collect();
                common(&column, level).map(|ty| (name.clone(), ty))
            };
            return fields.iter().enumerate().map(field).collect::<Result<_, _>>().map(PgType::Composite);
        }
        _ if let Some(named) = known().find(|ty| matches!(ty, PgType::Row(_)))
            && known().all(|ty| is_implicit(ty, named)) =>
        {
            return Ok(named.clone());
        }
        _ if types.iter().all(|ty| *ty == first) => return Ok(first.clone()),
        _ => {}
    }
    let yields = |from: &PgType, to: &PgType| level != Leniency::None && is_lenient(from, to, Leniency::Beside);
    let mut chosen = first;
    for next in known() {
        match (chosen, next) {
            // The later version of an enum has all labels of the earlier one.
            (PgType::Enum(old), PgType::Enum(new)) if old.oid == new.oid && old.labels.len() < new.labels.len() => {
                chosen = next;
            }
            (PgType::State(_), _) if chosen != next && chosen.same_as(next) => chosen = &PgType::Bytea,
            _ if chosen.same_as(next) || yields(next, chosen) => {}
            _ if yields(chosen, next) => chosen = next,
            _ if chosen.category() != next.category() => {
                return Err((chosen.without_modifiers(), next.without_modifiers()));
            }
            _ if !chosen.is_preferred() && is_implicit(chosen, next) && !is_implicit(next, chosen) => chosen = next,
            _ => {}
        }
    }
    match known().find(|ty| !is_implicit(ty, chosen) && !yields(ty, chosen)) {
        Some(other) => Err((chosen.without_modifiers(), other.without_modifiers())),
        None => Ok(chosen.without_modifiers()),
    }
}

fn fields_of(ty: &PgType) -> Option<&[(String, PgType)]> {
    if let PgType::Composite(fields) = ty { Some(fields) } else { None }
}
