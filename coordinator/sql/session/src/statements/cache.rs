//! Statements of one shape: they differ in some of their constants only, as a dashboard sends them, or a client that puts
//! values into the text; or have parameters of their own and are prepared again and again. Their plan is made once, with
//! parameters in the place of these constants (`planner::constant_exchange`), and is shared by all sessions: such a statement is neither
//! parsed nor planned again.
//!
//! All other constants are part of what a shape is found by. When a relation is not what it was, the shape is forgotten: a
//! parameter might have another type.
//!
//! A statement with a password is never cached, because the text of a hit is both shown to others and parsed again if needed.

use crate::query;
use crate::session::Session;
use crate::state::TransactionState;
use catalog::CatalogState;
use datafusion::scalar::ScalarValue;
use definitions::cache::{Cache, Key};
use definitions::{SettingsKey, Stage};
use parking_lot::Mutex;
use planner::constant_exchange::{Exchanged, exchange};
use proto::{Error, Result, Shortcut, SqlState};
use service::OutputColumn;
use std::borrow::Cow;
use std::fmt;
use std::sync::{Arc, Weak};
use syntax::ast::Statement;
use syntax::{Constant, Parsed, normalize, with_placeholders, without_passwords};
use types::{PgType, TimeContext};
use write::{QueryPlan, WritePlan};

/// Of one shape, with other constants that are not exchanged.
const VARIANTS_MAX: usize = 4;
/// Longer texts are parsed.
const TEXT_BYTES_MAX: usize = 16 << 10;

/// The errors of a statement that means something else with parameters, as `day + 1` does, or that has no plan to share.
const REFUSALS: [SqlState; 5] = [
    SqlState::AMBIGUOUS_FUNCTION,
    SqlState::DATATYPE_MISMATCH,
    SqlState::AMBIGUOUS_PARAMETER,
    SqlState::INDETERMINATE_DATATYPE,
    SqlState::FEATURE_NOT_SUPPORTED,
];

/// What all sessions know of shapes.
pub struct StatementCache(Cache<String, Known>);

#[derive(Clone)]
enum Known {
    /// It came once: a statement that never comes again is not worth more.
    Seen,
    Learned(Vec<Arc<Shape>>),
    /// It cannot be shared.
    Refused,
}

pub struct Shape {
    /// With parameters.
    pub parsed: Arc<Parsed>,
    pub plan: SharedPlan,
    /// `None` when it returns no rows.
    pub columns: Option<Arc<[OutputColumn]>>,
    /// The types a client declared for parameters of its own; such a statement's constants are all fixed.
    declared: Vec<Option<PgType>>,
    /// The constants its parameters stand for, and their types.
    exchanged: Vec<(Exchanged, PgType)>,
    /// The other constants.
    fixed: Vec<(usize, String)>,
    /// Where its names were looked up.
    settings: SettingsKey,
    /// The catalog under which its relations were last what they were when it was made.
    valid_under: Mutex<Weak<CatalogState>>,
}

#[derive(Clone)]
pub enum SharedPlan {
    Query(Arc<QueryPlan>),
    Write(Arc<WritePlan>),
}

impl SharedPlan {
    pub fn params(&self) -> Vec<PgType> {
        match self {
            SharedPlan::Query(plan) => plan.params(),
            SharedPlan::Write(plan) => plan.params(),
        }
    }

    fn columns(&self) -> Option<Vec<OutputColumn>> {
        match self {
            SharedPlan::Query(plan) => Some(plan.columns()),
            SharedPlan::Write(plan) => plan.columns(),
        }
    }
}

impl fmt::Debug for Shape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Shape").field("exchanged", &self.exchanged).field("fixed", &self.fixed).finish_non_exhaustive()
    }
}

/// A statement as it was met: the shapes it may have, by the types of its parameters, and its constants.
#[derive(Debug)]
pub struct CacheKey {
    key: Key<String>,
    constants: Vec<Constant>,
    shapes: Vec<Arc<Shape>>,
    /// Its text, if it is worth learning a shape from.
    sql: Option<String>,
    /// It has parameters of its own.
    parameterised: bool,
    /// Characters before it in the query string.
    offset: u32,
}

impl Default for StatementCache {
    fn default() -> Self {
        StatementCache(Cache::new(Shortcut::StatementCache, Stage::Binding))
    }
}

