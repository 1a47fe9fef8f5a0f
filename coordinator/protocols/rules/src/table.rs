//! The state table, `_prometheus_rules`. It has a row for each rule that has had a tick.
//!
//! It belongs to a superuser and needs no grants: its policies let a role read the rows of the rules that it sees, and write those
//! of its own. A row that cannot be understood counts as that of a rule without alerts.

use crate::group::Group;
use crate::state::{GroupState, RuleState};
use alerting::State;
use frontend::http::{OwnSession, TextRow};
use proto::Result;
use std::sync::Arc;

/// `sampled_ms` is the time of the tick's samples. `matched` lists the rule's selectors that have ever matched a series.
/// `UPDATE` on the whole table would let every role lock it.
pub(crate) const CREATE: &str = "
    CREATE TABLE public._prometheus_rules (
        rule_id bigint PRIMARY KEY, tick_ms bigint NOT NULL, sampled_ms bigint NOT NULL, duration_us bigint NOT NULL,
        state text, error text, warning text, alerts jsonb NOT NULL, matched jsonb NOT NULL);
    ALTER TABLE public._prometheus_rules ENABLE ROW LEVEL SECURITY;
    GRANT SELECT, INSERT, UPDATE (tick_ms, sampled_ms, duration_us, state, error, warning, alerts, matched)
        ON public._prometheus_rules TO PUBLIC;
    CREATE POLICY visible_rules ON public._prometheus_rules FOR SELECT
        USING (rule_id IN (SELECT d.rule_id FROM seriatim_information.rule_definitions d));
    CREATE POLICY own_rules ON public._prometheus_rules
        USING (rule_id IN (SELECT d.rule_id FROM seriatim_information.rule_definitions d WHERE pg_has_role(d.owner, 'USAGE')))";

pub(crate) const DELETE_UNUSED: &str = "
    DELETE FROM public._prometheus_rules WHERE rule_id NOT IN (SELECT d.rule_id FROM seriatim_information.rule_definitions d)";

const LAST_TICK: &str =
    "SELECT pg_catalog.max(tick_ms) FROM public._prometheus_rules WHERE rule_id = ANY ($1::text[]::bigint[])";

const READ: &str = "
    SELECT rule_id, tick_ms, sampled_ms, error, alerts, matched FROM public._prometheus_rules
    WHERE rule_id = ANY ($1::text[]::bigint[])";

const WRITE: &str = "
    INSERT INTO public._prometheus_rules (rule_id, tick_ms, sampled_ms, duration_us, state, error, warning, alerts, matched)
    SELECT pg_catalog.unnest($1::text[])::bigint, pg_catalog.unnest($2::text[])::bigint, pg_catalog.unnest($3::text[])::bigint,
        pg_catalog.unnest($4::text[])::bigint, pg_catalog.unnest($5::text[]), pg_catalog.unnest($6::text[]),
        pg_catalog.unnest($7::text[]), pg_catalog.unnest($8::text[])::jsonb, pg_catalog.unnest($9::text[])::jsonb
    ON CONFLICT (rule_id) DO UPDATE SET tick_ms = excluded.tick_ms, sampled_ms = excluded.sampled_ms,
        duration_us = excluded.duration_us, state = excluded.state, error = excluded.error, warning = excluded.warning,
        alerts = excluded.alerts, matched = excluded.matched";
const WRITTEN_COUNT: usize = 9;

/// Of an error or a warning, which may quote labels of any length.
const MESSAGE_BYTES_MAX: usize = 2_000;

pub(crate) async fn last_tick_ms(session: &mut OwnSession, group: &Group) -> Result<Option<i64>> {
    let rows = session.run_with(LAST_TICK, vec![ids(group)]).await?;
    Ok(rows.first().and_then(|row| number(row.first()?)))
}

pub(crate) async fn read(session: &mut OwnSession, group: &Group) -> Result<GroupState> {
    let mut state = GroupState::default();
    for row in session.run_with(READ, vec![ids(group)]).await? {
        let [id, tick_ms, sampled_ms, error, alerts, matched] = &row[..] else { continue };
        if number(tick_ms) > state.tick_ms {
            (state.tick_ms, state.sampled_ms) = (number(tick_ms), number(sampled_ms));
        }
        let rule = RuleState {
            alerts: Arc::new(serde_json::from_str(alerts.as_deref().unwrap_or_default()).unwrap_or_default()),
            matched: serde_json::from_str(matched.as_deref().unwrap_or_default()).unwrap_or_default(),
            error: error.clone(),
            ..RuleState::default()
        };
        state.rules.extend(number(id).map(|id| (id, rule)));
    }
    Ok(state)
}

/// Two transactions that write the state of one group conflict.
pub(crate) async fn write(session: &mut OwnSession, state: &GroupState) -> Result<()> {
    let mut columns = vec![TextRow::new(); WRITTEN_COUNT];
    for (id, rule) in &state.rules {
        let most_urgent = rule.alerts.iter().map(|alert| alert.state()).max().filter(|state| *state != State::Resolved);
        let row: [Option<String>; WRITTEN_COUNT] = [
            Some(id.to_string()),
            state.tick_ms.map(|ms| ms.to_string()),
            state.sampled_ms.map(|ms| ms.to_string()),
            Some(rule.duration.as_micros().to_string()),
            most_urgent.map(|state| state.name().to_owned()),
            rule.error.as_deref().map(storable),
            rule.warning.as_deref().map(storable),
            Some(serde_json::to_string(&*rule.alerts).expect("its keys are strings")),
            Some(serde_json::to_string(&rule.matched).expect("it is a list of strings")),
        ];
        columns.iter_mut().zip(row).for_each(|(column, value)| column.push(value));
    }
    session.run_with(WRITE, columns).await.map(drop)
}

fn ids(group: &Group) -> TextRow {
    group.rules.iter().map(|rule| Some(rule.id.to_string())).collect()
}

fn number(text: &Option<String>) -> Option<i64> {
    text.as_deref()?.parse().ok()
}

fn storable(message: &str) -> String {
    message[..message.floor_char_boundary(MESSAGE_BYTES_MAX)].replace('\0', " ")
}
