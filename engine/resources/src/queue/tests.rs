//! The rules of the queue on a simulated processor and clock.

use super::core::{LARGE_IDLE_AFTER, PATIENCE, TRIAL_TIME, TRIALS_MAX, WHOLE};
use super::*;
use dice::{Dice, seeds};

const PLACES: u32 = 16;
const STEP: Duration = Duration::from_millis(50);
/// The units of work that all running queries share in a step.
const STEP_WORK: u32 = 500;
const ENDLESS: u32 = u32::MAX;

/// Its memory grows evenly during its first 1,000 units of work.
#[derive(Clone, Default)]
struct Client {
    arrives: Duration,
    shape: u64,
    work: u32,
    memory: u32,
    has_effects: bool,
    /// Halfway, its reader stops asking until this client has ended.
    waits_for: Option<usize>,
    id: Option<u64>,
    done: u32,
    peak: u32,
    restarts_count: u32,
    ended: Option<Duration>,
}

#[derive(Debug, Default)]
struct Totals {
    work: u32,
    running_max: usize,
    memory_max: u32,
}

fn client(shape: u64, work: u32, memory: u32) -> Client {
    Client { shape, work, memory, ..Client::default() }
}

fn is_blocked(own: &Client, all: &[Client]) -> bool {
    own.done >= own.work / 2 && own.waits_for.is_some_and(|other| all[other].ended.is_none())
}

/// Runs until all but the endless clients have ended.
fn simulate(clients: &mut [Client]) -> Totals {
    let (mut core, mut totals) = (Core::new(PLACES, || Pressure::Low), Totals::default());
    for now in (0..20_000).map(|step| STEP * step) {
        core.schedule(now);
        let ids =
            clients.iter().filter(|own| own.ended.is_none() && !is_blocked(own, clients)).filter_map(|own| own.id);
        let running_count = ids.filter(|id| core.stage(*id) != Stage::Waiting).count() as u32;
        let (work, mut held) = (STEP_WORK / running_count.max(1), Vec::new());
        for at in 0..clients.len() {
            let is_blocked = is_blocked(&clients[at], clients);
            let own = &mut clients[at];
            if own.arrives > now || own.ended.is_some() || is_blocked {
                continue;
            }
            let profile = Profile { shape: own.shape, values: 0, is_repeatable: !own.has_effects };
            let id = *own.id.get_or_insert_with(|| core.enqueue(profile, Arc::default()));
            if own.waits_for.is_some() {
                core.expect_pauses(id, now);
            }
            if core.stage(id) == Stage::Waiting {
                continue;
            }
            let work = work.min(own.work - own.done);
            (own.done, totals.work) = (own.done + work, totals.work + work);
            let memory = own.memory * own.done.min(1000) / 1000;
            own.peak = own.peak.max(memory);
            held.push(memory);
            let has_answered = own.done == own.work;
            let progress = Progress { profile: Some(profile), peak: own.peak, has_answered, ..Progress::default() };
            if core.report(id, progress, now) {
                assert!(!own.has_effects && !has_answered);
                (own.done, own.restarts_count) = (0, own.restarts_count + 1);
            } else if has_answered {
                core.leave(id, now);
                own.ended = Some(now);
            }
        }
        totals.running_max = totals.running_max.max(held.len());
        totals.memory_max = totals.memory_max.max(held.iter().sum());
        if clients.iter().all(|client| client.ended.is_some() || client.work == ENDLESS) {
            return totals;
        }
    }
    panic!("a query never ends");
}

#[test]
fn a_burst_of_large_queries_fits_into_memory_and_ends_in_order_with_little_waste() {
    for shapes_count in [1, 200] {
        let mut clients = (0..200).map(|at| client(at % shapes_count, 2000, WHOLE / 5)).collect::<Vec<_>>();
        let totals = simulate(&mut clients);
        assert!(totals.work < 200 * 2000 * 11 / 10 && totals.memory_max < WHOLE * 3 / 2, "{totals:?}");
        assert!(clients.is_sorted_by_key(|client| client.ended));
    }
}

