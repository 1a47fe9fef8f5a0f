//! Joins whose rows meet on the data nodes although nobody placed them together: every node sends the rows of both sides
//! to the node that the hash of their keys names, and each node joins what it got.
//!
//! 1. `cut::shuffles` decides, and puts two leaves under the join (`exec::fragment::shuffled_rows`); what was below them are fragments of their own,
//!    which publish their rows. `start` has the nodes run these, before the join's own fragment leaves.
//! 2. On a node, `exec::shuffle::publish` spreads the rows of a fragment over numbered streams, by DataFusion's own exchange, and
//!    holds them for whoever fetches them.
//! 3. `fetch` stands where the leaf stood: it asks all who publish for its stream.
//!
//! Which node a row goes to. The exchange has `nodes × width` streams, by the very hash by which DataFusion spreads rows
//! inside a process: `hash % (nodes * width)`. Node `n` takes the streams from `n * width` on, so its own stream
//! `p` holds exactly the rows that DataFusion's exchange of that width would put there (`hash % width == p`): whatever
//! else of the plan relies on that exchange stays right.
//!
//! Why nobody waits for ever. Suppose a reader waits for rows of an exchange. Then its stream is empty at some
//! producer that has not ended, and DataFusion's exchange holds its inputs up only while no stream is empty: so that
//! producer goes on, whatever other readers do, until it waits for rows itself, of an exchange below it. Below the last are
//! scans, which wait for nobody: fragments of a shuffle take no turns (`admission`), and gRPC calls between nodes share no
//! window that those which rest could use up (`network::wire`). In what order a reader takes its inputs plays no part.
//!
//! What that costs. Rows for readers that are busy elsewhere pile up while another reads on. They count as memory of
//! the query and spill, as in DataFusion's exchanges; when all readers rest, so do the scans.
//!
//! Nothing outlives a statement: it holds the answer of every fragment that publishes, and dropping one drops the rows.
//!
//! The rows of a shared subplan are published in the same way, but stay on their nodes ([`Publication`]).

use super::build_side::{CollectedExec, Seen};
use super::remote::{RemoteExec, Work, request};
use super::runtime_inputs::{Dispatch, Outcome};
use crate::context::Scope;
use datafusion::common::runtime::SpawnedTask;
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::TaskContext;
use exec::fragment::shuffled_rows::ShuffledRows;
use exec::shuffle::{SharedTask, SpoolExec};
use functions::error::raise;
use futures::future::try_join_all;
use futures::{FutureExt, StreamExt};
use proto::{Error, FragmentMessage, FragmentStream, NodeAddress, NodeName, PublishingNode, Shuffle, ShuffledInput};
use resources::queue::Meter;
use resources::shared::Shared;
use semantics::plans::Plan;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

/// Counts the exchanges of this process.
static EXCHANGES: AtomicU64 = AtomicU64::new(1);

/// What a fragment reads of others.
#[derive(Debug, Clone)]
pub(crate) struct ExchangeInput {
    /// Of the leaf that reads it.
    pub number: u32,
    /// A [`RemoteExec`] whose fragment publishes.
    pub producer: Plan,
    /// Each has as many streams as the leaf, in this order.
    pub readers: Vec<NodeName>,
    pub width: usize,
    /// The leaf stands for DataFusion's exchange, too.
    pub exchanges: bool,
    /// A [`CollectedExec`] over the same rows: if it finds few, they are not shuffled.
    pub few: Option<Plan>,
}

impl ExchangeInput {
    /// `None` when `rows` is a node's, or reads a shared subplan.
    pub fn of(rows: &ShuffledRows) -> Option<ExchangeInput> {
        let from = rows.from.as_ref().filter(|from| from.publication.is_none())?;
        Some(ExchangeInput {
            number: rows.input,
            producer: Arc::clone(&from.producer),
            readers: from.shards.nodes.iter().cloned().collect(),
            width: rows.streams(),
            exchanges: from.exchanges,
            few: from.few.clone(),
        })
    }

    pub fn producer(&self) -> &RemoteExec {
        self.producer.downcast_ref().expect("rows are published by what nodes run")
    }

    pub fn few(&self) -> Option<&CollectedExec> {
        self.few.as_ref().map(|few| few.downcast_ref().expect("rows that may be few are collected"))
    }

    /// Whether its rows turned out to be few.
    pub fn is_few(&self) -> bool {
        self.few().is_some_and(|few| matches!(few.collected.known(), Some(Seen::All(_))))
    }
}

type Starting = SharedTask<Option<Arc<Started>>>;

/// A shared subplan whose rows stay on the nodes that compute them. Its fragment publishes them when the first reader leaves, and each
/// reader takes those of its own node. The nodes keep them until the coordinator drops the last fragment that could read them.
///
/// If the fragment does not leave, the coordinator keeps the rows instead, and each reader is cut again.
#[derive(Debug)]
pub(crate) struct Publication {
    pub input: ExchangeInput,
    /// With the fragment's inputs, which are needed again if it does not leave.
    starting: OnceLock<(Starting, Shared<Work>)>,
}

impl Publication {
    pub fn new(input: ExchangeInput) -> Publication {
        Publication { input, starting: OnceLock::new() }
    }

