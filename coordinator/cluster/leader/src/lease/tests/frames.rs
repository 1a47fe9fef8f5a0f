//! Both ends of a lease in one process. The tests pass each frame on by hand.

use crate::lease::messages::{ToLeader, append, take};
use crate::lease::remote::RemoteLeader;
use crate::lease::serving::serve;
use crate::lease::testing::{World, insert};
use bytes::Bytes;
use cluster::leader::{Leader, Request};
use cluster::locks::{Mode, Object, Owner, Term, Wanted};
use cluster::testing::{DEVICES, fixed_clock};
use cluster::{ClusterOptions, Mirror};
use futures::FutureExt;
use proto::frames::FramePipe;
use proto::{Error, SqlState};
use std::sync::Arc;
use tokio::task::JoinHandle;

struct Line {
    mirror: Arc<Mirror>,
    remote: RemoteLeader,
    gateway: FramePipe,
    leader: FramePipe,
    serving: JoinHandle<Error>,
}

impl Line {
    async fn to(world: &World) -> Line {
        let (lease, welcome) = world.sequencer().join(2).await.unwrap();
        let welcome = take(&mut &append(Vec::new(), &welcome).unwrap()[..]).unwrap();
        let mirror =
            Mirror::join(welcome, Arc::new(fixed_clock()), world.network.clone(), ClusterOptions::default()).unwrap();
        let ((near, gateway), (leader, far)) = (FramePipe::pair(), FramePipe::pair());
        let remote = RemoteLeader::start(Arc::clone(&mirror), near, Box::pin(std::future::pending()));
        Line { mirror, remote, gateway, leader, serving: tokio::spawn(serve(lease, far)) }
    }
}

/// Skips heartbeats.
async fn next_frame(from: &mut FramePipe) -> Bytes {
    loop {
        let frame = from.receiver.receive().await.unwrap();
        if !frame.is_empty() {
            return frame;
        }
    }
}

async fn pass(from: &mut FramePipe, to: &mut FramePipe) -> Bytes {
    let frame = next_frame(from).await;
    to.sender.send(frame.clone()).await.unwrap();
    frame
}

fn wanted(owner: u64) -> Wanted {
    Wanted { owner: Owner(owner), object: Object::Job(1), mode: Mode::Exclusive, term: Term::Session }
}

fn lock(owner: u64) -> Request {
    Request::Lock { wanted: wanted(owner), patience: None, limit: None }
}

#[tokio::test]
async fn a_sync_is_never_answered_by_a_request_that_left_before_it() {
    let (world, leading, table) = World::with_table(1).await;
    let Line { mirror, remote, mut gateway, mut leader, .. } = Line::to(&world).await;
    let early = remote.sync();
    pass(&mut gateway, &mut leader).await;
    let outdated = next_frame(&mut leader).await;
    let seq = insert(&leading, &table, &DEVICES).await.1.unwrap();
    let (mut late, later) = (remote.sync(), remote.sync());
    gateway.sender.send(outdated).await.unwrap();
    early.await.unwrap();
    assert!((&mut late).now_or_never().is_none());

    let shared = pass(&mut gateway, &mut leader).await;
    assert_eq!(shared, append(Vec::new(), &ToLeader::Sync).unwrap());
    pass(&mut leader, &mut gateway).await;
    late.await.unwrap();
    assert_eq!((mirror.snapshot(), mirror.catalog().all_chunks().count()), (seq, 2));
    later.await.unwrap();
}

#[tokio::test]
async fn a_cancelled_request_leaves_no_lock_and_no_place_in_the_queue() {
    let (world, leading, _) = World::with_table(2).await;
    let Line { remote, mut gateway, mut leader, .. } = Line::to(&world).await;
    let (granted, waiting) = (remote.call(lock(1)), remote.call(lock(2)));
    pass(&mut gateway, &mut leader).await;
    let too_late = next_frame(&mut leader).await;
    assert_eq!(leading.locks().everything().unwrap(), [(wanted(1), true), (wanted(2), false)]);
    drop((granted, waiting));
    let again = remote.call(lock(1));
    gateway.sender.send(too_late).await.unwrap();
    pass(&mut gateway, &mut leader).await;
    tokio::select! {
        answer = again => assert!(answer.is_ok()),
        () = async { loop { pass(&mut leader, &mut gateway).await; } } => {}
    }
    assert!(leading.locks().release(Owner(1), &Object::Job(1), Mode::Exclusive, Term::Session));
    assert!(leading.locks().everything().unwrap().is_empty());
}

#[tokio::test]
async fn an_invalid_frame_ends_the_lease_with_its_locks_and_calls() {
    let (world, leading, _) = World::with_table(3).await;
    let Line { mirror, remote, mut gateway, mut leader, serving } = Line::to(&world).await;
    let unanswered = remote.call(lock(1));
    pass(&mut gateway, &mut leader).await;
    leader.sender.send(Bytes::from_static(&[99])).await.unwrap();
    assert_eq!(serving.await.unwrap().code, SqlState::PROTOCOL_VIOLATION);
    leading.locks().acquire(wanted(2), None).await.unwrap();

    drop(gateway);
    let error = unanswered.await.err().unwrap();
    assert_eq!(mirror.check(), Err(error));
    assert!(remote.sync().await.is_err() && remote.call(lock(1)).await.is_err());
}
