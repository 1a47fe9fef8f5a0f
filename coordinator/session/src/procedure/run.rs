//! Executes a body for one row, on its session.

use super::compiled::Compiled;
use super::loops::Loop;
use super::rows::Rows;
use super::values::Sites;
use crate::Session;
use datafusion::logical_expr::ColumnarValue;
use datafusion::scalar::ScalarValue;
use futures::future::BoxFuture;
use lowering::routine::{Flow, Frame};
use proto::{Error, Result};
use std::collections::HashMap;
use tree::program::Step;
use types::PgType;

/// A statement can be cancelled only while it waits, so a loop yields after this much work. A direct step counts 1.
const WORK_PER_YIELD: usize = 4096;
const WORK_OF_OTHER_STEP: usize = 128;

pub(super) struct Run<'a> {
    pub body: &'a Compiled,
    pub frame: Frame,
    /// Those that the slots have now.
    pub types: Vec<PgType>,
    pub sites: Sites,
    /// The guards that are open, the innermost last. Each has its savepoint, and the number of `loops` around it.
    pub guards: Vec<(usize, usize, usize)>,
    /// The error that each guard has caught most recently.
    pub caught: HashMap<usize, Error>,
    /// The loops over rows or elements that are under way, the innermost last.
    pub loops: Vec<Loop>,
    /// What it has returned so far.
    pub rows: Rows,
}

impl<'a> Run<'a> {
    /// # Errors
    /// For an input that is not of its slot's type.
    pub fn new(body: &'a Compiled, inputs: Vec<ScalarValue>) -> Result<Run<'a>> {
        let types = body.slots.iter().map(|slot| slot.ty.clone()).collect::<Vec<_>>();
        let frame = Frame::new(inputs.into_iter().map(ColumnarValue::Scalar).collect(), &types, 1)?;
        let (guards, caught, loops, rows) = Default::default();
        Ok(Run { body, frame, types, sites: Sites::new(body), guards, caught, loops, rows })
    }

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
            session.forget_alone();
            let depth = session.procedures_depth;
            session.procedures_depth += 1;
            let ended = loop {
                let Err(error) = self.steps(session).await else { break Ok(self) };
                if let Err(error) = self.catch(session, error).await {
                    self.end_loops(session, 0);
                    break Err(error);
                }
                tokio::task::yield_now().await;
            };
            session.procedures_depth = depth;
            ended
        })
    }

    async fn steps(&mut self, session: &mut Session) -> Result<()> {
        let (body, mut work) = (self.body, 0);
        loop {
            let (step, mut value) = (&body.steps[self.frame.at], None);
            if let Some(site) = step.expression() {
                value = self.sites.direct_value(site, &self.frame);
                if value.is_none() {
                    value = Some(self.value(session, site).await?);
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
                    self.operate(session, operation).await?;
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

    pub fn retype(&mut self, slot: usize, ty: PgType) {
        if self.types[slot] != ty {
            self.types[slot] = ty;
            self.sites.recheck();
        }
    }
}