    /// `None` if `rows` are those of a shuffle.
    pub fn of(rows: &ShuffledRows) -> Option<Arc<Publication>> {
        rows.from.as_ref()?.publication.clone()?.downcast().ok()
    }

    /// Gives `None` if the fragment does not leave.
    pub fn started(&self, context: &Arc<TaskContext>, scope: &Arc<Scope>) -> Starting {
        let begin = || {
            let inputs = self.input.producer().wait_for_inputs(context);
            let (resolving, input, scope) = (inputs.clone(), self.input.clone(), Arc::clone(scope));
            let starting = async move {
                let dispatch = resolving.await.map_err(DataFusionError::Shared)?;
                if matches!(*dispatch, Dispatch::Instead { .. }) {
                    return Ok(None);
                }
                start(&input, dispatch, &scope).await.map(|started| Some(Arc::new(started)))
            };
            (SharedTask::spawn(starting.boxed()), inputs)
        };
        self.starting.get_or_init(begin).0.clone()
    }

    pub fn has_stayed(&self) -> bool {
        matches!(self.input.producer().outcome(), Some(Outcome::Instead(_)))
    }
}

/// An exchange at work. Dropping it ends what publishes.
pub(crate) struct Started {
    input: ExchangeInput,
    exchange: u64,
    /// `None` if each reader takes all that its own node publishes.
    sources: Option<Vec<NodeAddress>>,
    _publishing: Vec<SpawnedTask<()>>,
    /// What the publishing fragments themselves read.
    _below: Arc<Dispatch>,
}

impl fmt::Debug for Started {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Started").field("exchange", &self.exchange).finish_non_exhaustive()
    }
}

impl Started {
    /// What one of the readers is told; nothing for a node that is none.
    pub fn for_node(&self, node: &NodeName) -> ShuffledInput {
        let ExchangeInput { number: input, width, ref readers, .. } = self.input;
        let Some(own) = readers.iter().position(|reader| reader == node) else {
            return ShuffledInput { input, exchange: self.exchange, streams: Vec::new(), sources: Vec::new() };
        };
        let Some(sources) = &self.sources else {
            return ShuffledInput {
                input,
                exchange: self.exchange,
                streams: (0..).take(width).collect(),
                sources: vec![PublishingNode::Here],
            };
        };
        let streams = (own * width..(own + 1) * width)
            .map(|stream| u32::try_from(stream).expect("streams of all nodes together are fewer than four billion"));
        let sources = sources.iter().map(|source| match source.identity.name == *node {
            true => PublishingNode::Here,
            false => PublishingNode::Peer(source.clone()),
        });
        let (streams, sources) = (streams.collect(), sources.collect());
        ShuffledInput { input, exchange: self.exchange, streams, sources }
    }
}

/// Has the nodes of `input`'s fragment publish. On return everything can be fetched. A shuffle computes nothing before.
///
/// # Errors
/// When one of them does not take its fragment.
pub(crate) async fn start(input: &ExchangeInput, dispatch: Arc<Dispatch>, scope: &Scope) -> Result<Started> {
    let Dispatch::Sent { bytes, values, parts, inputs, .. } = dispatch.as_ref() else {
        unreachable!("what the coordinator runs itself is not published");
    };
    let remote = input.producer();
    let names = parts.iter().map(|part| part.node.clone()).collect::<Vec<_>>();
    let apart = || raise(Error::internal("nodes that do not find each other were to shuffle"));
    let is_shuffled = !remote.fragment.plan.is::<SpoolExec>();
    let sources = is_shuffled.then(|| scope.context.nodes.addresses(&names).ok_or_else(apart)).transpose()?;
    let exchange = scope.context.query.exchange(EXCHANGES.fetch_add(1, Ordering::Relaxed));
    let publishing = parts.iter().enumerate().map(|(at, part)| async move {
        let failed = |error: Error| raise(error.on_node(&part.node));
        let inputs = inputs.iter().map(|input| input.for_node(&part.node)).collect();
        let shuffle = Shuffle { publishes: Some(exchange), inputs };
        let request = request(&part.node, bytes.clone(), values.clone(), part.scans.clone(), shuffle, scope);
        let node = scope.context.nodes.node(&part.node).map_err(failed)?;
        let messages = node.execute(request).await.map_err(failed)?;
        Ok::<_, DataFusionError>(SpawnedTask::spawn(ended(messages, remote.clone(), at, scope.meter.get().cloned())))
    });
    let _publishing = try_join_all(publishing).await?;
    Ok(Started { input: input.clone(), exchange, sources, _publishing, _below: dispatch })
}

/// Waits until all was fetched. What goes wrong, those who fetch are told as well, and better.
async fn ended(mut messages: FragmentStream, remote: RemoteExec, part: usize, meter: Option<Arc<Meter>>) {
    while let Some(message) = messages.next().await {
        match message {
            // Whoever waits for these rows is another node.
            Ok(FragmentMessage::Metrics(metrics, traffic)) => _ = remote.answered(part, &metrics, 0, traffic),
            Ok(FragmentMessage::Memory(share)) => meter.iter().for_each(|meter| meter.note(share)),
            Ok(FragmentMessage::Batch(_)) => {}
            Err(error) => tracing::debug!(%error, "a fragment that publishes has failed"),
        }
    }
}