impl StatementCache {
    /// `None` for what is not one statement with a plan, and for a statement with a password.
    pub fn look_up(&self, txn: &TransactionState, sql: &str) -> Option<CacheKey> {
        if sql.len() > TEXT_BYTES_MAX || !may_have_plan(sql) || matches!(without_passwords(sql), Cow::Owned(_)) {
            return None;
        }
        let (known, mut normalized) = (&self.0, String::with_capacity(sql.len()));
        let (constants, parameterised) = normalize(sql, &mut normalized)?;
        let key = known.key(normalized, &txn.settings());
        let (shapes, worth_learning) = match known.get(&key) {
            None => {
                known.put(key.clone(), Known::Seen);
                (Vec::new(), false)
            }
            Some(Known::Seen) => (Vec::new(), true),
            Some(Known::Refused) => return None,
            Some(Known::Learned(shapes)) => {
                (shapes.into_iter().filter(|shape| shape.is_of(&constants)).collect(), true)
            }
        };
        let offset = (sql.chars().count() - sql.trim_start().chars().count()) as u32;
        let sql = (worth_learning && (shapes.is_empty() || parameterised)).then(|| sql.to_owned());
        Some(CacheKey { key, constants, shapes, sql, parameterised, offset })
    }
}

fn may_have_plan(sql: &str) -> bool {
    let sql = sql.trim_start().as_bytes();
    [&b"select"[..], b"with", b"insert", b"update", b"delete"]
        .iter()
        .any(|word| sql.get(..word.len()).is_some_and(|w| w.eq_ignore_ascii_case(word)))
}

impl Shape {
    /// For a statement that was prepared earlier. For another role or search path, its constants may stand beside columns of other types.
    pub async fn still_holds(&self, session: &mut Session) -> bool {
        self.settings.is_of(&session.txn.settings()) && self.is_valid(session).await
    }

    /// Whether its relations are what they were when it was made, in a session that has its role and search path.
    async fn is_valid(&self, session: &mut Session) -> bool {
        let catalog = session.txn.catalog().await;
        if self.valid_under.lock().upgrade().is_some_and(|known| Arc::ptr_eq(&known, &catalog)) {
            return true;
        }
        let valid = match &self.plan {
            SharedPlan::Query(plan) => {
                query::context(session, &Vec::new()).await.is_ok_and(|(context, _)| plan.prepared.is_current(&context))
            }
            SharedPlan::Write(plan) => write::is_current(session, plan).await,
        };
        if valid {
            *self.valid_under.lock() = Arc::downgrade(&catalog);
        }
        valid
    }

    fn is_of(&self, constants: &[Constant]) -> bool {
        self.fixed.iter().all(|(place, text)| constants.get(*place).is_some_and(|constant| constant.text == *text))
    }
}

impl CacheKey {
    /// One whose statement stands for this one.
    pub fn any_shape(&self) -> Option<&Arc<Shape>> {
        self.shapes.first()
    }

    pub fn shape(&self, declared: &[Option<PgType>]) -> Option<&Arc<Shape>> {
        self.shapes.iter().find(|shape| shape.declared == declared)
    }

    /// Whether the shape's relations are what they were. If not, it is forgotten.
    pub async fn is_valid(&self, session: &mut Session, shape: &Arc<Shape>) -> bool {
        let valid = shape.is_valid(session).await;
        if !valid {
            session.protocol.shared.cache.0.remove(&self.key);
        }
        valid
    }

    /// As [`Parsed::locate`].
    pub fn locate(&self, text: &str, error: Error) -> Error {
        syntax::locate(text, self.offset, error)
    }

    pub fn is_parameterised(&self) -> bool {
        self.parameterised
    }

    /// The values of the shape's parameters; `None` when a constant is none of its type's: parsing it will tell.
    pub fn values(&self, shape: &Shape, context: &TimeContext) -> Option<Arc<[ScalarValue]>> {
        let values = shape.exchanged.iter().map(|(exchanged, ty)| exchanged.value(&self.constants, ty, context));
        values.collect::<Option<Vec<_>>>().map(Into::into)
    }

    /// Makes a shape of the statement, the second time one of it comes.
    pub async fn learn(
        &self,
        session: &mut Session,
        parsed: &Parsed,
        declared: &[Option<PgType>],
    ) -> Option<Arc<Shape>> {
        let sql = self.sql.as_deref()?;
        // A statement that has run out of variants has constants that keep changing, such as the range of a dashboard.
        let variants = match session.protocol.shared.cache.0.get(&self.key) {
            Some(Known::Learned(shapes)) if shapes.len() == VARIANTS_MAX && !self.parameterised => shapes,
            _ => Vec::new(),
        };
        let mut learned = self.learned(session, sql, parsed, declared, &variants).await;
        if !variants.is_empty() && !matches!(learned, Ok(Some(_))) {
            learned = self.learned(session, sql, parsed, declared, &[]).await;
        }
        let learned = match learned {
            Ok(learned) => learned,
            Err(error) if REFUSALS.contains(&error.code) => None,
            Err(_) => return None,
        };
        // Of two sessions that learn at the same time, one may lose its shape, and learns it again.
        let (known, shape) = (&session.protocol.shared.cache.0, learned.map(Arc::new));
        let earlier = if let Some(Known::Learned(shapes)) = known.get(&self.key) { shapes } else { Vec::new() };
        let shapes = shape.iter().cloned().chain(earlier).take(VARIANTS_MAX).collect::<Vec<_>>();
        known.put(self.key.clone(), if shapes.is_empty() { Known::Refused } else { Known::Learned(shapes) });
        shape
    }

