//! The statements sqlparser does not know, read from their tokens.

use super::relation::{self, RelationKind};
use super::words::Words;
use super::{Command, Direction, IdentityChange, database, materialized, rights, sequence};
use crate::parse::ChannelCommand;
use sqlparser::ast::{Ident, ObjectName, Reset, ResetStatement, Statement};
use sqlparser::tokenizer::{Token, TokenWithSpan};

/// `None`: sqlparser shall read it.
pub(super) fn command(tokens: &[&TokenWithSpan]) -> Option<Command> {
    let mut words = Words { tokens, next: 0 };
    for (keyword, grant) in [("GRANT", true), ("REVOKE", false)] {
        if words.take(keyword) {
            return super::grant::command(words, grant);
        }
    }
    for (keyword, read) in [("CREATE", sequence::create as fn(Words<'_>) -> _), ("ALTER", sequence::alter)] {
        if words.take_all(&[keyword, "SEQUENCE"]) || words.take_all(&[keyword, "UNLOGGED", "SEQUENCE"]) {
            return read(words).map(|(name, command)| Command::Sequence { name, command });
        }
    }
    if ["TEMP", "TEMPORARY"].iter().any(|temporary| words.take_all(&["CREATE", temporary, "SEQUENCE"])) {
        let ((schema, name), command) = sequence::create(words).filter(|((schema, _), _)| schema.is_none())?;
        return Some(Command::Sequence { name: (schema.or(Some("pg_temp".to_owned())), name), command });
    }
    if words.take_all(&["ALTER", "GROUP"]) {
        return super::grant::members(words);
    }
    if words.take_all(&["SET", "CONSTRAINTS"]) {
        let names = if words.take("ALL") { None } else { Some(words.list(Words::relation)?) };
        let deferred = words.take("DEFERRED");
        return ((deferred || words.take("IMMEDIATE")) && words.is_done())
            .then_some(Command::Constraints { names, deferred });
    }
    // Dumps of TimescaleDB have it; hypertables need none.
    if words.take_all(&["CREATE", "TRIGGER", "TS_INSERT_BLOCKER"]) {
        return Some(Command::Maintenance { tag: "CREATE TRIGGER", kind: "table", relations: Vec::new() });
    }
    if words.take_all(&["CREATE", "DATABASE"]) {
        return database::create(words);
    }
    if words.take_all(&["ALTER", "DATABASE"]) {
        return database::alter(words);
    }
    if words.take_all(&["CREATE", "EXTENSION"]) {
        return database::extension(words);
    }
    if let Some(command) = database::language(Words { ..words }) {
        return Some(command);
    }
    if words.take_all(&["ALTER", "DEFAULT", "PRIVILEGES"]) {
        return rights::default_privileges(words);
    }
    for (keyword, reassigns) in [("REASSIGN", true), ("DROP", false)] {
        if words.take_all(&[keyword, "OWNED"]) {
            return rights::owned(words, reassigns);
        }
    }
    if words.take_all(&["DROP", "TABLESPACE"]) {
        let (if_exists, name) = (words.take_all(&["IF", "EXISTS"]), words.name()?);
        return words.is_done().then_some(Command::DropTablespace { name, if_exists });
    }
    if words.take_all(&["SECURITY", "LABEL"]) {
        return label(words);
    }
    if words.take_all(&["ALTER", "TYPE"]) {
        return relation::alter(Words { ..words }, RelationKind::Type).or_else(|| attribute(words));
    }
    if words.take_all(&["ALTER", "DOMAIN"]) {
        let refused = Command::Refused { what: "changing the type and constraints of a domain" };
        return relation::alter(words, RelationKind::Domain).or(Some(refused));
    }
    if words.take_all(&["ALTER", "MATERIALIZED", "VIEW"]) {
        return materialized::alter(words);
    }
    for (keyword, kind) in [("INDEX", RelationKind::Index), ("VIEW", RelationKind::View)] {
        if words.take_all(&["ALTER", keyword]) {
            return relation::alter(words, kind);
        }
    }
    if words.take_all(&["ALTER", "TABLE"]) {
        return relation::alter(Words { ..words }, RelationKind::Table).or_else(|| table_options(words));
    }
    for (keyword, moves) in [("FETCH", false), ("MOVE", true)] {
        if words.take(keyword) {
            return fetch(words, moves);
        }
    }
    if words.take("DO") {
        return block(words);
    }
    for (keyword, read) in [("LISTEN", listen as fn(Words<'_>) -> _), ("UNLISTEN", unlisten), ("NOTIFY", notify)] {
        if words.take(keyword) {
            return read(words).map(Command::Channel);
        }
    }
    if words.take_all(&["REFRESH", "MATERIALIZED", "VIEW"]) {
        return materialized::refresh(words);
    }
    if words.take("RESET") {
        return reset(words);
    }
    for tag in ["CHECKPOINT", "VACUUM", "ANALYZE", "REINDEX", "CLUSTER"] {
        if words.take(tag) || (tag == "ANALYZE" && words.take("ANALYSE")) {
            words.skip_parentheses();
            let kinds = [("INDEX", "index"), ("SCHEMA", "schema"), ("DATABASE", "database"), ("SYSTEM", "database")];
            let kind =
                kinds.into_iter().find(|(word, _)| tag == "REINDEX" && words.take(word)).map_or("table", |it| it.1);
            return Some(Command::Maintenance { tag, kind, relations: maintained(words) });
        }
    }
    None
}

/// `[LANGUAGE plpgsql] 'block'`, in either order.
fn block(mut words: Words<'_>) -> Option<Command> {
    let (mut language, mut text) = ("plpgsql".to_owned(), None);
    while !words.is_done() {
        if words.take("LANGUAGE") {
            language = database::name_or_text(&mut words)?;
            continue;
        }
        text = Some(match words.peek()? {
            Token::SingleQuotedString(text) => text.clone(),
            _ => return None,
        });
        words.next += 1;
    }
    Some(match language.as_str() {
        "plpgsql" => Command::Do { block: text? },
        _ => Command::Refused { what: "DO in another language than plpgsql" },
    })
}

/// `ALTER TYPE t ADD ATTRIBUTE …`: there are no composite types, whose relations PostgreSQL looks for.
fn attribute(mut words: Words<'_>) -> Option<Command> {
    let table = words.relation()?;
    let is_one = ["ADD", "DROP", "ALTER", "RENAME"].iter().any(|verb| words.take_all(&[verb, "ATTRIBUTE"]));
    let action = super::TableAction::Typed(table.1.clone());
    is_one.then_some(Command::TableAction { table, if_exists: false, action })
}

fn listen(mut words: Words<'_>) -> Option<ChannelCommand> {
    words.name().filter(|_| words.is_done()).map(ChannelCommand::Listen)
}

fn unlisten(mut words: Words<'_>) -> Option<ChannelCommand> {
    let channel = if words.take_token(&Token::Mul) { None } else { Some(words.name()?) };
    words.is_done().then_some(ChannelCommand::Unlisten(channel))
}

/// `channel [, 'payload']`.
fn notify(mut words: Words<'_>) -> Option<ChannelCommand> {
    let channel = words.name()?;
    let mut payload = String::new();
    if words.take_token(&Token::Comma) {
        payload = match words.peek()? {
            Token::SingleQuotedString(text) => text.clone(),
            _ => return None,
        };
        words.next += 1;
    }
    words.is_done().then_some(ChannelCommand::Notify { channel, payload })
}

/// `[FOR provider] ON TABLE t IS 'label'`.
fn label(mut words: Words<'_>) -> Option<Command> {
    let provider = if words.take("FOR") { Some(words.name()?) } else { None };
    let table = if words.take_all(&["ON", "TABLE"]) || words.take_all(&["ON", "VIEW"]) {
        words.relation()?
    } else {
        return None;
    };
    if !words.take("IS") {
        return None;
    }
    let label = match words.peek()? {
        Token::SingleQuotedString(text) => text.clone(),
        _ => return None,
    };
    words.next += 1;
    words.is_done().then_some(Command::Label { provider, table, label })
}

fn table_options(mut words: Words<'_>) -> Option<Command> {
    let if_exists = words.take_all(&["IF", "EXISTS"]);
    words.take("ONLY");
    let table = words.relation()?;
    if let Some(action) = super::table_action::read(Words { ..words }) {
        return Some(Command::TableAction { table, if_exists, action });
    }
    if words.take("ALTER") {
        if let Some((column, changes)) = identity(Words { ..words }) {
            return Some(Command::Identity { table, if_exists, column, changes });
        }
        let columns = storage_settings(&mut words)?;
        return Some(Command::ColumnStorage { table, if_exists, columns });
    }
    let resets = words.take("RESET");
    let options = (resets || words.take("SET")).then(|| super::options::list(&mut words))??;
    words.is_done().then_some(Command::TableOptions { table, if_exists, options, resets })
}

/// `id SET GENERATED ALWAYS SET INCREMENT BY 2 RESTART WITH 5`, `id DROP IDENTITY`.
fn identity(mut words: Words<'_>) -> Option<(String, Vec<IdentityChange>)> {
    words.take("COLUMN");
    let column = words.name()?;
    if words.take_all(&["DROP", "IDENTITY"]) {
        let change = IdentityChange::Drop { if_exists: words.take_all(&["IF", "EXISTS"]) };
        return words.is_done().then_some((column, vec![change]));
    }
    let (mut changes, mut settings) = (Vec::new(), Vec::new());
    while !words.is_done() {
        if words.take_all(&["SET", "GENERATED"]) {
            let always = words.take("ALWAYS");
            changes.push((always || words.take_all(&["BY", "DEFAULT"])).then_some(IdentityChange::Always(always))?);
        } else {
            (words.take("SET") || Words { ..words }.take("RESTART")).then_some(())?;
            settings.push(sequence::setting(&mut words)?);
        }
    }
    changes.extend((!settings.is_empty()).then_some(IdentityChange::Sequence(settings)));
    (!changes.is_empty()).then_some((column, changes))
}

/// Columns with `SET STATISTICS 100`, `SET STORAGE external`, `SET (n_distinct = 10)`, `RESET (n_distinct)`, … behind each.
fn storage_settings(words: &mut Words<'_>) -> Option<Vec<String>> {
    let mut columns = Vec::new();
    loop {
        words.take("COLUMN");
        columns.push(words.name()?);
        if words.take_all(&["SET", "STATISTICS"]) {
            words.integer()?;
        } else if words.take_all(&["SET", "STORAGE"]) || words.take_all(&["SET", "COMPRESSION"]) {
            words.name()?;
        } else {
            let listed = (words.take("SET") || words.take("RESET")) && words.peek() == Some(&Token::LParen);
            listed.then(|| words.skip_parentheses())?;
        }
        if words.is_done() {
            return Some(columns);
        }
        (words.take_token(&Token::Comma) && words.take("ALTER")).then_some(())?;
    }
}

/// The objects that VACUUM, ANALYZE, CLUSTER and REINDEX name behind their options, each perhaps with columns.
fn maintained(mut words: Words<'_>) -> Vec<(Option<String>, String)> {
    while ["FULL", "FREEZE", "VERBOSE", "ANALYZE", "ANALYSE", "TABLE", "CONCURRENTLY"].iter().any(|it| words.take(it)) {
    }
    let mut relations = Vec::new();
    while let Some(relation) = words.relation() {
        relations.push(relation);
        words.skip_parentheses();
        if !words.take_token(&Token::Comma) {
            break;
        }
    }
    relations
}

/// `[direction] [FROM | IN] name`.
fn fetch(mut words: Words<'_>, moves: bool) -> Option<Command> {
    let start = words.next;
    let found = direction(&mut words).and_then(|direction| Some((direction, cursor_name(&mut words)?)));
    let (direction, cursor) = match found {
        Some(found) => found,
        // Without a direction; the name may be a word that begins one.
        None => {
            words.next = start;
            (Direction::Forward(1), cursor_name(&mut words)?)
        }
    };
    Some(Command::Fetch { cursor, direction, moves })
}

fn cursor_name(words: &mut Words<'_>) -> Option<String> {
    let _ = words.take("FROM") || words.take("IN");
    words.name().filter(|_| words.is_done())
}

fn direction(words: &mut Words<'_>) -> Option<Direction> {
    let forward = |count: i64| match u64::try_from(count) {
        Ok(count) => Direction::Forward(count),
        Err(_) => Direction::Backward(count.unsigned_abs()),
    };
    if let Some(count) = words.integer() {
        return Some(forward(count));
    }
    let Some(Token::Word(word)) = words.peek() else { return None };
    let word = word.value.to_ascii_uppercase();
    words.next += 1;
    Some(match word.as_str() {
        "NEXT" => Direction::Forward(1),
        "PRIOR" => Direction::Backward(1),
        "FIRST" => Direction::Absolute(1),
        "LAST" => Direction::Absolute(-1),
        "ABSOLUTE" => Direction::Absolute(words.integer()?),
        "RELATIVE" => Direction::Relative(words.integer()?),
        "ALL" => Direction::Forward(u64::MAX),
        "FORWARD" if words.take("ALL") => Direction::Forward(u64::MAX),
        "FORWARD" => forward(words.integer().unwrap_or(1)),
        "BACKWARD" if words.take("ALL") => Direction::Backward(u64::MAX),
        "BACKWARD" => forward(-words.integer().unwrap_or(1)),
        _ => return None,
    })
}

/// The settings whose names are more than a word.
fn reset(mut words: Words<'_>) -> Option<Command> {
    let names: &[(&[&str], &str)] =
        &[(&["TIME", "ZONE"], "TimeZone"), (&["TRANSACTION", "ISOLATION", "LEVEL"], "transaction_isolation")];
    let (_, name) = names.iter().find(|(keywords, _)| words.take_all(keywords))?;
    let parameter = Reset::ConfigurationParameter(ObjectName::from(vec![Ident::new(*name)]));
    words.is_done().then_some(Command::Sql(Statement::Reset(ResetStatement { reset: parameter })))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parse::parse;

    fn one(sql: &str) -> Command {
        let mut parsed = parse(sql).unwrap();
        assert_eq!(parsed.len(), 1, "{sql}");
        parsed.remove(0).command
    }

    #[test]
    fn options_with_a_dot_in_their_names_are_read() {
        let sql = "alter table only s.t set (timescaledb.compress, timescaledb.compress_orderby = 'time DESC', x=-1)";
        let Command::TableOptions { table, if_exists, options, .. } = one(sql) else { panic!("another command") };
        let plain = options.iter().map(|option| (option.name.as_str(), option.value.as_deref())).collect::<Vec<_>>();
        assert_eq!((table, if_exists), ((Some("s".to_owned()), "t".to_owned()), false));
        assert_eq!(
            plain,
            [("timescaledb.compress", None), ("timescaledb.compress_orderby", Some("time DESC")), ("x", Some("-1"))]
        );
        assert!(matches!(one("ALTER TABLE t ADD COLUMN x int"), Command::Sql(_)));
    }

    #[test]
    fn settings_of_storage_are_told_from_other_alterations() {
        for setting in ["SET STATISTICS -1", "set storage external", "SET (n_distinct = 10)", "RESET (n_distinct)"] {
            let command = one(&format!("ALTER TABLE ONLY t ALTER COLUMN \"C\" {setting}"));
            assert!(matches!(command, Command::ColumnStorage { columns, .. } if columns == ["C"]), "{setting}");
        }
        let both = one("ALTER TABLE t ALTER a SET STATISTICS 5, ALTER COLUMN b SET STORAGE main");
        assert!(matches!(both, Command::ColumnStorage { columns, .. } if columns == ["a", "b"]));
        for other in ["ALTER c SET NOT NULL", "ALTER COLUMN c SET DEFAULT 1", "ALTER c TYPE int"] {
            assert!(matches!(one(&format!("ALTER TABLE t {other}")), Command::Sql(_)), "{other}");
        }
        assert!(matches!(one("ALTER TABLE t RESET (fillfactor)"), Command::TableOptions { .. }));
        assert!(matches!(one("ALTER TABLE t RESET (tsdb.orderby)"), Command::TableOptions { resets: true, .. }));
    }

    #[test]
    fn cursors_are_asked_in_all_ways() {
        use Direction::{Absolute, Backward, Forward, Relative};
        for (sql, wanted) in [
            ("FETCH c", Forward(1)),
            ("fetch from c", Forward(1)),
            ("FETCH 10 c", Forward(10)),
            ("FETCH +10 IN c", Forward(10)),
            ("FETCH ALL c", Forward(u64::MAX)),
            ("FETCH FORWARD ALL FROM c", Forward(u64::MAX)),
            ("FETCH FORWARD c", Forward(1)),
            ("MOVE FORWARD 50 FROM c", Forward(50)),
            ("FETCH NEXT FROM c", Forward(1)),
            ("FETCH FIRST c", Absolute(1)),
            ("FETCH ABSOLUTE -2 c", Absolute(-2)),
            ("FETCH RELATIVE 0 FROM c", Relative(0)),
            ("FETCH -1 c", Backward(1)),
            ("FETCH PRIOR c", Backward(1)),
            ("FETCH BACKWARD 2 c", Backward(2)),
            ("FETCH BACKWARD -2 c", Forward(2)),
        ] {
            let Command::Fetch { cursor, direction, moves } = one(sql) else { panic!("another command") };
            assert_eq!((cursor.as_str(), direction, moves), ("c", wanted, sql.starts_with("MOVE")), "{sql}");
        }
        assert!(matches!(one("FETCH next"), Command::Fetch { cursor, .. } if cursor == "next"));
        assert_eq!(parse("FETCH 1 2 c").unwrap_err().code.as_str(), "42601");
    }

    #[test]
    fn maintenance_knows_its_tables() {
        for (sql, names) in [
            ("VACUUM", &[][..]),
            ("VACUUM (ANALYZE, VERBOSE) a, s.b (x, y), c", &["a", "b", "c"]),
            ("vacuum full freeze analyze a", &["a"]),
            ("ANALYZE VERBOSE a", &["a"]),
            ("REINDEX TABLE a", &["a"]),
            ("REINDEX INDEX a", &["a"]),
            ("CHECKPOINT", &[]),
        ] {
            let Command::Maintenance { relations, .. } = one(sql) else { panic!("another command") };
            assert_eq!(relations.iter().map(|(_, name)| name.as_str()).collect::<Vec<_>>(), names, "{sql}");
        }
    }

    #[test]
    fn settings_of_several_words_are_reset() {
        assert!(matches!(one("RESET TIME ZONE"), Command::Sql(Statement::Reset(_))));
        assert!(matches!(one("RESET work_mem"), Command::Sql(Statement::Reset(_))));
    }
}
