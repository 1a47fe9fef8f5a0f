//! Converts between the wire's messages and our types.

use super::v1;
use proto::data_node::SIMILARITY_THRESHOLDS;
use proto::peer::{EntryId, LogState};
use proto::{
    ChunkLayout, ChunkStats, ChunkWrite, ClusterId, ColumnId, CommitMode, CommitSeq, Error, FetchRequest,
    FragmentRequest, MemoryQuota, NodeAddress, NodeIdentity, NodeName, NodeStatus, NodeUsage, Offer, OwnChanges,
    PeerIdentity, PublishingNode, QueryId, ReplicaId, Result, Round, ScanChunks, Shuffle, ShuffledInput, SqlState,
    SubTxn, TableId, TxnId, TxnOutcome, TxnStep, UniqueKey, WriteKind,
};
use std::time::Duration;

fn missing(what: &str) -> Error {
    Error::new(SqlState::PROTOCOL_VIOLATION, format!("message without {what}"))
}

pub(super) fn cluster_from(bytes: &[u8]) -> Result<ClusterId> {
    bytes.try_into().map(ClusterId).map_err(|_| missing("a 16-byte cluster id"))
}

pub(super) fn txn_to(txn: TxnId) -> v1::TxnId {
    v1::TxnId { cluster: txn.cluster.0.to_vec().into(), epoch: txn.epoch, number: txn.number }
}

pub(super) fn txn_from(txn: Option<v1::TxnId>) -> Result<TxnId> {
    let txn = txn.ok_or_else(|| missing("a transaction id"))?;
    Ok(TxnId { cluster: cluster_from(&txn.cluster)?, epoch: txn.epoch, number: txn.number })
}

pub(super) fn status_to(status: NodeStatus) -> v1::NodeStatus {
    let (cluster, name) = match status.identity {
        Some(identity) => (identity.cluster.0.to_vec(), identity.name.0),
        None => (Vec::new(), String::new()),
    };
    v1::NodeStatus {
        protocol: status.protocol,
        build: status.build,
        cluster: cluster.into(),
        name,
        incarnation: status.incarnation,
        in_doubt: status.in_doubt.into_iter().map(txn_to).collect(),
        staged: status.staged.into_iter().map(txn_to).collect(),
        damaged: chunks_to(status.damaged),
        usage: Some(usage_to(status.usage)),
        commit_seq_max: status.commit_seq_max.0,
        epoch_max: status.epoch_max,
        time_zones: status.time_zones,
        flight_addr: status.flight_addr,
    }
}

pub(super) fn status_from(status: v1::NodeStatus) -> Result<NodeStatus> {
    let identity = match status.cluster.is_empty() {
        true => None,
        false => Some(NodeIdentity { cluster: cluster_from(&status.cluster)?, name: NodeName(status.name) }),
    };
    Ok(NodeStatus {
        protocol: status.protocol,
        build: status.build,
        identity,
        incarnation: status.incarnation,
        in_doubt: status.in_doubt.into_iter().map(|txn| txn_from(Some(txn))).collect::<Result<_>>()?,
        staged: status.staged.into_iter().map(|txn| txn_from(Some(txn))).collect::<Result<_>>()?,
        commit_seq_max: CommitSeq(status.commit_seq_max),
        epoch_max: status.epoch_max,
        time_zones: status.time_zones,
        damaged: chunks_from(status.damaged),
        usage: usage_from(status.usage.unwrap_or_default())?,
        flight_addr: status.flight_addr,
    })
}

fn usage_to(usage: NodeUsage) -> v1::NodeUsage {
    v1::NodeUsage {
        tier: usage.tier.kind.is_some().then(|| json_to(&usage.tier)),
        disk_bytes: usage.disk_bytes,
        disk_free_bytes: usage.disk_free_bytes,
        log_bytes: usage.log_bytes,
        write_memory_bytes: usage.write_memory_bytes,
        write_memory_bytes_max: usage.write_memory_bytes_max,
        compaction_backlog_bytes: usage.compaction_backlog_bytes,
        forgotten: usage.forgotten.into_iter().map(|(table, seq)| (table.0, seq.0)).collect(),
        waiting_for_memory: usage.waiting_for_memory.into_iter().map(txn_to).collect(),
    }
}

