//! The type of a parameter or result as the table declares it: which arguments it takes, and what it stands for in one call.

use super::casts::{self, Leniency, array_of};
use types::{AggregateState, Category, PgType};

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Pattern {
    Type(PgType),
    Any,
    Element(Family, Shape),
    Array(Family),
    /// `anyarray[]`, for results.
    DeeperArray(Family),
    /// `anyrange`, whose subtype is `anyelement`.
    Range,
    /// `anymultirange`, whose ranges are `anyrange`.
    Multirange,
    /// The state of one of these aggregates, or of any if none is named.
    State(Vec<&'static str>),
}

/// The polymorphic types of one family stand for one element type in a call.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Family {
    /// `anyelement` and its kin: the arguments have the same type.
    Same,
    /// `anycompatible` and its kin: the arguments have a common type.
    Compatible,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Shape {
    Any,
    NonArray,
    Enum,
}

/// How well an argument fits a parameter that takes it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fit {
    Converted,
    /// It is converted to the preferred type of its category.
    Preferred,
    Exact,
}

/// What the polymorphic types stand for in one call.
#[derive(Default)]
pub(super) struct Bindings {
    same: Option<Bound>,
    compatible: Option<Bound>,
    first_state: Option<PgType>,
    range: Option<PgType>,
}

struct Bound {
    element: PgType,
    /// The dimensions of the deepest array argument, and at least one.
    dimensions: usize,
}

impl Pattern {
    pub fn parse(name: &'static str) -> Option<Pattern> {
        if let Some(aggregates) = name.strip_prefix("state(") {
            return Some(Pattern::State(aggregates.strip_suffix(')')?.split('/').collect()));
        }
        Some(match name {
            "any" => Pattern::Any,
            "anyelement" => Pattern::Element(Family::Same, Shape::Any),
            "anynonarray" => Pattern::Element(Family::Same, Shape::NonArray),
            "anyenum" => Pattern::Element(Family::Same, Shape::Enum),
            "anyarray" => Pattern::Array(Family::Same),
            "anyarray[]" => Pattern::DeeperArray(Family::Same),
            "anyrange" => Pattern::Range,
            "anymultirange" => Pattern::Multirange,
            "anycompatible" => Pattern::Element(Family::Compatible, Shape::Any),
            "anycompatiblenonarray" => Pattern::Element(Family::Compatible, Shape::NonArray),
            "anycompatiblearray" => Pattern::Array(Family::Compatible),
            "anycompatiblearray[]" => Pattern::DeeperArray(Family::Compatible),
            "state" => Pattern::State(Vec::new()),
            name => Pattern::Type(casts::named(name)?),
        })
    }

    /// For a variadic parameter, which is declared by either: the pattern of each argument, and that of an array of them.
    pub fn variadic(&self) -> Option<(Pattern, Pattern)> {
        Some(match self {
            Pattern::Type(ty) => {
                let element = ty.innermost().0;
                (Pattern::Type(element.clone()), Pattern::Type(array_of(element.clone(), 1)))
            }
            Pattern::Any => (Pattern::Any, Pattern::Any),
            Pattern::Element(family, _) => (self.clone(), Pattern::Array(*family)),
            Pattern::Array(family) => (Pattern::Element(*family, Shape::NonArray), self.clone()),
            Pattern::DeeperArray(_) | Pattern::Range | Pattern::Multirange | Pattern::State(_) => return None,
        })
    }

    pub fn category(&self) -> Category {
        match self {
            Pattern::Type(ty) => ty.category(),
            Pattern::State(_) => Category::User,
            _ => Category::Pseudo,
        }
    }

    pub fn is_preferred(&self) -> bool {
        matches!(self, Pattern::Type(ty) if ty.is_preferred())
    }

    /// Whether the argument has the very type that the parameter names.
    pub fn is_exact(&self, argument: &PgType) -> bool {
        match (self, argument) {
            (Pattern::Type(PgType::Record), PgType::Composite(_) | PgType::Row(_)) => true,
            (Pattern::Type(ty @ PgType::Array(_)), PgType::Array(_)) => {
                ty.innermost().0.same_as(argument.innermost().0)
            }
            (Pattern::Type(ty), _) => ty.same_as(argument),
            (Pattern::State(aggregates), PgType::State(state)) => aggregates.contains(&state.aggregate.as_str()),
            _ => false,
        }
    }

    /// Whether the parameter takes the argument by PostgreSQL's rules. [`Bindings::of`] checks the polymorphic ones together.
    pub fn takes(&self, argument: &PgType) -> bool {
        match (self, argument) {
            (_, PgType::Unknown) | (Pattern::Any, _) => true,
            (Pattern::Type(ty), _) => casts::is_implicit(argument, ty),
            (Pattern::Element(_, Shape::NonArray), PgType::Array(_)) => false,
            (Pattern::Element(..), _) | (Pattern::Array(_), PgType::Array(_)) => true,
            (Pattern::Array(_), _) => argument.vector_element().is_some(),
            (Pattern::State(aggregates), PgType::State(_)) => aggregates.is_empty() || self.is_exact(argument),
            (Pattern::State(_), PgType::Bytea) => true,
            (Pattern::Range, _) => argument.as_range().is_some(),
            (Pattern::Multirange, _) => argument.as_multirange().is_some(),
            _ => false,
        }
    }

    pub fn fit(&self, argument: &PgType) -> Fit {
        match self {
            _ if *argument == PgType::Unknown => Fit::Converted,
            _ if self.is_exact(argument) => Fit::Exact,
            Pattern::State(aggregates) if aggregates.is_empty() => Fit::Preferred,
            _ if self.is_preferred() && self.category() == argument.category() => Fit::Preferred,
            _ => Fit::Converted,
        }
    }
}

