//! Chooses a signature for a call, by the rules of chapter 10 of PostgreSQL's manual, "Type Conversion".
//!
//! Where those rules find none or several, a lenient pass follows, for programs that rely on the further conversions of
//! `casts.txt`. It never changes the meaning of a call that PostgreSQL accepts.

use super::casts::{self, Leniency};
use super::pattern::{Bindings, Fit, Pattern};
use super::{
    Argument, Builtin, CallForm, Chosen, Kind, Overload, Passed, Resolved, Returns, Signature, Unresolved, table,
};
use std::cmp::Reverse;
use types::{Category, DomainRef, PgType};

/// A signature whose parameters the call's arguments can fill, whatever their types.
#[derive(Clone)]
struct Candidate<'s> {
    signature: &'s Signature,
    origin: Origin,
    /// In the order of the signature. A variadic parameter has an entry for each of its arguments.
    slots: Vec<(Passed, &'s Pattern)>,
    /// As [`CallForm::casts`].
    casts: &'s [(PgType, PgType)],
    /// The positions of the arguments at which a domain keeps the parameter from being an exact or a preferred match.
    converted: Vec<usize>,
}

#[derive(Clone, Copy)]
enum Origin {
    Builtin(Builtin),
    /// The position of an overload, and that of its schema in the search path.
    Routine(usize, usize),
}

/// # Errors
/// No signature matches, or several match equally well.
pub fn resolve_function(name: &str, arguments: &[Argument], form: CallForm) -> Result<Resolved, Unresolved> {
    resolve_call(table::functions(name), &[], arguments, form).and_then(builtin)
}

fn builtin(chosen: Chosen) -> Result<Resolved, Unresolved> {
    if let Chosen::Builtin(resolved) = chosen { Ok(resolved) } else { Err(Unresolved::NoMatch) }
}

/// Chooses among built-in functions and users' routines. Of two with the same parameters, the first in the search path hides the other.
///
/// # Errors
/// No signature matches, or several match equally well.
pub fn resolve_call(
    builtins: &'static [Signature],
    routines: &[Overload],
    arguments: &[Argument],
    form: CallForm,
) -> Result<Chosen, Unresolved> {
    resolve_call_with_domains(builtins, routines, arguments, &[], form)
}

/// As [`resolve_call`]. `domains` has an entry for each argument. It may be empty if no routine declares a domain.
///
/// # Errors
/// No signature matches, or several match equally well.
pub fn resolve_call_with_domains(
    builtins: &'static [Signature],
    routines: &[Overload],
    arguments: &[Argument],
    domains: &[Option<DomainRef>],
    form: CallForm,
) -> Result<Chosen, Unresolved> {
    let types: Vec<_> = arguments.iter().map(|argument| argument.ty).collect();
    let by_domains = |candidates: &[Candidate]| resolve_by_domains(candidates, routines, &types, domains, form);
    // The binder reports a function of the wrong kind, so that kind comes last.
    let rank = |kind| match (kind, form.over) {
        (Kind::Window, true) => 0,
        (Kind::Window, false) | (Kind::Aggregate | Kind::OrderedSet, true) => 1,
        (_, true) => 2,
        (_, false) => 0,
    };
    let precedes = |own: &Overload| own.rank < form.builtins_rank && own.domains.iter().all(Option::is_none);
    let may_hide =
        |candidate: &Candidate| matches!(candidate.origin, Origin::Routine(at, _) if precedes(&routines[at]));
    let is_plain = !form.variadic
        && domains.is_empty()
        && arguments.iter().all(|argument| argument.name.is_none())
        && !routines.iter().any(precedes);
    for wanted in 0..3 {
        let signatures = builtins
            .iter()
            .filter(|signature| signature.ordered_count == form.ordered_count && rank(signature.kind) == wanted);
        if is_plain && let Some(signature) = signatures.clone().find(|signature| is_exact(signature, &types)) {
            return Candidate::positional(signature).resolved(&types, Leniency::None);
        }
        let signatures = signatures.map(|signature| (signature, &[][..], Origin::Builtin(Builtin(signature))));
        let routines = routines.iter().enumerate().filter(|_| rank(Kind::Scalar) == wanted);
        let routines =
            routines.map(|(position, own)| (&own.signature, &own.names[..], Origin::Routine(position, own.rank)));
        let candidate = |(signature, names, origin)| Candidate::of(signature, names, origin, arguments, form);
        let mut candidates: Vec<Candidate> = signatures.chain(routines).filter_map(candidate).collect();
        let hiding: Vec<Candidate> = candidates.iter().filter(|&own| may_hide(own)).cloned().collect();
        candidates.retain(|it| {
            matches!(it.origin, Origin::Routine(..)) || !hiding.iter().any(|own| own.given().eq(it.given()))
        });
        let resolved = by_domains(&candidates).unwrap_or_else(|| resolve(&candidates, &types));
        if !matches!(resolved, Err(Unresolved::NoMatch)) {
            return resolved;
        }
    }
    Err(Unresolved::NoMatch)
}