fn usage_from(usage: v1::NodeUsage) -> Result<NodeUsage> {
    Ok(NodeUsage {
        tier: usage.tier.as_ref().map(json_from).transpose()?.unwrap_or_default(),
        disk_bytes: usage.disk_bytes,
        disk_free_bytes: usage.disk_free_bytes,
        log_bytes: usage.log_bytes,
        write_memory_bytes: usage.write_memory_bytes,
        write_memory_bytes_max: usage.write_memory_bytes_max,
        compaction_backlog_bytes: usage.compaction_backlog_bytes,
        forgotten: usage.forgotten.into_iter().map(|(table, seq)| (TableId(table), CommitSeq(seq))).collect(),
        waiting_for_memory: usage
            .waiting_for_memory
            .into_iter()
            .map(|txn| txn_from(Some(txn)))
            .collect::<Result<_>>()?,
    })
}

pub(super) fn attach_to(identity: NodeIdentity) -> v1::AttachRequest {
    v1::AttachRequest { cluster: identity.cluster.0.to_vec().into(), name: identity.name.0 }
}

pub(super) fn attach_from(request: v1::AttachRequest) -> Result<NodeIdentity> {
    Ok(NodeIdentity { cluster: cluster_from(&request.cluster)?, name: NodeName(request.name) })
}

const KINDS: [WriteKind; 6] =
    [WriteKind::Insert, WriteKind::Delete, WriteKind::Lock, WriteKind::Share, WriteKind::Change, WriteKind::Upsert];

/// What `NodeTransactions::stage` is told.
pub(super) struct Stage {
    pub(super) txn: TxnId,
    pub(super) sub: SubTxn,
    pub(super) continues: bool,
    pub(super) writes: Vec<ChunkWrite>,
}

pub(super) fn stage_to(txn: TxnId, sub: SubTxn, continues: bool, writes: Vec<ChunkWrite>) -> v1::StageRequest {
    let writes = writes.into_iter().map(write_to).collect();
    v1::StageRequest { txn: Some(txn_to(txn)), sub: sub.0, continues, writes }
}

pub(super) fn stage_from(request: v1::StageRequest) -> Result<Stage> {
    let writes = request.writes.into_iter().map(write_from).collect::<Result<_>>()?;
    Ok(Stage { txn: txn_from(request.txn)?, sub: SubTxn(request.sub), continues: request.continues, writes })
}

fn commit_to(seq: CommitSeq, mode: CommitMode) -> v1::Commit {
    v1::Commit { seq: seq.0, one_phase: !mode.follows_vote(), asynchronous: !mode.is_synced() }
}

fn commit_from(commit: &v1::Commit) -> TxnStep {
    let mode = match (commit.one_phase, commit.asynchronous) {
        (true, true) => CommitMode::Asynchronous,
        (true, false) => CommitMode::OnePhase,
        (false, false) => CommitMode::Prepared,
        (false, true) => CommitMode::Recorded,
    };
    TxnStep::Commit(CommitSeq(commit.seq), mode)
}

pub(super) fn round_to(round: Round) -> v1::Round {
    let Round { txn, stage, step } = round;
    let commit = match step {
        TxnStep::Prepare => None,
        TxnStep::Commit(seq, mode) => Some(commit_to(seq, mode)),
    };
    v1::Round { txn: Some(txn_to(txn)), stage: stage.map(|(sub, writes)| stage_to(txn, sub, false, writes)), commit }
}

pub(super) fn round_from(round: v1::Round) -> Result<Round> {
    let stage = round.stage.map(stage_from).transpose()?.map(|stage| (stage.sub, stage.writes));
    let step = round.commit.as_ref().map_or(TxnStep::Prepare, commit_from);
    Ok(Round { txn: txn_from(round.txn)?, stage, step })
}

pub(super) fn write_to(write: ChunkWrite) -> v1::ChunkWrite {
    let layout = layout_to(write.layout);
    let kind = KINDS.iter().position(|kind| *kind == write.kind).expect("all kinds are listed") as u32;
    let disabled_shortcuts = write.shortcuts.to_string();
    v1::ChunkWrite { chunk: write.chunk.0, layout: Some(layout), body: write.body, kind, disabled_shortcuts }
}

pub(super) fn write_from(write: v1::ChunkWrite) -> Result<ChunkWrite> {
    let layout = layout_from(write.layout)?;
    let kind = *KINDS.get(write.kind as usize).ok_or_else(|| missing("a known kind of write"))?;
    let shortcuts = proto::Shortcuts::from_peer(&write.disabled_shortcuts);
    Ok(ChunkWrite { chunk: ReplicaId(write.chunk), layout, kind, body: write.body, shortcuts })
}