impl Bindings {
    /// Returns `None` if the arguments of a family do not agree. A lenient match treats both families as `anycompatible`. A family
    /// whose arguments are all unknown stands for `text`.
    pub fn of(passed: &[(&Pattern, &PgType)], level: Leniency) -> Option<Bindings> {
        // An untyped literal does not tell its range type, and no range type converts to another.
        let ranges = || {
            passed.iter().filter_map(|passed| match passed {
                (Pattern::Multirange, ty) if ty.as_multirange().is_some() => ty.counterpart(),
                (Pattern::Range | Pattern::Multirange, ty) => Some((*ty).clone()),
                _ => None,
            })
        };
        let range = ranges().find(|ty| ty.as_range().is_some());
        let range = range.as_ref();
        if !ranges().all(|ty| range.is_some_and(|range| ty == PgType::Unknown || ty.same_as(range))) {
            return None;
        }
        let level = if range.is_some() { Leniency::None } else { level };
        let state = passed.iter().find(|(pattern, _)| matches!(pattern, Pattern::State(_)));
        let mut bindings =
            Bindings { first_state: state.map(|(_, ty)| as_state(ty)), range: range.cloned(), ..Bindings::default() };
        for (family, bound) in [(Family::Same, &mut bindings.same), (Family::Compatible, &mut bindings.compatible)] {
            let (mut elements, mut dimensions, mut is_enum) = (Vec::new(), 1, false);
            for &(pattern, argument) in passed {
                match (pattern, argument) {
                    (Pattern::Element(own, shape), _) if *own == family => {
                        elements.push(argument);
                        is_enum |= *shape == Shape::Enum;
                    }
                    (Pattern::Array(own), _) if *own == family => {
                        elements.push(argument.vector_element().unwrap_or(argument.innermost().0));
                        dimensions = dimensions.max(argument.innermost().1);
                    }
                    (Pattern::Range | Pattern::Multirange, _) if family == Family::Same => {
                        elements.push(range?.as_range()?.subtype())
                    }
                    (Pattern::State(_), _) if family == Family::Same => elements.push(match argument {
                        PgType::State(state) => state.value.as_ref().unwrap_or(&PgType::Unknown),
                        _ => &PgType::Unknown,
                    }),
                    _ => {}
                }
            }
            if elements.is_empty() {
                continue;
            }
            let element = match casts::common(&elements, level).ok()? {
                // A `character(n)` is stored without its blanks, so only the type can tell how many to show.
                padded if matches!(padded.innermost().0, PgType::Bpchar(_)) => padded,
                other => other.without_modifiers(),
            };
            let differ = || elements.iter().any(|ty| **ty != PgType::Unknown && !ty.same_as(&element));
            if (family == Family::Same && level == Leniency::None && differ())
                || (is_enum && !matches!(element, PgType::Enum(_)))
            {
                return None;
            }
            *bound = Some(Bound { element, dimensions });
        }
        Some(bindings)
    }

    fn bound(&self, family: Family) -> Option<&Bound> {
        match family {
            Family::Same => self.same.as_ref(),
            Family::Compatible => self.compatible.as_ref(),
        }
    }

    /// The type that an argument is converted to. One that has the parameter's type already keeps its modifiers.
    pub fn argument(&self, pattern: &Pattern, argument: &PgType) -> Option<PgType> {
        let wanted = match (pattern, argument) {
            (Pattern::Any, PgType::Unknown) => PgType::Text,
            (Pattern::Any, _) | (Pattern::Type(PgType::Record), PgType::Composite(_) | PgType::Row(_)) => {
                return Some(argument.clone());
            }
            (Pattern::State(_), _) => as_state(argument),
            (Pattern::Type(PgType::Array(_)) | Pattern::Array(_), PgType::Array(_)) => {
                array_of(self.result(pattern)?.innermost().0.clone(), argument.innermost().1)
            }
            _ => self.result(pattern)?,
        };
        Some(if argument.same_as(&wanted) { argument.clone() } else { wanted })
    }

    /// Returns `None` if no argument determines the type.
    pub fn result(&self, pattern: &Pattern) -> Option<PgType> {
        let array = |bound: &Bound, more| array_of(bound.element.clone(), bound.dimensions + more);
        match pattern {
            Pattern::Type(ty) => Some(ty.clone()),
            Pattern::Any => None,
            Pattern::Element(family, _) => self.bound(*family).map(|bound| bound.element.clone()),
            Pattern::Array(family) => self.bound(*family).map(|bound| array(bound, 0)),
            Pattern::DeeperArray(family) => self.bound(*family).map(|bound| array(bound, 1)),
            Pattern::Range => self.range.clone(),
            Pattern::Multirange => self.range.as_ref()?.counterpart(),
            Pattern::State(aggregates) => match aggregates.first() {
                None => self.first_state.clone(),
                Some(aggregate) => {
                    let value = self.same.as_ref().map(|bound| kept_as(&bound.element));
                    Some(PgType::State(Box::new(AggregateState { aggregate: (*aggregate).to_owned(), value })))
                }
            },
        }
    }
}

/// The type in which a state keeps values of this type.
fn kept_as(ty: &PgType) -> PgType {
    match ty {
        PgType::Int2 | PgType::Int4 | PgType::Int8 => PgType::Int8,
        PgType::Numeric(_) | PgType::Float4 | PgType::Float8 => PgType::Float8,
        PgType::Date | PgType::Timestamp | PgType::Timestamptz => PgType::Timestamptz,
        _ => PgType::Text,
    }
}

fn as_state(argument: &PgType) -> PgType {
    if let PgType::State(_) = argument { argument.clone() } else { PgType::Bytea }
}