/// One operand means a prefix operator.
///
/// # Errors
/// No operator matches, or several match equally well.
pub fn resolve_operator(symbol: &str, operands: &[&PgType]) -> Result<Resolved, Unresolved> {
    let signatures =
        || table::operators(symbol).iter().filter(|signature| signature.parameters.len() == operands.len());
    let chosen = match signatures().find(|signature| has_operands(signature, operands)) {
        Some(signature) => Candidate::positional(signature).resolved(operands, Leniency::None),
        None => resolve(&signatures().map(Candidate::positional).collect::<Vec<_>>(), operands),
    };
    chosen.and_then(builtin)
}

/// Whether a built-in operator takes these very types, so that no operator or cast of a user has a say.
pub fn is_exact_operator(symbol: &str, operands: &[&PgType]) -> bool {
    let gives_way =
        |own: &Signature| own.extension.is_some() || own.parameters[0].pattern == Pattern::Type(PgType::Record);
    table::operators(symbol).iter().any(|signature| has_operands(signature, operands) && !gives_way(signature))
}

/// Chooses among users' operators, and the built-in ones of the `symbol` if there is one.
///
/// # Errors
/// No operator matches, or several match equally well.
pub fn resolve_user_operator(
    symbol: Option<&str>,
    routines: &[Overload],
    operands: &[&PgType],
    casts: &[(PgType, PgType)],
) -> Result<Chosen, Unresolved> {
    let arguments = operands.iter().map(|ty| Argument { name: None, ty }).collect::<Vec<_>>();
    let form = CallForm { casts, ..CallForm::default() };
    let exact = routines.iter().enumerate().filter(|(_, own)| has_operands(&own.signature, operands));
    match exact.min_by_key(|(_, own)| own.rank) {
        Some((position, own)) => {
            let candidate = Candidate::of(&own.signature, &[], Origin::Routine(position, own.rank), &arguments, form);
            candidate.ok_or(Unresolved::NoMatch)?.resolved(operands, Leniency::None)
        }
        None => resolve_call(symbol.map_or(&[], table::operators), routines, &arguments, form),
    }
}

/// For an exact match, an unknown operand has the type of the other one.
fn has_operands(signature: &Signature, operands: &[&PgType]) -> bool {
    match *operands {
        [PgType::Unknown, known] | [known, PgType::Unknown] => is_exact(signature, &[known, known]),
        _ => is_exact(signature, operands),
    }
}

fn is_exact(signature: &Signature, types: &[&PgType]) -> bool {
    signature.variadic.is_none()
        && !signature.is_fallback
        && signature.parameters.len() == types.len()
        && signature.parameters.iter().zip(types).all(|(parameter, ty)| parameter.pattern.is_exact(ty))
}