#[test]
fn a_short_query_passes_a_burst_of_any_kind() {
    for (memory, has_effects) in [(0, false), (WHOLE / 5, false), (0, true), (WHOLE / 5, true)] {
        let mut clients = (0..100).map(|at| Client { has_effects, ..client(at, 2000, memory) }).collect::<Vec<_>>();
        clients.push(Client { arrives: STEP * 20, ..client(100, 10, 0) });
        let totals = simulate(&mut clients);
        assert!(clients[100].ended.unwrap() <= STEP * 20 + 2 * TRIAL_TIME);
        // Those that end in a step are counted with their successors.
        assert!(totals.running_max <= 2 * (PLACES as usize + TRIALS_MAX), "{totals:?}");
    }
}

#[test]
fn queries_that_wait_for_the_last_in_the_queue_let_it_run() {
    let mut clients = vec![Client { waits_for: Some(10), ..client(0, 2000, WHOLE) }; 10];
    clients.push(client(0, 2000, WHOLE));
    simulate(&mut clients);
    assert!(clients[10].ended.unwrap() < 15 * LARGE_IDLE_AFTER);
}

#[test]
fn endless_queries_delay_the_others_only_once() {
    for (count, memory) in [(1, WHOLE), (PLACES as usize, 0)] {
        let mut clients = vec![client(0, ENDLESS, memory); count];
        clients.extend(vec![Client { arrives: STEP * 10, ..client(1, 300, memory) }; 5]);
        simulate(&mut clients);
        assert!(clients.iter().filter_map(|client| client.ended).all(|ended| ended < 2 * PATIENCE));
    }
}

#[test]
fn a_query_that_ran_out_of_memory_beside_others_runs_once_more_alone() {
    let (mut core, now) = (Core::new(PLACES, || Pressure::Low), Duration::ZERO);
    let [other, own] = [(); 2].map(|()| core.begin(false, Arc::default(), now));
    let profile = Some(Profile { shape: 0, values: 0, is_repeatable: true });
    let large = Progress { profile, peak: 10, ..Progress::default() };
    assert!(!core.report(other, large, now));
    assert!(core.report(own, Progress { is_out_of_memory: true, ..large }, now));
    core.schedule(now);
    assert_eq!(core.stage(own), Stage::Waiting);
    core.report(other, Progress { has_answered: true, ..large }, now);
    core.leave(other, now);
    assert_eq!(core.stage(own), Stage::Running);
    core.begin(false, Arc::default(), now);
    assert!(!core.report(own, Progress { is_out_of_memory: true, ..large }, now));
}

#[test]
fn a_stalled_machine_frees_no_places() {
    let mut core = Core::new(1, || Pressure::Low);
    core.begin(false, Arc::default(), Duration::ZERO);
    let next = core.enqueue(Profile { shape: 0, values: 0, is_repeatable: true }, Arc::default());
    core.schedule(2 * LARGE_IDLE_AFTER);
    assert_eq!(core.stage(next), Stage::Trial);
}

#[test]
fn under_pressure_queries_begin_one_at_a_time_and_unread_results_are_limited() {
    let mut core = Core::new(2, || Pressure::High);
    let profile = Profile { shape: 0, values: 0, is_repeatable: true };
    let ids = [(); 8].map(|()| core.enqueue(profile, Arc::default()));
    for (round, id) in ids[..3].iter().enumerate() {
        let now = PATIENCE * round as u32;
        core.schedule(now);
        assert_eq!(ids.iter().filter(|id| core.stage(**id) == Stage::Running).count(), round + 1);
        assert_eq!(core.has_too_many_unread(now), round == 2);
        core.report(*id, Progress { has_answered: true, ..Progress::default() }, now);
    }
}

#[test]
fn in_any_mix_every_query_ends_after_few_restarts() {
    for dice in seeds(30).map(Dice::new) {
        let clients = (0..60).map(|at: u32| Client {
            arrives: STEP * dice.below(40),
            has_effects: dice.below(4) == 0,
            waits_for: (at < 59 && dice.below(4) == 0).then(|| (at + 1 + dice.below(59 - at)) as usize),
            ..client(dice.below(5), 10 << dice.below(10), WHOLE >> dice.below(14))
        });
        let mut clients = clients.chain([client(0, ENDLESS, WHOLE / 2)]).collect::<Vec<_>>();
        simulate(&mut clients);
        assert!(clients.iter().all(|client| client.restarts_count <= WHOLE.ilog2() + 2));
    }
}