    /// `None` when its plan cannot be shared. Constants in which it differs from one of the `variants` are exchanged if possible.
    ///
    /// # Errors
    /// Of the statement, which may be none another day.
    async fn learned(
        &self,
        session: &mut Session,
        sql: &str,
        parsed: &Parsed,
        declared: &[Option<PgType>],
        variants: &[Arc<Shape>],
    ) -> Result<Option<Shape>> {
        let statement = &parsed.statement;
        let moves = |place: usize| {
            let is_same = |(at, text): &(usize, String)| *at == place && *text == self.constants[place].text;
            variants.iter().any(|shape| !shape.fixed.iter().any(is_same))
        };
        let exchanged = if self.parameterised { Vec::new() } else { exchange(statement, &self.constants, moves) };
        let replaced = exchanged.iter().map(|it| (self.constants[it.place].at, it.negative)).collect::<Vec<_>>();
        let general = if replaced.is_empty() { Some(statement.clone()) } else { with_placeholders(sql, &replaced) };
        let Some(statement) = general else { return Ok(None) };
        let catalog = session.txn.catalog().await;
        let Some(plan) = shared_plan(session, &statement, declared).await? else { return Ok(None) };
        let types = plan.params();
        if !self.parameterised && types.len() != exchanged.len() {
            return Ok(None);
        }
        let exchanged = exchanged.into_iter().zip(types).collect::<Vec<_>>();
        let target = if let SharedPlan::Write(write) = &plan { write.named_table() } else { None };
        if !exchanged.iter().all(|(exchanged, ty)| exchanged.reads_alike(&self.constants, ty, target)) {
            return Ok(None);
        }
        let is_fixed = |place: &usize| exchanged.iter().all(|(other, _)| other.place != *place);
        let fixed = (0..self.constants.len()).filter(is_fixed);
        let fixed = fixed.map(|place| (place, self.constants[place].text.clone())).collect();
        let columns = plan.columns().map(Into::into);
        let parsed = Parsed { statement, ..parsed.clone() };
        Ok(Some(Shape {
            parsed: Arc::new(parsed),
            plan,
            columns,
            declared: declared.to_vec(),
            exchanged,
            fixed,
            settings: session.txn.settings().key(Stage::Names),
            valid_under: Mutex::new(Arc::downgrade(&catalog)),
        }))
    }
}

/// `None` for a statement that is neither a write nor a query without row locks.
async fn shared_plan(
    session: &mut Session,
    statement: &Statement,
    declared: &[Option<PgType>],
) -> Result<Option<SharedPlan>> {
    if statement.is_write() {
        let plan = write::prepare(session, statement, declared, &Arc::default(), write::Way::Shortest).await?.shared();
        return Ok(Some(SharedPlan::Write(Arc::new(plan))));
    }
    let Statement::Select(query) = statement else { return Ok(None) };
    if !query.locks.is_empty() {
        return Ok(None);
    }
    let plan = query::prepare(session, statement, declared).await?.shared();
    Ok(Some(SharedPlan::Query(Arc::new(plan))))
}

/// The body of a statement that the statement cache does not have yet, but may keep.
pub struct Cacheable {
    pub parsed: Arc<Parsed>,
    pub cache_key: CacheKey,
}

/// A statement as it was parsed; of one whose plan is shared, the one it was made of.
pub fn parsed_of(statement: &service::Statement) -> Option<Arc<Parsed>> {
    match statement.body.clone()?.downcast::<Parsed>() {
        Ok(parsed) => Some(parsed),
        Err(body) => match body.downcast_ref::<Cacheable>() {
            Some(cacheable) => Some(Arc::clone(&cacheable.parsed)),
            None => body.downcast_ref::<CacheKey>()?.any_shape().map(|shape| shape.parsed.clone()),
        },
    }
}

/// Whether [`parsed_of`] gives the tree of its shape, which has parameters in place of its constants.
pub fn lacks_constants(statement: &service::Statement) -> bool {
    let cache_key = statement.body.as_ref().and_then(|body| body.downcast_ref::<CacheKey>());
    cache_key.is_some_and(|cache_key| !cache_key.is_parameterised())
}
