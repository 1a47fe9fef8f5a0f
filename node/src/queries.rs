//! Fragments at work: each is a task on the node's query threads, watched by the stream it fills. Those that are not
//! short take turns (`resources::AdmissionControl`). A light one begins on its caller's thread (`proto::in_place`), and becomes
//! such a task only if it does not end at once.
//!
//! Calls that write, commit, or ask how the node is, are on other threads and never wait for these.

use exec::Executor;
use futures::{FutureExt, StreamExt, poll, stream};
use proto::budget::Pressure;
use proto::{Clock, Error, FetchRequest, FragmentMessage, FragmentRequest, FragmentStream, Result};
use resources::{Admission, AdmissionControl, Task, Unread, Workers, bytes_of};
use std::collections::VecDeque;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};

/// Messages that leave together when they are ready together: the only batch of a short answer, and its metrics.
const MESSAGES_TOGETHER: usize = 2;
/// How often a fragment's messages may wait for their receiver: once on their way, once behind these.
const MESSAGES_AHEAD: usize = 2;
/// Nobody takes the rows: whoever reads as fast as they come keeps its turn.
const PARK_AFTER: Duration = Duration::from_millis(10);
/// One that waits for the disk shall not keep everybody waiting.
const SLOTS_MIN: usize = 2;

/// A larger plan is not decoded in place, and after so many bytes of rows a fragment moves to the query threads.
const IN_PLACE_BYTES_MAX: usize = 32 << 10;

/// Fragments that may wait for their turn to compute.
const WAITING_MAX: usize = 512;

/// Ended when dropped: running fragments are cut off.
pub(crate) struct Queries {
    executor: Arc<Executor>,
    admission_control: Arc<AdmissionControl>,
    workers: Workers,
    /// Each answer holds a clone.
    answers: Arc<()>,
}

impl Queries {
    /// `threads` compute, and as many fragments that are not short; `readers` at most block on the disk at the same time.
    pub(crate) fn new(
        executor: Executor,
        threads: usize,
        readers: usize,
        clock: Arc<dyn Clock>,
    ) -> io::Result<Queries> {
        let admission_control = Arc::new(AdmissionControl::new(threads.max(SLOTS_MIN), WAITING_MAX, clock));
        Ok(Queries {
            executor: Arc::new(executor),
            admission_control,
            answers: Arc::default(),
            workers: Workers::new(threads, readers, storage::set_nice)?,
        })
    }

    pub(crate) fn start(&self, request: FragmentRequest) -> FragmentStream {
        self.run(self.admission(), move |executor, admission| executor.start_in(&request, None, Some(admission)))
            .messages()
    }

    /// As `start`, for a fragment that is expected to be brief.
    pub(crate) fn start_brief(&self, request: FragmentRequest) -> FragmentStream {
        if request.values.len() > IN_PLACE_BYTES_MAX {
            return self.start(request);
        }
        let (mut known, is_small) = (None, request.plan.len() + request.values.len() <= IN_PLACE_BYTES_MAX);
        let begin = || {
            known = self.executor.decoded(&request).ok();
            let light = known.clone().filter(|known| known.begins_in_place())?;
            if let Some(answer) = self.executor.answer(&request, &light) {
                return Some(answer);
            }
            let admission = self.admission();
            let mut rest = self.executor.start_in(&request, Some(light), Some(&admission)).ok()?;
            let first = first_messages(&mut rest);
            Some(match first.last().is_some_and(is_last) {
                true => stream::iter(first).boxed(),
                false => self.run(admission, move |_, _| Ok(stream::iter(first).chain(rest).boxed())).messages(),
            })
        };
        let begun = if is_small { self.workers.attempt(begin) } else { None };
        if let (None, Some(known)) = (&begun, &known) {
            known.note_given_up();
        }
        begun.flatten().unwrap_or_else(|| {
            let start = move |executor: &Executor, admission: &Arc<Admission>| {
                let known = known.or_else(|| executor.decoded(&request).ok());
                let answer = known.as_ref().and_then(|known| executor.answer(&request, known));
                answer.map_or_else(|| executor.start_in(&request, known, Some(admission)), Ok)
            };
            self.run(self.admission(), start).messages()
        })
    }

    fn admission(&self) -> Arc<Admission> {
        Arc::new(self.admission_control.admission())
    }

    /// On return the rows can be fetched. Those of a shared subplan are kept after the last message, until the stream is dropped.
    pub(crate) async fn publish(&self, request: FragmentRequest) -> Result<FragmentStream> {
        let answer = self.started(move |executor| executor.start(&request)).await?;
        Ok(Answer { waits_for_task: true, ..answer }.messages())
    }

    /// On return the rows are taken; whoever does not want them drops the stream.
    pub(crate) async fn fetch(&self, request: FetchRequest) -> Result<FragmentStream> {
        self.started(move |executor| executor.fetch(&request)).await.map(Answer::messages)
    }

