//! What materialized views have beside the grammar of views: TimescaleDB's options, `WITH [NO] DATA`, and REFRESH.

use super::Command;
use super::words::Words;
use sqlparser::tokenizer::{Token, TokenWithSpan};

/// The statement without these clauses, and what they say. `None`: it makes something else.
pub(super) fn create(tokens: &[TokenWithSpan]) -> Option<(Vec<TokenWithSpan>, Vec<super::TableOption>, bool)> {
    let is_significant = |token: &TokenWithSpan| !matches!(token.token, Token::Whitespace(_) | Token::EOF);
    let places = (0..tokens.len()).filter(|place| is_significant(&tokens[*place])).collect::<Vec<_>>();
    let significant = places.iter().map(|place| &tokens[*place]).collect::<Vec<_>>();
    let mut words = Words { tokens: &significant, next: 0 };
    words.take("CREATE").then(|| words.take_all(&["OR", "REPLACE"]))?;
    let is_materialized = words.take("MATERIALIZED");
    words.take("VIEW").then(|| words.take_all(&["IF", "NOT", "EXISTS"]))?;
    words.relation()?;
    words.skip_parentheses();
    let options_start = words.next;
    let options = words.take("WITH").then(|| super::options::list(&mut words)).flatten();
    let options = options.filter(|options| options.iter().any(|option| option.name.contains('.')));
    let (mut rest, mut with_data) = (tokens.to_vec(), true);
    for (ending, says) in [(&["WITH", "NO", "DATA"][..], false), (&["WITH", "DATA"], true)] {
        let start = significant.len().saturating_sub(ending.len());
        if (Words { tokens: &significant, next: start }).take_all(ending) {
            rest.truncate(places[start]);
            with_data = says;
        }
    }
    if options.is_some() {
        rest.drain(places[options_start]..=places[words.next - 1]);
    }
    (is_materialized || options.is_some()).then(|| (rest, options.unwrap_or_default(), with_data))
}

/// Behind ALTER MATERIALIZED VIEW.
pub(super) fn alter(mut words: Words<'_>) -> Option<Command> {
    super::relation::alter(Words { ..words }, super::RelationKind::MaterializedView).or_else(|| {
        let (if_exists, view) = (words.take_all(&["IF", "EXISTS"]), words.relation()?);
        let options = words.take("SET").then(|| super::options::list(&mut words))??;
        words.is_done().then_some(Command::AggregateOptions { view, if_exists, options })
    })
}

/// A statement that adds or renames columns of a materialized view, as the ALTER TABLE that has the same grammar.
pub(super) fn as_alter_table(significant: &[&TokenWithSpan]) -> Option<Vec<TokenWithSpan>> {
    let mut words = Words { tokens: significant, next: 0 };
    words.take_all(&["ALTER", "MATERIALIZED", "VIEW"]).then(|| words.take_all(&["IF", "EXISTS"]))?;
    words.relation()?;
    (words.take("ADD") || words.take("RENAME")).then(|| {
        let table = TokenWithSpan::new(Token::make_keyword("TABLE"), significant[2].span);
        [significant[0].clone(), table].into_iter().chain(significant[3..].iter().copied().cloned()).collect()
    })
}

/// Behind REFRESH MATERIALIZED VIEW.
pub(super) fn refresh(mut words: Words<'_>) -> Option<Command> {
    let concurrently = words.take("CONCURRENTLY");
    let view = words.relation()?;
    let with_data = !words.take_all(&["WITH", "NO", "DATA"]);
    let _ = with_data && words.take_all(&["WITH", "DATA"]);
    words.is_done().then_some(Command::Refresh { view, concurrently, with_data })
}
