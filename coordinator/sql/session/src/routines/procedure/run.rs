//! The state of a body that is being executed for one row.

use super::compiled::Compiled;
use super::rows::Rows;
use super::sites::Sites;
use crate::plpgsql::body::SlotType;
use crate::routines::gathered::GatheredWrites;
use arrow::array::ArrayRef;
use catalog::FunctionDef;
use datafusion::logical_expr::ColumnarValue;
use datafusion::scalar::ScalarValue;
use lowering::routine::Frame;
use planner::Memory;
use proto::{Error, Result};
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

pub struct Run<'a> {
    pub body: &'a Compiled,
    pub frame: Frame,
    /// Those that the slots have now.
    pub types: Vec<SlotType>,
    pub sites: Sites,
    /// The guards that are open, the innermost last. Each has its savepoint, and the number of `loops` around it.
    pub guards: Vec<(usize, usize, usize)>,
    /// The error that each guard has caught most recently.
    pub caught: HashMap<usize, Error>,
    /// The loops over rows or elements that are under way, the innermost last.
    pub loops: Vec<Loop>,
    /// What it has returned so far.
    pub rows: Rows,
    /// The routine that the context of an error names. It becomes another if a write fails which that one has gathered.
    pub blamed: Option<Arc<FunctionDef>>,
    pub gathered: GatheredWrites,
    /// Those of FOUND and ROW_COUNT that wait for the outcome of the last gathered write.
    pub awaited_slots: Vec<usize>,
    /// A later run takes over what is gathered at the end. It becomes false there if this one has changed a setting.
    pub has_successor: bool,
}

impl<'a> Run<'a> {
    /// # Errors
    /// For an input that is not of its slot's type.
    pub fn new(body: &'a Compiled, routine: Option<&Arc<FunctionDef>>, inputs: Vec<ScalarValue>) -> Result<Run<'a>> {
        let bases = body.slots.iter().map(|slot| slot.ty.base.clone()).collect::<Vec<_>>();
        let frame = Frame::new(inputs.into_iter().map(ColumnarValue::Scalar).collect(), &bases, 1)?;
        let types = bases.into_iter().zip(&body.slots);
        let types = types.map(|(base, slot)| SlotType { base, domains: slot.ty.domains.clone() }).collect();
        let (guards, caught, loops, rows, gathered, awaited_slots) = Default::default();
        let (sites, blamed) = (Sites::new(body), routine.cloned());
        Ok(Run {
            body,
            frame,
            types,
            sites,
            guards,
            caught,
            loops,
            rows,
            blamed,
            gathered,
            awaited_slots,
            has_successor: false,
        })
    }

    pub fn retype(&mut self, slot: usize, ty: SlotType) {
        if self.types[slot] != ty {
            self.types[slot] = ty;
            self.sites.recheck();
        }
    }
}

pub enum Loop {
    Values {
        /// None of them is empty.
        batches: VecDeque<(SlotType, ArrayRef)>,
        /// The position in the first batch.
        next: usize,
        /// A query without rows has one record of NULLs, for which the body does not run.
        is_blank: bool,
        writes: bool,
        _memory: Option<Memory>,
        /// The cursor that has the further rows of a query that locks.
        cursor: Option<String>,
    },
    /// `unnamed` is the cursor's variable, if that was NULL before.
    Cursor { name: String, unnamed: Option<usize> },
}

impl Loop {
    pub fn is_blank(&self) -> bool {
        matches!(self, Loop::Values { is_blank: true, .. })
    }
}
