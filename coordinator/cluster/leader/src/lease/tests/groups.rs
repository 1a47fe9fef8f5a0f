//! When writes form a group, and what becomes of it when one of them withdraws.

use futures::future::join_all;
use gateway::groups::{Group, Queues, Reach, Ticket};
use proto::{Clock, Error, ManualClock, Result, SqlState};
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

const REACH: Reach = Reach { nodes_count: 3, members_min: 2 };

struct Gateway {
    queues: Queues<(), u32, u32>,
    clock: Arc<ManualClock>,
}

impl Gateway {
    fn new() -> Gateway {
        Gateway { queues: Queues::default(), clock: Arc::new(ManualClock::at(0)) }
    }

    fn enter(&self, reach: Reach) -> Ticket<u32, u32> {
        self.queues.enter((), reach, &(Arc::clone(&self.clock) as Arc<dyn Clock>))
    }

    /// Three of six active writes join. The first one withdraws while the group is staged, if it `withdraws`.
    async fn join_three(&self, withdraws: bool, committed: Result<()>) -> Vec<Result<Option<u32>>> {
        let (mut tickets, tokens) = ([(); 6].map(|()| self.enter(REACH)), [(); 3].map(|()| CancellationToken::new()));
        let carry = async |group: Group<u32, u32>| {
            let staging = async {
                if withdraws {
                    tokens[0].cancel();
                    std::future::pending::<()>().await;
                }
                Ok(group.works.iter().map(|work| 10 * work).collect::<Vec<_>>())
            };
            if let Some(answers) = group.stage(staging).await {
                group.answer(committed.clone().map(|()| answers));
            }
        };
        let members = tickets.iter_mut().zip(&tokens).zip(1..);
        join_all(members.map(|((ticket, token), work)| ticket.join(work, 0, token, &carry))).await
    }
}

#[test]
fn a_lone_client_has_no_company_even_after_a_crowd() {
    let gateway = Gateway::new();
    assert!((0..10).all(|_| !gateway.enter(REACH).has_company()));
    let crowd = [(); 4].map(|()| gateway.enter(REACH));
    assert_eq!(crowd.map(|ticket| ticket.has_company()), [false, false, true, true]);
    gateway.clock.set_elapsed_secs(2);
    assert!(!gateway.enter(REACH).has_company());
}

#[test]
fn writes_that_are_held_up_stop_counting() {
    let gateway = Gateway::new();
    let _blocked = [(); 20].map(|()| gateway.enter(REACH));
    gateway.clock.set_elapsed_secs(2);
    assert!(!gateway.enter(REACH).has_company());
}

#[tokio::test]
async fn each_member_gets_its_own_answer() {
    assert_eq!(Gateway::new().join_three(false, Ok(())).await, [10, 20, 30].map(|answer| Ok(Some(answer))));
}

#[tokio::test]
async fn a_member_that_withdraws_sends_all_off_alone() {
    assert_eq!(Gateway::new().join_three(true, Ok(())).await, [Ok(None), Ok(None), Ok(None)]);
}

#[tokio::test]
async fn only_an_unknown_outcome_is_the_error_of_every_member() {
    let (gateway, unknown) = (Gateway::new(), Error::new(SqlState::TRANSACTION_RESOLUTION_UNKNOWN, "unknown"));
    assert_eq!(gateway.join_three(false, Err(unknown.clone())).await, vec![Err(unknown); 3]);
    let (gateway, refused) = (Gateway::new(), Error::new(SqlState::UNIQUE_VIOLATION, "duplicate"));
    assert_eq!(gateway.join_three(false, Err(refused)).await, [Ok(None), Ok(None), Ok(None)]);
    assert!([(); 6].map(|()| gateway.enter(REACH)).iter().all(|ticket| !ticket.has_company()), "groups pause");
}
