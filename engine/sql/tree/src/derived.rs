//! Users' aggregates, operators and casts. Each is a routine that is derived from other functions, and has no body of its own.

use crate::{Coercion, Program};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use types::PgType;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Derived {
    Aggregate(Box<AggregateDef>),
    /// The commutator and the negator are symbols. Only the system catalogs read them.
    Operator {
        function: Support,
        commutator: Option<String>,
        negator: Option<String>,
        #[serde(default)]
        hints: OperatorHints,
    },
    /// Without a function, the value's text is read as the target type. `is_binary` stands for WITHOUT FUNCTION.
    Cast {
        function: Option<Support>,
        is_binary: bool,
        context: Coercion,
    },
}

/// What an operator tells PostgreSQL's planner. Only the system catalogs read it.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct OperatorHints {
    /// Each of these two is one of the [`estimators`].
    pub restrict: Option<Support>,
    pub join: Option<Support>,
    pub hashes: bool,
    pub merges: bool,
}

/// The names of PostgreSQL's estimators of selectivity, for joins or else for restrictions.
pub fn estimators(of_joins: bool) -> impl Iterator<Item = String> {
    const STEMS: &str = "area arraycont cont eq iclike icnlike icregexeq icregexne like matching neq network nlike position \
        prefix regexeq regexne scalarge scalargt scalarle scalarlt tsmatch";
    let (suffix, further) = if of_joins { ("joinsel", &[][..]) } else { ("sel", &["range", "multirange"][..]) };
    STEMS.split(' ').chain(further.iter().copied()).map(move |stem| format!("{stem}{suffix}"))
}

/// A function that does the work.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Support {
    /// The name of a built-in function, or of one of [`crate::signatures::formulas`].
    Builtin(String),
    Routine(u32),
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct AggregateDef {
    pub plain: Transition,
    pub combine: Option<Support>,
    /// What PostgreSQL uses for moving frames, with the inverse of its step. Only the system catalogs read it.
    pub moving: Option<(Transition, Support)>,
    /// Only an ordered-set aggregate has one. Its first arguments go to `finish` and not to `step`.
    #[serde(default)]
    pub direct_count: Option<usize>,
    #[serde(default)]
    pub hints: AggregateHints,
}

/// Only the system catalogs read these.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct AggregateHints {
    pub is_hypothetical: bool,
    /// As in `proparallel`, if it was given.
    pub parallel: Option<char>,
    /// A user's operator, or the symbol of a built-in one.
    pub sort_operator: Option<Support>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Transition {
    pub state: PgType,
    /// The text of the first state.
    pub initial: Option<String>,
    pub step: Support,
    pub finish: Option<Support>,
    /// `finish` also takes a NULL for each argument that `step` takes.
    pub finish_takes_arguments: bool,
    /// As in `aggfinalmodify`, if it was given. Only the system catalogs read it, and `state_bytes`.
    #[serde(default)]
    pub finish_modifies: Option<char>,
    #[serde(default)]
    pub state_bytes: i32,
}

/// An aggregate, compiled for the types of one call. Unlike other programs, these may call the session.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Fold {
    pub name: String,
    pub state: PgType,
    /// Gives the first state.
    pub start: Arc<Program>,
    /// Takes the state and the arguments. If it is strict, rows with a NULL argument do not count.
    pub step: Arc<Program>,
    /// Without any, each row has one field that means nothing.
    pub has_arguments: bool,
    /// The first argument of the first row becomes the state, without a step.
    pub adopts_first: bool,
    /// The state is the array of all arguments so far.
    pub appends: bool,
    pub combine: Option<Arc<Program>>,
    /// Takes the state, and the direct arguments of an ordered-set aggregate.
    pub finish: Arc<Program>,
    /// `step` or `combine` needs more of its statement than the zone and the styles.
    pub steps_need_session: bool,
    pub finish_needs_session: bool,
}

/// A [`Fold`] as an aggregate function of a plan. Such a function is not told the settings of its statement, so it carries them.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Accumulation {
    pub fold: Arc<Fold>,
    pub stage: Stage,
    pub time_zone: String,
    pub styles: u64,
    pub shortcuts: proto::Shortcuts,
}

/// A wrapped state is a row with the state as its one field. It is NULL if no row has counted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stage {
    /// From rows of arguments to a wrapped state.
    Whole,
    /// From rows of arguments to the state itself, which a continuous aggregate stores.
    Store,
    /// From wrapped states to a wrapped state.
    Merge,
}

impl Derived {
    /// The users' functions and operators that it needs.
    pub fn routines(&self) -> Vec<u32> {
        self.clone().routines_mut().map(|oid| *oid).collect()
    }

    pub fn routines_mut(&mut self) -> impl Iterator<Item = &mut u32> {
        let mut all = Vec::new();
        match self {
            Derived::Aggregate(own) => {
                let AggregateDef { plain, combine, moving, hints, .. } = &mut **own;
                all.extend([&mut plain.step].into_iter().chain(&mut plain.finish).chain(combine));
                all.extend(&mut hints.sort_operator);
                if let Some((moving, inverse)) = moving {
                    all.extend([&mut moving.step, inverse].into_iter().chain(&mut moving.finish));
                }
            }
            Derived::Operator { function, .. } => all.push(function),
            Derived::Cast { function, .. } => all.extend(function),
        }
        all.into_iter().filter_map(|own| if let Support::Routine(oid) = own { Some(oid) } else { None })
    }

    /// The types of an aggregate's states.
    pub fn states(&self) -> Vec<PgType> {
        self.clone().states_mut().into_iter().map(|ty| ty.clone()).collect()
    }

    pub fn states_mut(&mut self) -> Vec<&mut PgType> {
        let Derived::Aggregate(own) = self else { return Vec::new() };
        let AggregateDef { plain, moving, .. } = &mut **own;
        moving.iter_mut().map(|(moving, _)| &mut moving.state).chain([&mut plain.state]).collect()
    }
}

impl Fold {
    /// The type of a wrapped state.
    pub fn wrapped(&self) -> PgType {
        PgType::Composite(vec![("state".to_owned(), self.state.clone())])
    }
}