    async fn started(
        &self,
        start: impl FnOnce(&Executor) -> Result<FragmentStream> + Send + 'static,
    ) -> Result<Answer> {
        let (started, waiting) = oneshot::channel();
        let mut answer = self.run(self.admission(), move |executor, _| {
            let stream = start(executor)?;
            // Whoever waited may be gone, and with it the stream.
            started.send(()).ok();
            Ok(stream)
        });
        match waiting.await {
            Ok(()) => Ok(answer),
            Err(_) => match answer.next().await {
                Some(Err(error)) => Err(error),
                _ => Err(Error::internal("a fragment ended before it began")),
            },
        }
    }

    fn run(
        &self,
        admission: Arc<Admission>,
        start: impl FnOnce(&Executor, &Arc<Admission>) -> Result<FragmentStream> + Send + 'static,
    ) -> Answer {
        let (messages, received) = mpsc::channel(MESSAGES_AHEAD);
        let executor = Arc::clone(&self.executor);
        let unread = executor.unread();
        let waiting = Arc::clone(&unread);
        let work = Box::pin(async move {
            if let Err(error) = run(&executor, start, &admission, &messages, &waiting).await {
                messages.send((vec![Err(error)], 0)).await.ok();
            }
        });
        let task = self.workers.start(work);
        Answer {
            received,
            unread,
            ready: VecDeque::new(),
            task,
            ended: false,
            waits_for_task: false,
            _counted: Arc::clone(&self.answers),
        }
    }

    /// Whether nobody waits for the rows of a fragment.
    pub(crate) fn is_idle(&self) -> bool {
        Arc::strong_count(&self.answers) == 1
    }

    /// Cuts running fragments off. Does not wait for threads that read from the disk.
    pub(crate) fn stop(&self) {
        self.workers.stop();
    }
}

type Message = Result<FragmentMessage>;
/// Messages that leave together, and what their rows take.
type Together = (Vec<Message>, usize);

fn is_last(message: &Message) -> bool {
    matches!(message, Err(_) | Ok(FragmentMessage::Metrics(..)))
}

/// The messages that come without a wait.
fn first_messages(stream: &mut FragmentStream) -> Vec<Message> {
    let (mut messages, mut bytes) = (Vec::new(), 0);
    while bytes <= IN_PLACE_BYTES_MAX
        && !messages.last().is_some_and(is_last)
        && let Some(message) = stream.next().now_or_never().flatten()
    {
        if let Ok(FragmentMessage::Batch(batch)) = &message {
            bytes += bytes_of(batch);
        }
        messages.push(message);
    }
    messages
}

async fn run(
    executor: &Executor,
    start: impl FnOnce(&Executor, &Arc<Admission>) -> Result<FragmentStream>,
    admission: &Arc<Admission>,
    messages: &mpsc::Sender<Together>,
    unread: &Unread,
) -> Result<()> {
    let mut stream = start(executor, admission)?.ready_chunks(MESSAGES_TOGETHER);
    while let Some(together) = stream.next().await {
        let failed = together.iter().any(Result::is_err);
        let batches = together.iter().filter_map(|message| match message {
            Ok(FragmentMessage::Batch(batch)) => Some(bytes_of(batch)),
            _ => None,
        });
        let bytes = batches.sum();
        let mut sent = pin!(async {
            unread.enter(bytes).await;
            messages.send((together, bytes)).await
        });
        let taken = match poll!(&mut sent) {
            Poll::Ready(taken) => taken,
            Poll::Pending => match tokio::time::timeout(PARK_AFTER, &mut sent).await {
                Ok(taken) => taken,
                Err(_) => {
                    admission.count_as_unread(Pressure::now)?;
                    admission.park();
                    let taken = sent.await;
                    admission.resume();
                    taken
                }
            },
        };
        if failed || taken.is_err() {
            break;
        }
    }
    Ok(())
}

/// The receiving end; dropping it aborts the task, and with it everything the plan runs.
struct Answer {
    received: mpsc::Receiver<Together>,
    unread: Arc<Unread>,
    ready: VecDeque<Message>,
    task: Task,
    _counted: Arc<()>,
    /// The last message was given out.
    ended: bool,
    /// The stream ends with the task, and not with the last message.
    waits_for_task: bool,
}

impl Answer {
    fn messages(self) -> FragmentStream {
        stream::unfold(self, |mut answer| async move { Some((answer.next().await?, answer)) }).boxed()
    }

    async fn next(&mut self) -> Option<Message> {
        if self.ended {
            if self.waits_for_task {
                self.received.recv().await;
            }
            return None;
        }
        if self.ready.is_empty()
            && let Some((messages, bytes)) = self.received.recv().await
        {
            self.unread.leave(bytes);
            self.ready.extend(messages);
        }
        let message = match self.ready.pop_front() {
            Some(message) => message,
            None => Err(self.cut_off().await),
        };
        self.ended = is_last(&message);
        Some(message)
    }

    /// The task is gone without a last message.
    async fn cut_off(&mut self) -> Error {
        self.task.cut_off().await.unwrap_or_else(|| Error::internal("a fragment ended without its last message"))
    }
}
