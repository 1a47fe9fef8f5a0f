//! The settings of PostgreSQL 15 to 18: `postgres.tsv`, whose columns are those of `pg_settings` in
//! `SELECT name, context, vartype, boot_val, min_val, max_val, unit, enumvals, category, short_desc`.

use std::sync::LazyLock;

#[derive(Debug)]
pub struct Recorded {
    pub name: &'static str,
    /// Who may change it, and when: `user`, `superuser`, `internal`, `postmaster`, `sighup`, ….
    pub context: &'static str,
    pub vartype: &'static str,
    pub default: &'static str,
    /// Empty where there is none, as `max` and `unit`.
    pub min: &'static str,
    pub max: &'static str,
    pub unit: &'static str,
    pub choices: Vec<&'static str>,
    pub category: &'static str,
    pub description: &'static str,
}

static SETTINGS: LazyLock<Vec<Recorded>> = LazyLock::new(|| {
    let lines = include_str!("postgres.tsv").lines().map(|line| line.split('\t').collect::<Vec<_>>());
    let setting = |fields: Vec<&'static str>| {
        let [name, context, vartype, default, min, max, unit, choices, category, description] = fields[..] else {
            panic!("a line of embedded data has ten fields: {fields:?}");
        };
        let choices = choices.split(',').filter(|choice| !choice.is_empty()).collect();
        Recorded { name, context, vartype, default, min, max, unit, choices, category, description }
    };
    lines.map(setting).collect()
});

pub fn recorded() -> &'static [Recorded] {
    &SETTINGS
}

/// What PostgreSQL says of a setting, by its name as it is defined.
pub fn find(name: &str) -> Option<&'static Recorded> {
    SETTINGS.iter().find(|setting| setting.name == name)
}
