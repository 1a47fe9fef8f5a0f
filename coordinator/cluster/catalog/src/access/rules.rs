//! Who may load rules, who may see them and their alerts, and what they need in order to run.

use crate::objects::is_granted;
use crate::{CatalogState, Job, Privilege, Relation, Right, RuleGroup, Tag};
use proto::{Error, Result, SqlState};
use serde::Deserialize;
use std::sync::Arc;

/// The names that the table of Prometheus' samples can have.
const SAMPLE_TABLES: [&str; 2] = ["prometheus", "prometheus_samples"];

impl CatalogState {
    /// Those of all databases, with their jobs.
    pub fn rule_groups(&self) -> impl Iterator<Item = (&Arc<Job>, &RuleGroup)> {
        self.jobs_with(Tag::Rules).filter_map(|job| Some((job, job.rules()?)))
    }

    /// Unlike the other rights in a database, its owner does not have this one: alerts leave the cluster.
    pub fn may_load_rules(&self, role: &str, database: &str) -> bool {
        let rights = self.database(database).ok().and_then(|found| found.rights.as_ref());
        let held = self.inherited_in(role, database);
        self.is_superuser(role)
            || rights.is_some_and(|all| {
                is_granted(all, |(grantee, _)| grantee, &held, |(_, right)| *right == Right::LoadRules)
            })
    }

    /// A role sees its own groups. It sees those in PromQL if it may read all samples, because `ALERTS` tells it the same.
    pub fn may_see_rules(&self, role: &str, group: &RuleGroup) -> bool {
        self.acts_as(role, &group.owner) || (!group.is_sql && self.reads_samples_of(role, group))
    }

    /// Anybody may create a table with one of the names, so only those count that the group's owner would write to.
    fn reads_samples_of(&self, role: &str, group: &RuleGroup) -> bool {
        let named = SAMPLE_TABLES.into_iter().filter_map(|name| self.relation(&group.database, "public", name));
        let trusted = named.filter(|found| self.check_trusted_target(&group.owner, *found).is_ok());
        let tables = trusted.filter_map(|found| if let Relation::Table(table) = found { Some(table) } else { None });
        let mut tables =
            tables.filter(|table| table.column("_series").is_some() && table.column("_nanos").is_none()).peekable();
        tables.peek().is_some()
            && tables.all(|table| {
                self.may_reach(role, table.id)
                    && self.may(role, table.id, Privilege::Select)
                    && !self.is_under_policies(role, table)
            })
    }

    /// The group that a notification on [`RuleGroup::CHANNEL`] is about.
    pub fn group_of_alert(&self, database: &str, payload: &str) -> Option<&RuleGroup> {
        #[derive(Deserialize)]
        struct Payload {
            job_id: u32,
        }
        let Payload { job_id } = serde_json::from_str(payload).ok()?;
        self.job(job_id)?.rules().filter(|group| group.database == database)
    }

    /// Whether the state table exists and is a superuser's. Its policies and triggers run as every role that has rules.
    pub fn has_rule_states(&self, database: &str) -> bool {
        let found = self.relation(database, "public", RuleGroup::STATE_TABLE);
        matches!(found, Some(Relation::Table(table)) if self.is_superuser(&table.owner))
    }

    /// # Errors
    /// Why rules of this role cannot run, or cannot store their state.
    pub fn check_rules_can_run(&self, owner: &str, database: &str) -> Result<()> {
        if !self.role(owner)?.login || !self.may_in_database(owner, database, Right::Connect) {
            let text = format!("rules run as role \"{owner}\", which cannot log in to database \"{database}\"");
            return Err(Error::new(SqlState::INVALID_AUTHORIZATION_SPECIFICATION, text)
                .hint("Give the role LOGIN and CONNECT."));
        }
        self.check_usage(owner, database, "public")?;
        let name = RuleGroup::STATE_TABLE;
        if self.relation(database, "public", name).is_some() && !self.has_rule_states(database) {
            let text = format!("rules cannot store their state, because \"{name}\" is not a superuser's table");
            return Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, text).hint("Drop or rename that relation."));
        }
        Ok(())
    }
}