/// A candidate that declares the very domains of the arguments wins. Otherwise each argument counts as its base type, unless it is
/// an array of a domain. `None` leaves a call that PostgreSQL refuses to the base types alone, if these tell the candidates apart.
fn resolve_by_domains(
    candidates: &[Candidate],
    routines: &[Overload],
    types: &[&PgType],
    domains: &[Option<DomainRef>],
    form: CallForm,
) -> Option<Result<Chosen, Unresolved>> {
    if domains.is_empty() {
        return None;
    }
    let (mut exact, mut others) = (Vec::new(), Vec::new());
    for candidate in candidates.iter().filter(|it| !it.signature.is_fallback && it.takes(types, Leniency::None)) {
        let (mut converted, mut is_exact) = (Vec::new(), true);
        for (slot, &(passed, pattern)) in candidate.slots.iter().enumerate() {
            let Passed::Given(position) = passed else { continue };
            let declared = candidate.domain(slot, routines, form.variadic).map(DomainRef::type_oid);
            let given = domains[position];
            is_exact &= declared == given.map(DomainRef::type_oid) && pattern.is_exact(types[position]);
            if declared != given.filter(|it| it.dimensions > 0).map(DomainRef::type_oid) {
                converted.push(position);
            }
        }
        let group = if is_exact { &mut exact } else { &mut others };
        group.push(Candidate { converted, ..candidate.clone() });
    }
    let group = if exact.is_empty() { others } else { exact };
    if let [only] = best(group.iter(), types, Leniency::None)[..] {
        return Some(only.resolved(types, Leniency::None));
    }
    let has_twin = |at: usize| group[..at].iter().any(|other| other.given().eq(group[at].given()));
    (0..group.len()).any(has_twin).then_some(Err(Unresolved::Ambiguous))
}

fn resolve(candidates: &[Candidate], types: &[&PgType]) -> Result<Chosen, Unresolved> {
    let mut error = Unresolved::NoMatch;
    for is_fallback in [false, true] {
        let group = candidates.iter().filter(|candidate| candidate.signature.is_fallback == is_fallback);
        match best(group, types, Leniency::None).as_slice() {
            [] => {}
            [only] => return only.resolved(types, Leniency::None),
            // A `bytea` does not tell which aggregate made it, so the order of the table decides.
            [first, ..] if first.given().any(|(_, pattern)| matches!(pattern, Pattern::State(_))) => {
                return first.resolved(types, Leniency::None);
            }
            _ if is_fallback => {}
            // Nothing in such a call speaks for a fallback, unless the lenient pass finds one that takes texts.
            _ if types.iter().all(|ty| **ty == PgType::Unknown) => {
                error = Unresolved::Ambiguous;
                break;
            }
            _ => error = Unresolved::Ambiguous,
        }
    }
    let lenient = match error {
        Unresolved::NoMatch => leniently(candidates, types),
        _ if types.contains(&&PgType::Unknown) => {
            let texts: Vec<_> =
                types.iter().map(|&ty| if *ty == PgType::Unknown { &PgType::Text } else { ty }).collect();
            leniently(candidates, &texts)
        }
        _ => None,
    };
    lenient.unwrap_or(Err(error))
}

/// The best match that needs the least leniency. Of several equally good ones, it is the first in the table.
fn leniently(candidates: &[Candidate], types: &[&PgType]) -> Option<Result<Chosen, Unresolved>> {
    [Leniency::Beside, Leniency::Anywhere, Leniency::Argument].into_iter().find_map(|level| {
        best(candidates.iter(), types, level).first().map(|candidate| candidate.resolved(types, level))
    })
}

/// The candidates that take the arguments, less those that PostgreSQL's heuristics rank lower.
fn best<'a, 's>(
    candidates: impl Iterator<Item = &'a Candidate<'s>>,
    types: &[&PgType],
    level: Leniency,
) -> Vec<&'a Candidate<'s>> {
    let mut best: Vec<_> = candidates.filter(|candidate| candidate.takes(types, level)).collect();
    // `rate` and `average` are everybody's words, so a routine wins over a function that would take an untyped value as a state.
    if best.iter().any(|candidate| matches!(candidate.origin, Origin::Routine(..))) {
        best.retain(|candidate| {
            !candidate.given().any(|(position, pattern)| {
                matches!(pattern, Pattern::State(_)) && !matches!(types[position], PgType::State(_))
            })
        });
    }
    for least in [Fit::Exact, Fit::Preferred] {
        keep_highest(&mut best, |candidate| {
            let fitting = candidate.given().filter(|(position, pattern)| pattern.fit(types[*position]) >= least);
            fitting.filter(|(position, _)| !candidate.converted.contains(position)).count()
        });
    }
    if best.len() > 1 && types.contains(&&PgType::Unknown) {
        keep_by_category(&mut best, types);
        keep_by_known_type(&mut best, types, level);
    }
    // Of signatures that declare the same types for these arguments, the first in the search path wins, and then the one
    // without variadic or omitted ones. Two routines that differ only by their defaults are ambiguous.
    if best.windows(2).all(|pair| pair[0].given().eq(pair[1].given())) {
        keep_highest(&mut best, |candidate| {
            let is_fixed = candidate.signature.variadic.is_none();
            match candidate.origin {
                Origin::Builtin(_) => (Reverse(None), is_fixed, candidate.slots.len() == types.len()),
                Origin::Routine(_, rank) => (Reverse(Some(rank)), is_fixed, false),
            }
        });
    }
    best
}

