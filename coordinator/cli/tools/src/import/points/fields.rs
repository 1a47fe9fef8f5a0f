//! In InfluxDB, a field can have another type in each shard, but a column has one. The type of an existing column stays, because the
//! agents write that. Integers join floats, and any other value goes to a column with its type as a suffix.
//! A name can also be both a tag and a field, and then one of them gets a suffix.

use super::report::say;
use super::sender::Route;
use crate::import::table::Table;
use anyhow::{bail, ensure};
use lineprotocol::{KEY, Line, Value};
use std::collections::{BTreeMap, BTreeSet};

/// Of a field's types, the first in this order gets a new column of the field's name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Float,
    Integer,
    Unsigned,
    Text,
    Boolean,
}

/// What a source has of a measurement.
#[derive(Default)]
pub struct Keys {
    pub fields: BTreeMap<String, BTreeSet<Kind>>,
    pub tags: BTreeSet<String>,
}

/// Where the values of a measurement go.
pub struct Placement {
    pub route: Route,
    /// The type of the column of each field that has values of another.
    conflicts: BTreeMap<String, Kind>,
    /// The fields whose name a tag or the key has taken. The server would reject them in the lines that lack the tag.
    shadowed: BTreeSet<String>,
    /// The tags whose name is that of a column for numbers or booleans, which the agents fill with a field.
    displaced: BTreeSet<String>,
}

impl Kind {
    pub fn of(value: &Value<'_>) -> Kind {
        match value {
            Value::Float(_) => Kind::Float,
            Value::Integer(_) => Kind::Integer,
            Value::Unsigned(_) => Kind::Unsigned,
            Value::Text(_) => Kind::Text,
            Value::Boolean(_) => Kind::Boolean,
        }
    }

    /// Takes the names of types in InfluxQL and in SQL.
    pub fn named(name: &str) -> Kind {
        match name {
            "unsigned" | "numeric(20,0)" => Kind::Unsigned,
            "integer" | "bigint" | "smallint" => Kind::Integer,
            "boolean" => Kind::Boolean,
            "float" | "double precision" | "real" => Kind::Float,
            _ if name.starts_with("numeric") => Kind::Float,
            _ => Kind::Text,
        }
    }

    fn name(self) -> &'static str {
        ["float", "integer", "unsigned", "text", "boolean"][self as usize]
    }
}

impl Placement {
    /// `columns` are the table's. Says what it has decided.
    ///
    /// # Errors
    /// If a name that it needs is taken.
    pub fn new(table: &Table, keys: &Keys, columns: &[[String; 2]]) -> anyhow::Result<Placement> {
        let kind_of = |name: &str| columns.iter().find(|[own, _]| own == name).map(|[_, ty]| Kind::named(ty));
        let is_displaced =
            |name: &&String| !KEY.contains(&name.as_str()) && kind_of(name).is_some_and(|kind| kind != Kind::Text);
        let displaced: BTreeSet<String> = keys.tags.iter().filter(is_displaced).cloned().collect();
        let is_shadowed =
            |name: &&String| KEY.contains(&name.as_str()) || (keys.tags.contains(*name) && !displaced.contains(*name));
        let shadowed: BTreeSet<String> = keys.fields.keys().filter(is_shadowed).cloned().collect();
        let (mut conflicts, shown) = (BTreeMap::new(), table.sql());
        let free = |name: String| {
            ensure!(
                !keys.fields.contains_key(&name) && !keys.tags.contains(&name),
                "{shown}: the import needs the column {name}, which another field or tag has"
            );
            Ok(name)
        };
        for name in &displaced {
            say(&format!(
                "{shown}: {name} is a field, so the tag of that name goes to {}",
                free(format!("{name}_tag"))?
            ));
        }
        for (name, kinds) in &keys.fields {
            let column = if shadowed.contains(name) { free(format!("{name}_field"))? } else { name.clone() };
            if column != *name {
                say(&format!("{shown}: the name {name} is taken, so the field of that name goes to {column}"));
            }
            let Some(wanted) = kind_of(&column).or(kinds.first().copied()) else { continue };
            for &kind in kinds.iter().filter(|kind| **kind != wanted) {
                let fate = match (kind, wanted) {
                    (Kind::Integer | Kind::Unsigned, Kind::Float) => "become floats".to_owned(),
                    (Kind::Float, Kind::Integer) => {
                        format!("go to {}, unless they are whole", free(format!("{name}_float"))?)
                    }
                    _ => format!("go to {}", free(format!("{name}_{}", kind.name()))?),
                };
                say(&format!("{shown}: {column} is of type {}, so its {} values {fate}", wanted.name(), kind.name()));
                conflicts.insert(name.clone(), wanted);
            }
        }
        Ok(Placement { route: Route::Lines(table.schema.clone()), conflicts, shadowed, displaced })
    }

    /// Converts and renames the line's fields and tags.
    ///
    /// # Errors
    /// For an integer that a float would round.
    pub fn fit(&self, line: &mut Line<'_>) -> anyhow::Result<()> {
        if !self.displaced.is_empty() {
            for (name, _) in line.tags.iter_mut().filter(|(name, _)| self.displaced.contains(&**name)) {
                *name = format!("{name}_tag").into();
            }
            line.tags.sort();
        }
        for (name, value) in &mut line.fields {
            // The server stores an agent's string in the tag's column if the line lacks the tag.
            if self.shadowed.contains(&**name)
                && matches!(value, Value::Text(_))
                && !KEY.contains(&&**name)
                && line.tags.iter().all(|(tag, _)| tag != name)
            {
                continue;
            }
            let wanted = self.conflicts.get(&**name).copied().unwrap_or(Kind::of(value));
            let integer = match *value {
                Value::Integer(number) => Some(i128::from(number)),
                Value::Unsigned(number) => Some(i128::from(number)),
                Value::Float(number) => (wanted == Kind::Integer && number.fract() == 0.0).then_some(number as i128),
                _ => None,
            };
            match (integer, wanted) {
                (Some(number), Kind::Float) if number as f64 as i128 == number => *value = Value::Float(number as f64),
                (Some(number), Kind::Float) => bail!(
                    "field {name:?} of {:?} has the integer {number} at {}, which a float would round. Import that time into another database, with --since and --until",
                    line.measurement,
                    super::windows::shown(line.time_ns)
                ),
                (Some(number), Kind::Integer)
                    if Kind::of(value) == Kind::Float
                        && let Ok(number) = i64::try_from(number) =>
                {
                    *value = Value::Integer(number)
                }
                _ => {}
            }
            if Kind::of(value) != wanted {
                *name = format!("{name}_{}", Kind::of(value).name()).into();
            } else if self.shadowed.contains(&**name) {
                *name = format!("{name}_field").into();
            }
        }
        Ok(())
    }
}
