//! The types that a source has besides integers and texts, with their constants.

use dice::Dice;

/// Equal values of such a type are printed alike, so it does not matter which of them a group or a sort chooses.
#[derive(Clone, Copy, PartialEq)]
pub struct Type {
    /// The name of its column in every table, and of its productions.
    pub name: &'static str,
    pub sql: &'static str,
    samples: &'static [&'static str],
}

pub const INTS: Type = Type { name: "ints", sql: "int[]", samples: &["{}", "{1}", "{1,2}", "{2,NULL}", "{7,2,1}"] };

pub const TYPES: [Type; 5] = [
    Type { name: "price", sql: "numeric(8,2)", samples: &["0", "1", "1.25", "-0.5", "0.99", "310.07"] },
    Type { name: "flag", sql: "boolean", samples: &["true", "true", "false", "false"] },
    Type {
        name: "moment",
        sql: "timestamptz",
        samples: &["2025-01-02 03:04+00", "2025-01-02 03:04:05.678+00", "2025-03-30 02:30+02", "1999-12-31 00:00+00"],
    },
    Type {
        name: "doc",
        sql: "jsonb",
        samples: &[
            r#"{"a": 1, "b": "ab"}"#,
            r#"{"a": {"b": 2}, "b": null}"#,
            r#"{"a": [1, 2.5, null], "b": true}"#,
            r#"{"a": null, "b": []}"#,
            r#"[{"a": 2}, {"a": {}}, [1], "b"]"#,
            "2",
            "null",
        ],
    },
    INTS,
];

impl Type {
    pub fn constant(self, dice: &Dice) -> String {
        let Type { sql, samples, .. } = self;
        if dice.one_in(7) { format!("NULL::{sql}") } else { format!("'{}'::{sql}", dice.pick(samples)) }
    }

    /// An expression that chooses among constants by an integer.
    pub fn chosen_by(self, dice: &Dice, int: &str) -> String {
        let [first, second, third] = [(); 3].map(|()| self.constant(dice));
        format!("CASE {int} % 3 WHEN 0 THEN {first} WHEN 1 THEN {second} ELSE {third} END")
    }
}