pub(super) fn layout_to(layout: ChunkLayout) -> v1::ChunkLayout {
    v1::ChunkLayout {
        table: layout.table.0,
        sort: layout.sort.iter().map(|id| id.0).collect(),
        time: layout.time.map(|id| id.0),
        keys: layout.keys.into_iter().map(key_to).collect(),
    }
}

pub(super) fn layout_from(layout: Option<v1::ChunkLayout>) -> Result<ChunkLayout> {
    let layout = layout.ok_or_else(|| missing("a chunk layout"))?;
    Ok(ChunkLayout {
        table: TableId(layout.table),
        sort: layout.sort.into_iter().map(ColumnId).collect(),
        time: layout.time.map(ColumnId),
        keys: layout.keys.into_iter().map(key_from).collect(),
    })
}

fn key_to(key: UniqueKey) -> v1::UniqueKey {
    v1::UniqueKey { name: key.name, columns: key.columns.into_iter().map(|id| id.0).collect() }
}

fn key_from(key: v1::UniqueKey) -> UniqueKey {
    UniqueKey { name: key.name, columns: key.columns.into_iter().map(ColumnId).collect() }
}

pub(super) fn peer_to(peer: PeerIdentity) -> v1::PeerIdentity {
    let entry = |EntryId { term, index }: EntryId| Some(v1::EntryId { term, index });
    v1::PeerIdentity {
        term: peer.log.term,
        recoveries: peer.recoveries,
        committed: entry(peer.log.committed),
        committed_checksum: peer.log.committed_checksum,
        last: entry(peer.log.last),
        protocol: peer.protocol,
        build: peer.build,
        cluster: peer.cluster.map(|cluster| cluster.0.to_vec().into()).unwrap_or_default(),
        member: peer.member,
        incarnation: peer.incarnation,
        voters: peer.voters,
    }
}

pub(super) fn peer_from(peer: v1::PeerIdentity) -> Result<PeerIdentity> {
    let cluster = (!peer.cluster.is_empty()).then(|| cluster_from(&peer.cluster)).transpose()?;
    let entry = |entry: Option<v1::EntryId>| {
        entry.map(|v1::EntryId { term, index }| EntryId { term, index }).unwrap_or_default()
    };
    Ok(PeerIdentity {
        recoveries: peer.recoveries,
        log: LogState {
            term: peer.term,
            committed: entry(peer.committed),
            committed_checksum: peer.committed_checksum,
            last: entry(peer.last),
        },
        protocol: peer.protocol,
        cluster,
        member: peer.member,
        incarnation: peer.incarnation,
        build: peer.build,
        voters: peer.voters,
    })
}

pub(super) fn outcome_to(outcome: TxnOutcome) -> v1::OutcomeReply {
    let (outcome, seq) = match outcome {
        TxnOutcome::Unknown => (0, 0),
        TxnOutcome::Staged => (1, 0),
        TxnOutcome::Prepared => (2, 0),
        TxnOutcome::Committed(seq) => (3, seq.0),
    };
    v1::OutcomeReply { outcome, seq }
}

pub(super) fn outcome_from(reply: v1::OutcomeReply) -> Result<TxnOutcome> {
    match reply.outcome {
        0 => Ok(TxnOutcome::Unknown),
        1 => Ok(TxnOutcome::Staged),
        2 => Ok(TxnOutcome::Prepared),
        3 => Ok(TxnOutcome::Committed(CommitSeq(reply.seq))),
        other => Err(missing(&format!("a known outcome (got {other})"))),
    }
}

pub(super) fn fragment_to(fragment: FragmentRequest) -> v1::FragmentRequest {
    v1::FragmentRequest {
        query: fragment.query.0,
        plan: fragment.plan,
        values: fragment.values,
        scans: scans_to(fragment.scans),
        snapshot: fragment.snapshot.0,
        txn: fragment.txn.map(|own| txn_to(own.txn)),
        txn_until: fragment.txn.map(|own| own.until.0),
        time_zone: fragment.time_zone,
        styles: fragment.styles,
        time_zones: fragment.time_zones,
        parallelism: fragment.parallelism,
        now_us: fragment.now_us,
        quota: fragment.quota.map(|quota| v1::MemoryQuota { role: quota.role, bytes_max: quota.bytes_max }),
        takes_dictionaries: fragment.takes_dictionaries,
        sees_all_rows: fragment.sees_all_rows,
        node_number: fragment.node_number,
        disabled_shortcuts: fragment.shortcuts.to_string(),
        similarity_thresholds: Some(fragment.similarity_thresholds)
            .filter(|own| *own != SIMILARITY_THRESHOLDS)
            .map_or_else(Vec::new, Vec::from),
        publishes: fragment.shuffle.publishes,
        inputs: fragment.shuffle.inputs.into_iter().map(input_to).collect(),
    }
}

