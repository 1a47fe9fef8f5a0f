//! Removing a server, and choosing the voters. Each call commits a wish, and then waits while the leader carries it out.

use crate::arguments::{Arguments, void};
use crate::host::{Host, wait};
use catalog::{CatalogChange, ServerChange};
use cluster::admin::ReplicaGoal;
use ddl::errors::{invalid_value, wrong_state};
use pgcatalog::Row;
use proto::Result;
use service::Notice;

/// It can be repeated, which it must be when the leader changes under it.
pub fn remove(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    check_call(host, "remove_server()", "remove servers")?;
    let (number, is_leaving) = (number(args.int("server")?)?, args.bool("remove", true));
    if is_leaving && host.catalog().servers().was_removed(number) {
        host.notice(Notice::notice(format!("server {number} has already been removed")));
        return Ok(vec![void()]);
    }
    let change = CatalogChange::Server(ServerChange::SetLeaving { number, is_leaving });
    wait(host.session.cluster().change(vec![change]))?;
    host.afterwards.goals.extend(is_leaving.then_some(ReplicaGoal::Removed(number)));
    Ok(vec![void()])
}

pub fn set_voters(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    check_call(host, "set_voters()", "choose the voters")?;
    let given = args.argument("servers").into_iter().flat_map(|array| array.value.elements().iter());
    let mut numbers = given.map(|value| number(value.as_int())).collect::<Result<Vec<_>>>()?;
    numbers.sort_unstable();
    let catalog = host.catalog();
    // A choice that has given way to zones so far is a new one too.
    let gives_way =
        !catalog.servers().choice_overrides_zones() && catalog.servers().all().any(|one| one.zone.is_some());
    if gives_way || catalog.servers().chosen() != numbers {
        let status = wait(host.session.cluster().status(None))?;
        if let Some(down) = status.members.iter().find(|one| !one.up && !one.is_voter && numbers.contains(&one.member))
        {
            return Err(wrong_state(format!("server {} is down, and cannot become a voter", down.member)));
        }
    }
    let change = CatalogChange::Server(ServerChange::ChooseVoters(numbers.clone()));
    wait(host.session.cluster().change(vec![change]))?;
    host.afterwards.goals.push(ReplicaGoal::Voters(numbers));
    Ok(vec![void()])
}

fn check_call(host: &mut Host<'_>, function: &str, action: &str) -> Result<()> {
    host.session.caller().check_no_block(function)?;
    host.session.check_writable(function)?;
    host.check_superuser(action)?;
    if host.catalog().servers().is_empty() {
        return Err(wrong_state(format!("{function} needs a cluster of `seriatim server` processes"))
            .hint("`seriatim server --advertise HOST` can take over the data directory of `seriatim embedded`."));
    }
    Ok(())
}

fn number(given: Option<i64>) -> Result<u64> {
    let number = given.and_then(|number| u64::try_from(number).ok());
    number.ok_or_else(|| invalid_value("a server's number cannot be NULL or negative"))
}