fn keep_highest<Score: Ord>(candidates: &mut Vec<&Candidate>, score: impl Fn(&Candidate) -> Score) {
    if candidates.len() > 1 {
        let highest = candidates.iter().map(|candidate| score(candidate)).max();
        candidates.retain(|candidate| Some(score(candidate)) == highest);
    }
}

/// An unknown argument is a string if any candidate takes one there, or else of the category that all of them take. Within
/// the category, the preferred type wins.
fn keep_by_category(candidates: &mut Vec<&Candidate>, types: &[&PgType]) {
    let mut wanted = Vec::new();
    for position in (0..types.len()).filter(|position| *types[*position] == PgType::Unknown) {
        let patterns: Vec<_> = candidates.iter().filter_map(|candidate| candidate.pattern(position)).collect();
        let category = match patterns.first().map(|pattern| pattern.category()) {
            _ if patterns.iter().any(|pattern| pattern.category() == Category::String) => Category::String,
            Some(first) if patterns.iter().all(|pattern| pattern.category() == first) => first,
            _ => return,
        };
        let preferred = candidates.iter().any(|candidate| candidate.category(position) == Some((category, true)));
        wanted.push((position, category, preferred));
    }
    keep_highest(candidates, |candidate| {
        wanted
            .iter()
            .all(|&(position, category, preferred)| candidate.category(position) == Some((category, preferred)))
    });
}

/// If all known arguments have one type, and exactly one candidate takes that type for the unknown ones too, it wins.
fn keep_by_known_type(candidates: &mut Vec<&Candidate>, types: &[&PgType], level: Leniency) {
    let mut known = types.iter().copied().filter(|ty| **ty != PgType::Unknown);
    if let Some(first) = known.next()
        && known.all(|ty| ty.same_as(first))
    {
        let assumed = vec![first; types.len()];
        let takers: Vec<_> = candidates.iter().copied().filter(|candidate| candidate.takes(&assumed, level)).collect();
        if takers.len() == 1 {
            *candidates = takers;
        }
    }
}

impl<'s> Candidate<'s> {
    /// For a call with one positional argument for each parameter.
    fn positional(signature: &'static Signature) -> Candidate<'s> {
        let parameters = signature.parameters.iter().enumerate();
        let slots = parameters.map(|(position, parameter)| (Passed::Given(position), &parameter.pattern)).collect();
        Candidate { signature, origin: Origin::Builtin(Builtin(signature)), slots, casts: &[], converted: Vec::new() }
    }

    /// `names` are those of a routine's parameters.
    fn of(
        signature: &'s Signature,
        names: &[String],
        origin: Origin,
        arguments: &[Argument],
        form: CallForm<'s>,
    ) -> Option<Candidate<'s>> {
        let positional_count = arguments.iter().take_while(|argument| argument.name.is_none()).count();
        let mut slots = Vec::with_capacity(signature.parameters.len());
        for (position, parameter) in signature.parameters.iter().enumerate() {
            let named = |name: &str| arguments.iter().position(|it| it.name == Some(name));
            let by_name = || parameter.names().find_map(named).or_else(|| named(names.get(position)?));
            let passed = match if position < positional_count { Some(position) } else { by_name() } {
                Some(position) => Passed::Given(position),
                None => Passed::Default(parameter.default?),
            };
            slots.push((passed, &parameter.pattern));
        }
        match (&signature.variadic, slots.last_mut()) {
            (Some(array), Some(last)) if form.variadic => last.1 = array,
            _ if form.variadic => return None,
            (Some(_), Some(&mut (_, each))) => {
                slots.extend(
                    (signature.parameters.len()..positional_count).map(|position| (Passed::Given(position), each)),
                );
            }
            _ => {}
        }
        let candidate = Candidate { signature, origin, slots, casts: form.casts, converted: Vec::new() };
        (candidate.given().count() == arguments.len()).then_some(candidate)
    }

