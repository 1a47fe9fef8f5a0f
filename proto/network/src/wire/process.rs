//! Binds a client to one process of a data node.
//!
//! A gRPC channel reconnects by itself, so a node could be restarted from other files, older ones even, without its
//! coordinator noticing. To prevent that, the answer to `Hello` names the process, the client repeats the first name
//! that it heard in every later call, and any other process refuses the call as if the connection was lost.
//! A gateway gets the name from the leader instead.

use super::received::DivertingChannel;
use super::v1::data_node_client::DataNodeClient;
use proto::{Rng, SystemRng};
use std::sync::{Arc, OnceLock};
use tonic::codegen::InterceptedService;
use tonic::metadata::AsciiMetadataValue;
use tonic::service::Interceptor;
use tonic::{Request, Response, Status};

const HEADER: &str = "seriatim-process";

pub(super) type NodeClient = DataNodeClient<InterceptedService<DivertingChannel, KnownProcess>>;

/// The server's side: a random name for this process.
#[derive(Clone)]
pub(super) struct ProcessId(AsciiMetadataValue);

impl ProcessId {
    /// `own` is the name that the node has given itself, if any.
    pub(super) fn new(own: Option<u64>) -> ProcessId {
        ProcessId(AsciiMetadataValue::from(own.unwrap_or_else(|| SystemRng.next_u64())))
    }

    pub(super) fn add_to<T>(&self, mut response: Response<T>) -> Response<T> {
        response.metadata_mut().insert(HEADER, self.0.clone());
        response
    }
}

impl Interceptor for ProcessId {
    fn call(&mut self, request: Request<()>) -> Result<Request<()>, Status> {
        if request.metadata().get(HEADER).is_some_and(|wanted| *wanted != self.0) {
            return Err(Status::unavailable("the data node has been restarted"));
        }
        Ok(request)
    }
}

/// The client's side: the process that answered its first `Hello`. Clones share it.
#[derive(Clone, Default)]
pub(super) struct KnownProcess(Arc<OnceLock<AsciiMetadataValue>>);

impl KnownProcess {
    pub(super) fn get(&self) -> Option<u64> {
        self.0.get()?.to_str().ok()?.parse().ok()
    }

    /// Does nothing if a process is known already.
    pub(super) fn assume(&self, process: u64) {
        self.0.get_or_init(|| AsciiMetadataValue::from(process));
    }

    pub(super) fn learn<T>(&self, response: &Response<T>) {
        if let Some(id) = response.metadata().get(HEADER) {
            self.0.get_or_init(|| id.clone());
        }
    }
}

impl Interceptor for KnownProcess {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(id) = self.0.get() {
            request.metadata_mut().insert(HEADER, id.clone());
        }
        Ok(request)
    }
}
