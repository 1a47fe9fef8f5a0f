//! The types of `types.txt`.

use std::sync::LazyLock;

pub type Type = &'static Definition;

#[derive(Debug)]
pub struct Definition {
    pub name: &'static str,
    pub sql: &'static str,
    classes: Vec<&'static str>,
    pub values: Vec<&'static str>,
}

pub static TYPES: LazyLock<Vec<Definition>> = LazyLock::new(|| {
    let lines = include_str!("types.txt").lines().filter(|line| !line.starts_with('#'));
    let read = |line: &'static str| {
        let cells = line.split(" | ").collect::<Vec<_>>();
        Definition {
            name: cells[0],
            sql: cells[1],
            classes: cells[2].split(' ').collect(),
            values: cells[3..].to_vec(),
        }
    };
    lines.map(read).collect()
});

pub fn named(name: &str) -> Type {
    TYPES.iter().find(|ty| ty.name == name).unwrap_or_else(|| panic!("no type is called {name}"))
}

impl Definition {
    /// Whether this is its name or one of its classes.
    pub fn is(&self, class: &str) -> bool {
        match class {
            "stored" => self.name != "shown",
            "compared" => self.is("any") || self.is("loose"),
            _ => self.name == class || self.classes.contains(&class),
        }
    }
}

impl PartialEq for Definition {
    fn eq(&self, other: &Definition) -> bool {
        std::ptr::eq(self, other)
    }
}