    /// The position in the call of each given argument, and the pattern that it must match.
    fn given(&self) -> impl Iterator<Item = (usize, &'s Pattern)> {
        self.slots.iter().filter_map(|&(passed, pattern)| match passed {
            Passed::Given(position) => Some((position, pattern)),
            Passed::Default(_) => None,
        })
    }

    fn pattern(&self, position: usize) -> Option<&'s Pattern> {
        self.given().find(|(own, _)| *own == position).map(|(_, pattern)| pattern)
    }

    /// That of the parameter for the argument at this position, and whether the parameter has its preferred type.
    fn category(&self, position: usize) -> Option<(Category, bool)> {
        let pattern = self.pattern(position)?;
        Some((pattern.category(), pattern.is_preferred() && !self.converted.contains(&position)))
    }

    /// The domain that a slot is declared with. With `passes_array`, a variadic parameter gets its array as a whole.
    fn domain(&self, slot: usize, routines: &[Overload], passes_array: bool) -> Option<DomainRef> {
        let Origin::Routine(position, _) = self.origin else { return None };
        let last = self.signature.parameters.len() - 1;
        let domain = routines[position].domains[slot.min(last)]?;
        let is_element = slot >= last && self.signature.variadic.is_some() && !passes_array;
        Some(if is_element { DomainRef { dimensions: 0, ..domain } } else { domain })
    }

    /// Each slot's pattern and the type of what is passed there. A default is an untyped literal.
    fn passed<'a>(&self, types: &[&'a PgType]) -> Vec<(&'s Pattern, &'a PgType)> {
        let ty = |passed| if let Passed::Given(position) = passed { types[position] } else { &PgType::Unknown };
        self.slots.iter().map(|&(passed, pattern)| (pattern, ty(passed))).collect()
    }

    fn takes(&self, types: &[&PgType], level: Leniency) -> bool {
        let kind = self.signature.kind;
        let level = match (self.origin, kind) {
            (Origin::Routine(..), _) => Leniency::None,
            (_, Kind::Scalar | Kind::Rows) => level,
            _ => level.min(Leniency::Anywhere),
        };
        let mut converted: Option<&PgType> = None;
        for (position, pattern) in self.given().filter(|(position, pattern)| !pattern.takes(types[*position])) {
            if self.casts.iter().any(|(from, to)| from.same_as(types[position]) && pattern.is_exact(to)) {
                continue;
            }
            let (Pattern::Type(wanted), true) = (pattern, level != Leniency::None) else { return false };
            let argument = types[position];
            let listed = |own| own <= level && casts::is_lenient(argument, wanted, own);
            let allowed = (listed(Leniency::Beside) && types.iter().any(|ty| ty.same_as(wanted)))
                || listed(Leniency::Anywhere)
                || listed(Leniency::Argument);
            // Operands of two unrelated types must not meet as texts.
            let unrelated = kind == Kind::Operator && converted.is_some_and(|other| !other.same_as(argument));
            if !allowed || unrelated {
                return false;
            }
            converted = Some(argument);
        }
        Bindings::of(&self.passed(types), level).is_some()
    }

    fn resolved(&self, types: &[&PgType], level: Leniency) -> Result<Chosen, Unresolved> {
        let passed = self.passed(types);
        let bindings = Bindings::of(&passed, level).ok_or(Unresolved::NoMatch)?;
        let result = |pattern| bindings.result(pattern).ok_or(Unresolved::Polymorphic);
        let mut arguments = Vec::with_capacity(passed.len());
        for ((source, _), (pattern, ty)) in self.slots.iter().zip(passed) {
            arguments.push((*source, bindings.argument(pattern, ty).ok_or(Unresolved::Polymorphic)?));
        }
        let function = match self.origin {
            Origin::Builtin(function) => function,
            Origin::Routine(position, _) => return Ok(Chosen::Routine(position, arguments)),
        };
        let mut columns = Vec::new();
        let result = match &self.signature.returns {
            Returns::Value(pattern) => result(pattern)?,
            Returns::Columns(declared) => {
                for (name, pattern) in declared {
                    columns.push(((*name).to_owned(), result(pattern)?));
                }
                match columns.as_slice() {
                    [(_, only)] => only.clone(),
                    _ => PgType::Composite(columns.clone()),
                }
            }
        };
        Ok(Chosen::Builtin(Resolved { function, arguments, result, columns }))
    }
}
