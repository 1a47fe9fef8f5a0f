//! What rules may assume of an operator. Each type of operator is classified once, with [`classify!`](crate::classify): ours beside
//! their definitions, and DataFusion's in `upstream`. A rule asks for a [`Property`], or downcasts if it needs one type's fields.
//!
//! A property permits something, so it is always safe to leave one out. An operator without any runs on the coordinator, in a plan that
//! is made for each run, and no rule looks through it. An operator that stands in for another (`downcast_delegate`) has that one's class.

mod upstream;

use datafusion::physical_plan::ExecutionPlan;
use std::any::{Any, TypeId};
use std::collections::BTreeMap;
use std::sync::LazyLock;

#[doc(hidden)]
pub use inventory::submit;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Property {
    /// It returns each row of its only input once and unchanged, unless it has a limit (`fetch`).
    KeepsRows,
    /// The columns of its only input stay in their places. It may append others.
    KeepsColumns,
    /// The rows of an input stream stay in one stream, and in their order.
    KeepsOrder,
    /// It only passes rows from stream to stream, and needs them in no order.
    Forwards,
    /// It unites all streams of its input.
    Gathers,
    /// Its result is right however the rows are divided among streams, so each data node can run it over its own rows.
    Divisible,
    /// It passes each batch on without waiting for the end of its input.
    Streams,

    /// Its encoding keeps its meaning, so it can be part of a fragment. That implies `Copyable` and `Repeatable`.
    Travels,
    /// Its rows come from fragments on data nodes.
    Remote,
    /// No step of it takes long unannounced, so a small query may begin it in place (`exec::light`).
    Light,
    /// It may produce any number of rows, so its query passes admission control.
    ReadsMuch,

    /// `reset_state` gives a copy that shares nothing with other runs, so a cached plan may keep it. That implies `Reusable`.
    Copyable,
    /// `reset_state` makes it forget a run that has ended, so a subquery may use it again for the next outer row.
    Reusable,
    /// It gives the same rows for the same input, so a recursive query may keep them from step to step.
    Repeatable,
    /// Its expressions get the values of parameters and subqueries anew for each run.
    TakesParameters,

    /// EXPLAIN shows it only with VERBOSE.
    Minor,
    /// It is added just before a plan runs. EXPLAIN and the metrics of a fragment leave it out.
    Hidden,
    /// PostgreSQL has nothing like it, so EXPLAIN shows it as `Custom Scan (title)`.
    CustomScan,
}

#[derive(Debug, Clone, Copy, Default)]
pub struct Class {
    /// What EXPLAIN calls it, if that is not its name without `Exec`.
    pub title: Option<&'static str>,
    properties: u32,
}

impl Class {
    pub fn new(title: Option<&'static str>, properties: &[Property]) -> Class {
        let copyable = bit(Property::Copyable) | bit(Property::Reusable);
        let bits = properties.iter().map(|property| match property {
            Property::Travels => bit(Property::Travels) | copyable | bit(Property::Repeatable),
            Property::Copyable => copyable,
            other => bit(*other),
        });
        Class { title, properties: bits.fold(0, |all, bits| all | bits) }
    }

    pub fn has(self, property: Property) -> bool {
        self.properties & bit(property) != 0
    }
}

fn bit(property: Property) -> u32 {
    1 << property as u32
}

/// Gives types of operators their titles and properties: `classify!(UnnestExec as "ProjectSet": [Travels, Divisible]);`.
/// With `if function` at the end, only the operators for which that function returns true travel and are repeatable.
#[macro_export]
macro_rules! classify {
    ($($operator:ty $(as $title:literal)?: [$($property:ident),*] $(if $condition:expr)?);+ $(;)?) => {
        $($crate::plans::class::submit!($crate::plans::class::Entry {
            type_id: std::any::TypeId::of::<$operator>(),
            type_name: stringify!($operator),
            class: || $crate::plans::class::Class::new(
                None$(.or(Some($title)))?,
                &[$($crate::plans::class::Property::$property),*],
            ),
            travels: |_plan| true $(&& _plan.downcast_ref::<$operator>().is_some_and($condition))?,
        });)+
    };
}

/// One line of [`classify!`](crate::classify).
pub struct Entry {
    pub type_id: TypeId,
    pub type_name: &'static str,
    pub class: fn() -> Class,
    pub travels: fn(&dyn ExecutionPlan) -> bool,
}

inventory::collect!(Entry);

pub static CLASSES: LazyLock<BTreeMap<TypeId, (Class, &Entry)>> = LazyLock::new(|| {
    let mut classes = BTreeMap::new();
    for entry in inventory::iter::<Entry> {
        let earlier = classes.insert(entry.type_id, ((entry.class)(), entry));
        assert!(earlier.is_none(), "{} is classified twice", entry.type_name);
    }
    classes
});

pub trait Classified {
    fn class(&self) -> Class;

    fn has(&self, property: Property) -> bool {
        self.class().has(property)
    }
}

impl Classified for dyn ExecutionPlan {
    /// # Panics
    /// In debug builds, for a type without a class. So the tests fail if a new DataFusion plans an operator that no rule knows.
    fn class(&self) -> Class {
        if let Some(original) = self.downcast_delegate() {
            return original.class();
        }
        let found = CLASSES.get(&(self as &dyn Any).type_id());
        debug_assert!(found.is_some(), "{} has no class", self.name());
        match found {
            Some((class, entry)) if (entry.travels)(self) => *class,
            Some((class, _)) => {
                Class { properties: class.properties & !bit(Property::Travels) & !bit(Property::Repeatable), ..*class }
            }
            None => Class::default(),
        }
    }
}
