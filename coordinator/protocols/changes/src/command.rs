//! The commands of a replication connection. They are not SQL, and their keywords are in upper case, but they have SQL's tokens.

use proto::{Error, Lsn, Result, SqlState};
use std::collections::BTreeMap;
use std::iter::Peekable;
use syntax::lexer::{Kind, Lexer, Token};

const OPTIONS_MAX: usize = 64;

pub enum Command {
    IdentifySystem,
    CreateSlot {
        name: String,
        plugin: String,
        is_temporary: bool,
        snapshot: SlotSnapshot,
    },
    /// It changes nothing, because its options have only one effective value.
    AlterSlot {
        name: String,
    },
    DropSlot {
        name: String,
        waits: bool,
    },
    Start {
        slot: String,
        position: Lsn,
        options: Options,
    },
}

/// What becomes of the snapshot at which a new slot begins.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum SlotSnapshot {
    Export,
    Use,
    Nothing,
}

impl Command {
    /// `None` if the text is SQL.
    ///
    /// # Errors
    /// `42601`, `22023` for an option, and `0A000` for physical replication and prepared transactions.
    pub fn parse(text: &str) -> Result<Option<Command>> {
        let mut tokens = Tokens(Lexer::new(text).peekable());
        let command = match tokens.0.next().map_or("", |token| token.text) {
            "IDENTIFY_SYSTEM" => Command::IdentifySystem,
            "CREATE_REPLICATION_SLOT" => tokens.create_slot()?,
            "ALTER_REPLICATION_SLOT" => tokens.alter_slot()?,
            "DROP_REPLICATION_SLOT" => Command::DropSlot { name: tokens.name()?, waits: tokens.eat("WAIT") },
            "START_REPLICATION" if tokens.eat("SLOT") => tokens.start()?,
            "START_REPLICATION" | "BASE_BACKUP" | "TIMELINE_HISTORY" | "READ_REPLICATION_SLOT" | "UPLOAD_MANIFEST" => {
                return Err(service::physical_replication());
            }
            _ => return Ok(None),
        };
        tokens.eat(";");
        if tokens.0.peek().is_some() { Err(tokens.unexpected()) } else { Ok(Some(command)) }
    }
}

struct Tokens<'a>(Peekable<Lexer<'a>>);

impl Tokens<'_> {
    fn create_slot(&mut self) -> Result<Command> {
        let (name, is_temporary) = (self.name()?, self.eat("TEMPORARY"));
        if self.eat("PHYSICAL") {
            return Err(service::physical_replication());
        }
        self.expect("LOGICAL")?;
        let (plugin, mut options) = (self.name()?, self.options()?);
        // These are the options as they were written before PostgreSQL 15.
        let keywords = [
            ("EXPORT_SNAPSHOT", "snapshot", "export"),
            ("NOEXPORT_SNAPSHOT", "snapshot", "nothing"),
            ("USE_SNAPSHOT", "snapshot", "use"),
            ("TWO_PHASE", "two_phase", "true"),
        ];
        while let Some((_, option, value)) = keywords.into_iter().find(|(keyword, ..)| self.eat(keyword)) {
            options.add(option.to_owned(), value.to_owned())?;
        }
        let snapshot = match options.take("snapshot").as_deref() {
            None | Some("export") => SlotSnapshot::Export,
            Some("use") => SlotSnapshot::Use,
            Some("nothing") => SlotSnapshot::Nothing,
            Some(other) => return Err(invalid_option("snapshot", other)),
        };
        options.finish_of_slot()?;
        Ok(Command::CreateSlot { name, plugin, is_temporary, snapshot })
    }

    fn alter_slot(&mut self) -> Result<Command> {
        let name = self.name()?;
        self.options()?.finish_of_slot()?;
        Ok(Command::AlterSlot { name })
    }

    fn start(&mut self) -> Result<Command> {
        let slot = self.name()?;
        if !self.eat("LOGICAL") {
            return Err(service::physical_replication());
        }
        // To SQL, a position such as `1A/2B` is several tokens.
        let (mut position, mut end) = (String::new(), None);
        while let Some(token) =
            self.0.next_if(|it| it.kind != Kind::Punctuation && end.is_none_or(|end| end == it.start))
        {
            position.push_str(token.text);
            end = Some(token.end());
        }
        let position = position.parse::<Lsn>().map_err(|error| Error::new(SqlState::SYNTAX_ERROR, error.message))?;
        Ok(Command::Start { slot, position, options: self.options()? })
    }

    fn options(&mut self) -> Result<Options> {
        let mut options = Options(BTreeMap::new());
        if !self.eat("(") {
            return Ok(options);
        }
        loop {
            let name = self.name()?;
            let value = self.0.next_if(|token| token.is_name() || matches!(token.kind, Kind::String | Kind::Number));
            options.add(name, value.map_or(Ok("true".to_owned()), |token| token.value())?)?;
            if !self.eat(",") {
                return self.expect(")").map(|()| options);
            }
        }
    }

    fn name(&mut self) -> Result<String> {
        self.0.next_if(Token::is_name).ok_or_else(|| self.unexpected())?.value()
    }

    fn eat(&mut self, text: &str) -> bool {
        self.0.next_if(|token| token.text == text).is_some()
    }

    fn expect(&mut self, text: &str) -> Result<()> {
        if self.eat(text) { Ok(()) } else { Err(self.unexpected()) }
    }

    fn unexpected(&mut self) -> Error {
        let place = self.0.peek().map_or("end of input".to_owned(), |token| format!("or near \"{}\"", token.text));
        Error::new(SqlState::SYNTAX_ERROR, format!("syntax error at {place}"))
    }
}

/// The options of a command that nobody has taken yet.
pub struct Options(BTreeMap<String, String>);

impl Options {
    fn add(&mut self, name: String, value: String) -> Result<()> {
        if self.0.len() == OPTIONS_MAX || self.0.insert(name, value).is_some() {
            return Err(Error::new(SqlState::SYNTAX_ERROR, "conflicting or redundant options"));
        }
        Ok(())
    }

    pub(crate) fn take(&mut self, name: &str) -> Option<String> {
        self.0.remove(name)
    }

    pub(crate) fn required(&mut self, name: &str) -> Result<String> {
        self.take(name)
            .ok_or_else(|| Error::new(SqlState::INVALID_PARAMETER_VALUE, format!("{name} parameter missing")))
    }

    pub(crate) fn flag(&mut self, name: &str, default: bool) -> Result<bool> {
        self.take(name).map_or(Ok(default), |value| types::parse_bool(&value).map_err(|_| invalid_option(name, &value)))
    }

    /// As [`Options::finish`]. Every permanent slot survives a failover, whether its client asks for that or not.
    fn finish_of_slot(mut self) -> Result<()> {
        self.flag("failover", false)?;
        self.finish()
    }

    /// Refuses the options that are left.
    pub(crate) fn finish(mut self) -> Result<()> {
        if self.flag("two_phase", false)? {
            return Err(
                Error::unsupported("replication of prepared transactions").hint("Leave out the option two_phase.")
            );
        }
        match self.0.keys().next() {
            Some(name) => Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, format!("option \"{name}\" is unknown"))),
            None => Ok(()),
        }
    }
}

pub(crate) fn invalid_option(name: &str, value: &str) -> Error {
    Error::new(SqlState::INVALID_PARAMETER_VALUE, format!("invalid value for option \"{name}\": \"{value}\""))
}
