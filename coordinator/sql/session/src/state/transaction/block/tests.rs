//! The states of a transaction block.

use super::*;

#[test]
fn rollback_takes_settings_back_and_commit_keeps_all_but_local_ones() {
    let mut variables = Variables::default();
    let mut block = Block::default();
    assert!(block.begin(&variables, 0));
    variables.set("work_mem", "8MB").unwrap();
    block.remember_local("TimeZone", &variables);
    variables.set("TimeZone", "Asia/Tokyo").unwrap();
    let mut rolled_back = variables.clone();
    Block { before: Some(Variables::default()), ..Block::default() }.end(Ending::Rollback, &mut rolled_back);
    assert_eq!(rolled_back.show("work_mem").unwrap(), "4MB");
    block.end(Ending::Commit, &mut variables);
    assert_eq!(variables.show("work_mem").unwrap(), "8MB");
    assert_eq!(variables.show("TimeZone").unwrap(), "UTC");
    assert_eq!(block.state, BlockState::Idle);
}

#[test]
fn a_setting_for_good_outlives_a_local_one() {
    let (mut variables, mut block) = (Variables::default(), Block::default());
    block.begin(&variables, 0);
    block.remember_local("work_mem", &variables);
    variables.set("work_mem", "8MB").unwrap();
    variables.set("work_mem", "16MB").unwrap();
    block.forget_local("WORK_MEM");
    block.end(Ending::Commit, &mut variables);
    assert_eq!(variables.show("work_mem").unwrap(), "16MB");
}

#[test]
fn a_chained_block_is_like_the_one_before_and_closes_its_cursors() {
    let (mut variables, mut block) = (Variables::default(), Block::default());
    block.begin(&variables, 0);
    block.set_isolation(Isolation::RepeatableRead).unwrap();
    let (characteristics, generation) = (block.characteristics_to_chain(), block.savepoint_generation());
    block.end(Ending::Commit, &mut variables);
    block.chain(characteristics, generation, &variables, 0);
    assert_eq!((block.state, block.characteristics.isolation), (BlockState::Open, Isolation::RepeatableRead));
    assert!(!block.is_alive(generation) && block.is_alive(block.savepoint_generation()));
    block.set_read_only(true).unwrap();
    block.fail();
    assert_eq!(block.characteristics_to_chain(), characteristics);
}

#[test]
fn a_failed_block_only_ends() {
    let mut block = Block::default();
    block.begin(&Variables::default(), 0);
    block.fail();
    assert_eq!(block.check_usable().unwrap_err().code.as_str(), "25P02");
    assert_eq!(block.ending_of_commit(), Ending::Rollback);
}

#[test]
fn a_savepoint_keeps_settings_and_mends_the_block() {
    let mut variables = Variables::default();
    let mut block = Block::default();
    assert_eq!(block.check_open("SAVEPOINT").unwrap_err().code.as_str(), "25P01");
    block.begin(&variables, 0);
    let open = |block: &mut Block, name: &str, variables: &Variables| {
        block.open_savepoint(name.to_owned(), gateway::Savepoint::START, variables);
        block.savepoint_generation()
    };
    let outer = open(&mut block, "a", &variables);
    variables.set("work_mem", "8MB").unwrap();
    let inner = open(&mut block, "a", &variables);
    variables.set("work_mem", "16MB").unwrap();
    block.fail();
    assert!(block.is_alive(outer) && !block.is_alive(inner), "what was opened behind the last one goes");
    assert_eq!(block.find_savepoint("b").unwrap_err().message, "savepoint \"b\" does not exist");
    let at = block.find_savepoint("a").unwrap();
    block.go_back(at, &mut variables);
    assert_eq!((at, block.state, variables.show("work_mem").unwrap()), (1, BlockState::Open, "8MB".to_owned()));
    assert!(block.is_alive(outer) && !block.is_alive(inner) && block.is_alive(block.savepoint_generation()));
    block.release(1);
    block.go_back(0, &mut variables);
    assert_eq!(variables.show("work_mem").unwrap(), "4MB");
    assert!(block.is_alive(0) && !block.is_alive(outer) && block.is_alive(block.savepoint_generation()));
    block.end(Ending::Commit, &mut variables);
    assert!(!block.has_savepoints() && !block.is_alive(0));
}

#[test]
fn savepoints_between_which_nothing_was_set_share_what_they_keep() {
    let (variables, mut block) = (Variables::default(), Block::default());
    block.begin(&variables, 0);
    for _ in 0..SAVEPOINTS_MAX {
        block.check_room().unwrap();
        block.open_savepoint("s".to_owned(), gateway::Savepoint::START, &variables);
    }
    assert_eq!(Arc::strong_count(&block.savepoints[0].kept), SAVEPOINTS_MAX);
    assert_eq!(block.check_room().unwrap_err().code, SqlState::PROGRAM_LIMIT_EXCEEDED);
}

#[test]
fn begin_makes_an_implicit_transaction_a_block() {
    let mut block = Block::default();
    block.enter(&Variables::default(), 7);
    assert!(block.begin(&Variables::default(), 8));
    assert_eq!((block.state, block.now_us), (BlockState::Open, 7));
    assert!(!block.begin(&Variables::default(), 9));
}