/// Key lists may take a quarter of a message. Those of further scans become ranges.
fn scans_to(scans: Vec<ScanChunks>) -> Vec<v1::ScanChunks> {
    let mut free_bytes = proto::MESSAGE_BYTES_MAX / 4;
    scans.into_iter().map(|scan| scan_to(scan, &mut free_bytes)).collect()
}

fn scan_to(mut scan: ScanChunks, free_bytes: &mut usize) -> v1::ScanChunks {
    let encoded = |scan: &ScanChunks| match &scan.predicates[..] {
        [] => Vec::new(),
        some => serde_json::to_vec(some).expect("numbers and strings always encode"),
    };
    let mut predicates = encoded(&scan);
    if predicates.len() > *free_bytes {
        scan.predicates.iter_mut().for_each(|predicate| predicate.kind = predicate.kind.without_list());
        predicates = encoded(&scan);
    }
    *free_bytes = free_bytes.saturating_sub(predicates.len());
    let window = scan.window.map(|window| serde_json::to_vec(&window).expect("numbers always encode"));
    v1::ScanChunks {
        scan: scan.scan,
        chunks: chunks_to(scan.chunks),
        predicates: predicates.into(),
        as_of: scan.as_of.map(|seq| seq.0),
        window: window.unwrap_or_default().into(),
    }
}

fn scan_from(scan: v1::ScanChunks) -> Result<ScanChunks> {
    let predicates = match &scan.predicates[..] {
        [] => Vec::new(),
        json => serde_json::from_slice(json).map_err(|error| missing(&format!("predicates ({error})")))?,
    };
    let window = match &scan.window[..] {
        [] => None,
        json => Some(serde_json::from_slice(json).map_err(|error| missing(&format!("a window ({error})")))?),
    };
    let as_of = scan.as_of.map(CommitSeq);
    Ok(ScanChunks { scan: scan.scan, chunks: chunks_from(scan.chunks), predicates, as_of, window })
}

pub(super) fn offer_to(offer: Offer) -> v1::OfferRequest {
    let Offer { ticket, fragment, columns, lifetime } = offer;
    v1::OfferRequest {
        ticket,
        fragment: Some(fragment_to(fragment)),
        columns,
        lifetime_ms: lifetime.as_millis() as u64,
    }
}

pub(super) fn offer_from(offer: v1::OfferRequest) -> Result<Offer> {
    let fragment = fragment_from(offer.fragment.ok_or_else(|| missing("a fragment"))?)?;
    let lifetime = Duration::from_millis(offer.lifetime_ms);
    Ok(Offer { ticket: offer.ticket, fragment, columns: offer.columns, lifetime })
}

pub(super) fn fragment_from(fragment: v1::FragmentRequest) -> Result<FragmentRequest> {
    let txn = fragment.txn.map(|txn| txn_from(Some(txn))).transpose()?;
    Ok(FragmentRequest {
        query: QueryId(fragment.query),
        plan: fragment.plan,
        values: fragment.values,
        scans: fragment.scans.into_iter().map(scan_from).collect::<Result<_>>()?,
        snapshot: CommitSeq(fragment.snapshot),
        txn: txn.map(|txn| OwnChanges { txn, until: SubTxn(fragment.txn_until.unwrap_or(u32::MAX)) }),
        time_zone: fragment.time_zone,
        styles: fragment.styles,
        time_zones: fragment.time_zones,
        parallelism: fragment.parallelism,
        now_us: fragment.now_us,
        shuffle: Shuffle {
            publishes: fragment.publishes,
            inputs: fragment.inputs.into_iter().map(input_from).collect::<Result<_>>()?,
        },
        shortcuts: proto::Shortcuts::from_peer(&fragment.disabled_shortcuts),
        similarity_thresholds: fragment.similarity_thresholds.try_into().unwrap_or(SIMILARITY_THRESHOLDS),
        is_brief: false,
        takes_dictionaries: fragment.takes_dictionaries,
        sees_all_rows: fragment.sees_all_rows,
        node_number: fragment.node_number,
        quota: fragment.quota.map(|quota| MemoryQuota { role: quota.role, bytes_max: quota.bytes_max }),
    })
}

