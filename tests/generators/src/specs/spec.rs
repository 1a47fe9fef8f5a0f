//! Reads a spec, whose syntax is described in PostgreSQL's `src/test/isolation/README`.

use std::iter::Peekable;

#[derive(Debug, Clone)]
pub struct Step {
    pub name: String,
    pub session: usize,
    pub sql: String,
    /// The spec says that timing decides whether the step is seen waiting.
    pub may_wait: bool,
}

/// Session 0 runs only the setup and the teardown of the whole spec.
#[derive(Default)]
pub struct Spec {
    pub sessions_count: usize,
    pub setup: Vec<Step>,
    pub teardown: Vec<Step>,
    pub permutations: Vec<Vec<Step>>,
}

impl Spec {
    /// `None` if the text is no spec.
    pub fn parse(text: &str) -> Option<Spec> {
        let mut tokens = tokens(text)?.into_iter().peekable();
        let (mut spec, mut session, mut steps) = (Spec::default(), 0, Vec::new());
        while let Some(keyword) = tokens.next() {
            let step = move |name: &str, block: &str| {
                let sql = block.strip_prefix('{')?.strip_suffix('}')?.trim().to_owned();
                Some(Step { name: name.trim_matches('"').to_owned(), session, sql, may_wait: false })
            };
            match keyword {
                "setup" => spec.setup.push(step(keyword, tokens.next()?)?),
                "teardown" => spec.teardown.push(step(keyword, tokens.next()?)?),
                "step" => steps.push(step(tokens.next()?, tokens.next()?)?),
                "session" => session = tokens.next().map(|_name| session + 1)?,
                "permutation" => spec.permutations.push(permutation(&mut tokens, &steps)?),
                _ => return None,
            }
        }
        spec.sessions_count = session + 1;
        // Some specs leave a transaction open that PostgreSQL has already failed. Here it may fail only when it commits.
        let commit = |session| Step { name: "teardown".to_owned(), session, sql: "COMMIT".to_owned(), may_wait: false };
        spec.teardown.extend((1..=session).map(commit));
        spec.teardown.sort_by_key(|step| step.session == 0);
        if spec.permutations.is_empty() {
            spec.permutations = all_orders(&steps);
        }
        Some(spec)
    }
}

/// A block of SQL, a quoted name and a list of markers are one token each.
fn tokens(mut text: &str) -> Option<Vec<&str>> {
    let mut tokens = Vec::new();
    loop {
        text = text.trim_start();
        let length = match text.chars().next() {
            None => return Some(tokens),
            Some('#') => text.find('\n').unwrap_or(text.len()),
            Some('{') => text.find('}')? + 1,
            Some('(') => text.find(')')? + 1,
            Some('"') => text[1..].find('"')? + 2,
            Some(_) => text.find(|next: char| next.is_whitespace() || "#{(".contains(next)).unwrap_or(text.len()),
        };
        let (token, rest) = text.split_at(length);
        tokens.extend((!token.starts_with('#')).then_some(token));
        text = rest;
    }
}

/// Markers other than `*` only order the report of results, which is not compared.
fn permutation<'a>(tokens: &mut Peekable<impl Iterator<Item = &'a str>>, steps: &[Step]) -> Option<Vec<Step>> {
    let mut chosen = Vec::new();
    while let Some(name) = tokens.next_if(|token| *token != "permutation") {
        let step = steps.iter().find(|step| step.name == name.trim_matches('"'))?;
        let may_wait = tokens.next_if(|token| token.starts_with('(')).is_some_and(|markers| markers.contains('*'));
        chosen.push(Step { may_wait, ..step.clone() });
    }
    Some(chosen)
}

/// Every order that keeps the order within each session. The steps are grouped by session.
fn all_orders(steps: &[Step]) -> Vec<Vec<Step>> {
    if steps.is_empty() {
        return vec![Vec::new()];
    }
    let mut orders = Vec::new();
    for at in (0..steps.len()).filter(|at| *at == 0 || steps[at - 1].session != steps[*at].session) {
        let rest = [&steps[..at], &steps[at + 1..]].concat();
        orders.extend(all_orders(&rest).iter().map(|order| [&steps[at..=at], order].concat()));
    }
    orders
}
