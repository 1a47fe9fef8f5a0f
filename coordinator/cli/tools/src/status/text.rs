//! A status as people read it: the verdict, the problems, and then the figures.

use chrono::{DateTime, SecondsFormat};
use cluster::status::{BusyChunk, ClusterStatus, Health, NodeReport, OpenDatabase, PolicyReport, Report, age, bytes};

pub(super) fn of(report: &Report) -> String {
    let mut lines = vec![format!("Status: {}", word(report.health))];
    for problem in &report.problems {
        lines.push(format!("  {}: {}", word(problem.severity), problem.message));
        lines.extend((!problem.remedy.is_empty()).then(|| format!("    {}", problem.remedy)));
    }
    let parts = report.status.iter().flat_map(|status| {
        [
            unbound_routines(status),
            open_databases(status),
            uncounted_rows(status),
            advice(status),
            members(status),
            nodes(status),
            slots(status),
            tier(status),
            summary(status),
        ]
    });
    for part in parts.filter(|part| !part.is_empty()) {
        lines.push(String::new());
        lines.extend(part);
    }
    // Users choose some of these names, and a terminal must not take one for a command.
    lines.iter().map(|line| line.replace(char::is_control, " ")).collect::<Vec<_>>().join("\n")
}

/// Their bodies may as well have been written in quotes, so they do not count against the cluster's health.
fn unbound_routines(status: &ClusterStatus) -> Vec<String> {
    let heading = "These SECURITY DEFINER routines follow their callers' search path, even if they were written with \
                   BEGIN ATOMIC or RETURN. Create them again after the upgrade is finalized:";
    let names = status.unbound_routines.iter().map(|name| format!("  {name}"));
    (!status.unbound_routines.is_empty()).then(|| heading.to_owned()).into_iter().chain(names).collect()
}

/// An administrator may have opened them on purpose, so they do not count against the cluster's health.
fn open_databases(status: &ClusterStatus) -> Vec<String> {
    let lines = |OpenDatabase { database, statement }: &OpenDatabase| {
        [
            format!(
                "Database {database} is open: any role can create code in public that others run. To close it, run there:"
            ),
            format!("  {statement}"),
        ]
    };
    status.open_databases.iter().flat_map(lines).collect()
}

/// History is meant to outlive its rows, so this does not count against the cluster's health.
fn uncounted_rows(status: &ClusterStatus) -> Vec<String> {
    let lines = status.uncounted_rows.iter().flat_map(|rows| {
        let (aggregate, database, start, end) = (&rows.aggregate, &rows.database, &rows.start, &rows.end);
        [
            format!("{aggregate} in database {database} keeps its history from {start} to {end}, and does not count the rows there."),
            format!("  {}", rows.remedy()),
        ]
    });
    lines.collect()
}

/// A small workload needs no more than one node, so this does not count against the cluster's health.
fn advice(status: &ClusterStatus) -> Vec<String> {
    let Some(BusyChunk { database, table, percent, statement }) = &status.busy_chunk else { return Vec::new() };
    let remedy = statement.as_deref().unwrap_or("Call add_dimension with the column that identifies a series.");
    vec![
        format!("One chunk of {table} takes {percent} % of the writes. To use all data nodes, in database {database}:"),
        format!("  {remedy}"),
    ]
}

fn word(health: Health) -> &'static str {
    match health {
        Health::Critical => "critical",
        Health::Unknown => "unknown",
        Health::Warning => "warning",
        Health::Healthy => "healthy",
    }
}

fn members(status: &ClusterStatus) -> Vec<String> {
    let zone = if status.members.iter().any(|member| member.zone.is_some()) { "ZONE" } else { "" };
    let mut rows = vec![["MEMBER", "ADDRESS", "STATE", "VERSION", "CLOCK", zone].map(str::to_owned)];
    for member in &status.members {
        let state = match member.up {
            true if member.member == status.leader => "leader",
            true if member.is_leaving => "leaving",
            true if member.is_voter => "follower",
            true => "non-voter",
            false => "down",
        };
        rows.push([
            member.member.to_string(),
            or_dash(member.address.clone()),
            state.to_owned(),
            or_dash(member.version.clone()),
            or_dash(member.clock_offset_seconds.map(|offset| format!("{offset:+.3}s"))),
            member.zone.clone().unwrap_or_default(),
        ]);
    }
    aligned(&rows)
}

fn nodes(status: &ClusterStatus) -> Vec<String> {
    let share = |part: Option<u64>, whole: Option<u64>| Some(format!("{} of {}", bytes(part?), bytes(whole?)));
    let mut rows = vec![["NODE", "ADDRESS", "STATE", "VERSION", "DISK FREE", "LOG", "WRITE MEMORY"].map(str::to_owned)];
    for node in &status.nodes {
        rows.push([
            node.name.clone(),
            node.address.clone(),
            if node.up { "up" } else { "down" }.to_owned(),
            or_dash(node.version.clone()),
            or_dash(share(node.disk_free_bytes, node.disk_bytes)),
            or_dash(node.log_bytes.map(bytes)),
            or_dash(share(node.write_memory_bytes, node.write_memory_limit_bytes)),
        ]);
    }
    aligned(&rows)
}

fn slots(status: &ClusterStatus) -> Vec<String> {
    let mut rows = vec![["SLOT", "DATABASE", "STATE", "CONFIRMED", "LAG"].map(str::to_owned)];
    for slot in &status.slots {
        let state = match (&slot.lost, slot.active_pid) {
            (Some(_), _) => "lost",
            _ if !slot.incomplete_tables.is_empty() => "incomplete",
            (None, Some(_)) => "active",
            (None, None) => "inactive",
        };
        let lag = or_dash(slot.lost.is_none().then(|| age(slot.lag_seconds)));
        rows.push([slot.name.clone(), slot.database.clone(), state.to_owned(), slot.confirmed.to_string(), lag]);
    }
    if status.slots.is_empty() { Vec::new() } else { aligned(&rows) }
}