fn input_to(input: ShuffledInput) -> v1::ShuffledInput {
    let ShuffledInput { input, exchange, streams, sources } = input;
    v1::ShuffledInput { input, exchange, streams, sources: sources.into_iter().map(source_to).collect() }
}

fn input_from(input: v1::ShuffledInput) -> Result<ShuffledInput> {
    let v1::ShuffledInput { input, exchange, streams, sources } = input;
    let sources = sources.into_iter().map(source_from).collect::<Result<_>>()?;
    Ok(ShuffledInput { input, exchange, streams, sources })
}

fn source_to(source: PublishingNode) -> v1::PublishingNode {
    match source {
        PublishingNode::Here => v1::PublishingNode::default(),
        PublishingNode::Peer(NodeAddress { identity, address }) => {
            v1::PublishingNode { cluster: identity.cluster.0.to_vec().into(), name: identity.name.0, address }
        }
    }
}

fn source_from(source: v1::PublishingNode) -> Result<PublishingNode> {
    if source.name.is_empty() {
        return Ok(PublishingNode::Here);
    }
    let identity = NodeIdentity { cluster: cluster_from(&source.cluster)?, name: NodeName(source.name) };
    Ok(PublishingNode::Peer(NodeAddress { identity, address: source.address }))
}

pub(super) fn fetch_to(request: FetchRequest) -> v1::FetchRequest {
    let FetchRequest { from, snapshot, exchange, stream } = request;
    let cluster = from.cluster.0.to_vec().into();
    v1::FetchRequest { cluster, name: from.name.0, snapshot: snapshot.0, exchange, stream }
}

pub(super) fn fetch_from(request: v1::FetchRequest) -> Result<FetchRequest> {
    let v1::FetchRequest { cluster, name, snapshot, exchange, stream } = request;
    let from = NodeIdentity { cluster: cluster_from(&cluster)?, name: NodeName(name) };
    Ok(FetchRequest { from, snapshot: CommitSeq(snapshot), exchange, stream })
}

pub(super) fn chunks_to(chunks: Vec<ReplicaId>) -> Vec<u32> {
    chunks.into_iter().map(|chunk| chunk.0).collect()
}

pub(super) fn chunks_from(chunks: Vec<u32>) -> Vec<ReplicaId> {
    chunks.into_iter().map(ReplicaId).collect()
}

pub(super) fn indexes_to(value: &impl serde::Serialize) -> v1::Indexes {
    v1::Indexes { json: serde_json::to_vec(value).expect("numbers and strings always encode").into() }
}

pub(super) fn indexes_from<T: serde::de::DeserializeOwned>(message: &v1::Indexes) -> Result<T> {
    serde_json::from_slice(&message.json).map_err(|error| missing(&format!("indexes ({error})")))
}

pub(super) fn json_to(value: &impl serde::Serialize) -> v1::Json {
    v1::Json { text: bytes::Bytes::from(serde_json::to_vec(value).expect("numbers and strings always encode")) }
}

pub(super) fn json_from<T: serde::de::DeserializeOwned>(json: &v1::Json) -> Result<T> {
    serde_json::from_slice(&json.text).map_err(|error| missing(&format!("valid JSON ({error})")))
}

pub(super) fn stats_to(stats: ChunkStats) -> v1::ChunkStats {
    v1::ChunkStats {
        chunk: stats.chunk.0,
        caught_up: stats.caught_up.0,
        bucket_bytes: stats.bucket_bytes,
        rows: stats.rows,
        disk_bytes: stats.disk_bytes,
        delta_bytes: stats.delta_bytes,
        segments: stats.segments,
        raw_bytes: stats.raw_bytes,
    }
}

pub(super) fn stats_from(stats: v1::ChunkStats) -> ChunkStats {
    ChunkStats {
        chunk: ReplicaId(stats.chunk),
        caught_up: CommitSeq(stats.caught_up),
        bucket_bytes: stats.bucket_bytes,
        rows: stats.rows,
        disk_bytes: stats.disk_bytes,
        delta_bytes: stats.delta_bytes,
        segments: stats.segments,
        raw_bytes: stats.raw_bytes,
    }
}
