//! Executes a body for one row, step by step, on its session.

use super::run::Run;
use crate::session::Session;
use futures::future::BoxFuture;
use lowering::routine::Flow;
use proto::{Error, Result};
use tree::program::Step;

/// A statement can be cancelled only while it waits, so a loop yields after this much work. A direct step counts 1.
const WORK_PER_YIELD: usize = 4096;
const WORK_OF_OTHER_STEP: usize = 128;

impl<'a> Run<'a> {
    /// The future is boxed because a statement of the body may come here again.
    ///
    /// # Errors
    /// Those that the body does not catch.
    pub fn finish<'s>(mut self, session: &'s mut Session) -> BoxFuture<'s, Result<Run<'a>>>
    where
        'a: 's,
    {
        Box::pin(async move {
            // None of its statements is the only one of the transaction.
            session.autocommit.forget();
            let depth = session.nesting.procedures_depth;
            session.nesting.procedures_depth += 1;
            let settings = self.has_successor.then(|| session.txn.variables.clone());
            let ended = loop {
                let Err(error) = self.steps(session).await else { break Ok(()) };
                let Session { txn, cursors, nesting, .. } = session;
                if let Err(error) = self.catch(txn, cursors, nesting, error).await {
                    self.end_loops(cursors, nesting, 0);
                    break Err(error);
                }
                tokio::task::yield_now().await;
            };
            // The successor would run the writes under the settings with which this run began. Before an error, they
            // run because one of them may fail first.
            self.has_successor = ended.is_ok() && settings.is_some_and(|settings| settings == session.txn.variables);
            let written = if self.has_successor { Ok(()) } else { self.run_gathered(session).await };
            session.nesting.procedures_depth = depth;
            if let Err(error) = written.and(ended) {
                let context = self.blamed.map(|def| format!("PL/pgSQL function {}", def.signature()));
                return Err(context.into_iter().fold(error, Error::context));
            }
            Ok(self)
        })
    }

    async fn steps(&mut self, session: &mut Session) -> Result<()> {
        let (body, mut work) = (self.body, 0);
        loop {
            let (step, mut value) = (&body.steps[self.frame.at], None);
            if !self.gathered.is_empty() {
                self.before_step(session, step).await?;
            }
            if let Some(site) = step.expression()
                && !self.edit_directly(step, site)
            {
                value = self.sites.direct_value(site, &self.frame);
                if value.is_none() {
                    value = self.value_for(session, step, site).await?;
                    work += WORK_OF_OTHER_STEP;
                }
            }
            let retyped = match step {
                Step::Assign { target, value: site } if body.sites[*site].sets_type() => self
                    .sites
                    .ty(*site)
                    .filter(|ty| **ty != self.types[target.slot])
                    .map(|ty| (target.slot, ty.clone())),
                _ => None,
            };
            match self.frame.step(step, value)? {
                Flow::Next => retyped.into_iter().for_each(|(slot, ty)| self.retype(slot, ty)),
                Flow::Session(operation) => {
                    if !self.gather(session, operation).await? {
                        self.operate(session, operation).await?;
                    }
                    work += WORK_OF_OTHER_STEP;
                }
                Flow::End => return Ok(()),
                Flow::Split(_) => return Err(Error::internal("one row took two branches")),
            }
            work += 1;
            if work >= WORK_PER_YIELD {
                work = 0;
                tokio::task::yield_now().await;
            }
        }
    }
}