fn tier(status: &ClusterStatus) -> Vec<String> {
    let (Some(flag), work) = (&status.tier.flag, &status.tier.work) else { return Vec::new() };
    let of_nodes = |figure: fn(&NodeReport) -> Option<u64>| {
        let all = status.nodes.iter().filter_map(|node| Some(format!("{} on {}", bytes(figure(node)?), node.name)));
        all.reduce(|all, next| format!("{all}, {next}"))
    };
    let rows = [
        ("Tier:", Some(flag.clone())),
        ("Tiered chunks:", Some(work.tiered_count.to_string())),
        ("Moving chunks:", Some(work.moving_count.to_string())),
        ("Sets to delete:", (work.retired_count > 0).then(|| work.retired_count.to_string())),
        ("Free in the tier:", of_nodes(|node| node.tier_disk_free_bytes)),
        ("Cached:", of_nodes(|node| node.tier_cache_bytes)),
    ];
    aligned(&rows.into_iter().filter_map(|(label, value)| Some([label.to_owned(), value?])).collect::<Vec<_>>())
}

fn summary(status: &ClusterStatus) -> Vec<String> {
    let replicas = &status.replicas;
    let behind = format!("{}, for up to {}", replicas.behind, age(replicas.behind_seconds));
    let hints = format!("{} chunks, {}", replicas.chunks_hinted, bytes(replicas.hint_bytes));
    let oldest = status.oldest_transaction.as_ref().map(|oldest| match oldest.pid {
        Some(pid) => format!("{} (pid {pid})", age(oldest.age_seconds)),
        None => age(oldest.age_seconds),
    });
    let jobs = status.failing_jobs.iter().map(|job| job.id.to_string()).collect::<Vec<_>>();
    let periods = status.backup_policies.iter().filter_map(restorable).collect::<Vec<_>>();
    let reason = status.history_shortened.as_ref().map(|reason| format!(", because {reason}")).unwrap_or_default();
    let rows = [
        (
            "Chunks:",
            Some(format!("{}, of which {} under-replicated", replicas.chunks, replicas.chunks_under_replicated)),
        ),
        ("Replicas behind:", (replicas.behind > 0).then_some(behind)),
        ("Hints:", (replicas.chunks_hinted > 0).then_some(hints)),
        ("Unsafe to stop:", unsafe_to_stop(status)),
        ("Oldest transaction:", oldest),
        ("Failing jobs:", (!jobs.is_empty()).then(|| jobs.join(", "))),
        ("History:", status.history_seconds.map(|seconds| age(seconds) + &reason)),
        ("Last backup:", status.backup_age_seconds.map(|seconds| format!("{} ago", age(seconds)))),
        ("Restorable period:", (!periods.is_empty()).then(|| periods.join("; "))),
    ];
    let mut rows = rows.map(|(label, value)| [label.to_owned(), value.unwrap_or_else(|| "none".to_owned())]).to_vec();
    rows.extend(backlog(status).map(|backlog| ["To be compacted:".to_owned(), backlog]));
    aligned(&rows)
}

fn backlog(status: &ClusterStatus) -> Option<String> {
    let all = status.nodes.iter().filter_map(|node| {
        Some(format!("{} on {}", bytes(node.compaction_backlog_bytes.filter(|due| *due > 0)?), node.name))
    });
    all.reduce(|all, next| format!("{all}, {next}"))
}

fn restorable(policy: &PolicyReport) -> Option<String> {
    let time = |time_us| Some(DateTime::from_timestamp_micros(time_us)?.to_rfc3339_opts(SecondsFormat::Secs, true));
    let period = policy.restorable?;
    // Both whole seconds lie within it, unless it is shorter than two.
    let (from, until) = (time((period.from_us + 999_999).min(period.until_us))?, time(period.until_us)?);
    let end = policy.hold_given_up.as_ref().map(|reason| format!(", whose hold was given up because {reason}"));
    let end = end.or_else(|| policy.incomplete_tables.first().map(|_| ", which has lost later changes".to_owned()));
    Some(format!("{from} to {until} from policy {}{}", policy.name, end.unwrap_or_default()))
}

fn unsafe_to_stop(status: &ClusterStatus) -> Option<String> {
    let needed = status.nodes.iter().filter(|node| node.has_only_replicas);
    let mut names = needed.map(|node| node.name.as_str()).collect::<Vec<_>>();
    let voters = || status.members.iter().filter(|member| member.is_voter);
    let healthy = voters().filter(|member| member.up && member.disk_problem.is_none());
    if healthy.count() <= voters().count() / 2 + 1 {
        names.push(if voters().count() == status.members.len() { "any healthy member" } else { "any healthy voter" });
    }
    (!names.is_empty()).then(|| names.join(", "))
}

fn aligned<const COLUMNS: usize>(rows: &[[String; COLUMNS]]) -> Vec<String> {
    let widths: [usize; COLUMNS] =
        std::array::from_fn(|column| rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0));
    let line = |row: &[String; COLUMNS]| {
        let cells = row.iter().zip(widths).map(|(cell, width)| format!("{cell:width$}"));
        cells.collect::<Vec<_>>().join("  ").trim_end().to_owned()
    };
    rows.iter().map(line).collect()
}

fn or_dash(text: Option<String>) -> String {
    text.unwrap_or_else(|| "-".to_owned())
}
