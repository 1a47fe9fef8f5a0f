//! The flags that select one table or one database of a backup.

use anyhow::{bail, ensure};
use catalog::{SelectedTable, Selection};

#[derive(clap::Args)]
pub struct Selecting {
    /// Restores only this table, into the database of -d in a running cluster: `name` or `schema.name`, quoted as in SQL
    #[arg(long, short = 't', value_name = "NAME")]
    table: Option<String>,

    /// The database of the backup that has the table [default: that of -d]
    #[arg(long, requires = "table", value_name = "NAME")]
    from_database: Option<String>,

    /// Restores only this database, into a running cluster
    #[arg(long, conflicts_with = "table", value_name = "NAME")]
    only_database: Option<String>,

    /// The name that the table or the database gets [default: the one that it had]
    #[arg(long = "as", value_name = "NAME")]
    new_name: Option<String>,
}

impl Selecting {
    /// `None` selects the whole cluster. `connected` is the database of the session.
    pub fn selection(&self, connected: &str) -> anyhow::Result<Option<Selection>> {
        if let Some(database) = &self.only_database {
            let new_database = self.new_name.as_ref().unwrap_or(database).clone();
            return Ok(Some(Selection { database: database.clone(), new_database, table: None }));
        }
        let Some(table) = &self.table else {
            ensure!(self.new_name.is_none(), "--as needs --table or --only-database");
            return Ok(None);
        };
        let (schema, name) = qualified(table, "public")?;
        let (new_schema, new_name) = qualified(self.new_name.as_ref().unwrap_or(table), &schema)?;
        Ok(Some(Selection {
            database: self.from_database.as_deref().unwrap_or(connected).to_owned(),
            new_database: connected.to_owned(),
            table: Some(SelectedTable { schema, name, new_schema, new_name }),
        }))
    }
}

/// The schema and the name.
fn qualified(text: &str, usual_schema: &str) -> anyhow::Result<(String, String)> {
    let (mut schemas, mut name, mut is_quoted) = (Vec::new(), String::new(), false);
    let mut characters = text.chars().peekable();
    while let Some(character) = characters.next() {
        match character {
            '"' if is_quoted && characters.peek() == Some(&'"') => name.extend(characters.next()),
            '"' => is_quoted = !is_quoted,
            _ if is_quoted => name.push(character),
            '.' => schemas.push(std::mem::take(&mut name)),
            _ => name.push(character.to_ascii_lowercase()),
        }
    }
    if is_quoted || name.is_empty() || schemas.len() > 1 {
        bail!("`{text}` is neither `name` nor `schema.name`");
    }
    Ok((schemas.pop().unwrap_or_else(|| usual_schema.to_owned()), name))
}
