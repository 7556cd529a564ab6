//! `core.reads`: READs that compiled commands can answer (RO-1 to RO-8).

use std::collections::VecDeque;

use bytes::Bytes;
use pyo3::prelude::*;
use pyo3::types::PyBytes;

use super::effects::Effect;
use super::meter::Kind;
use super::{Replica, Turn};
use crate::clocks;
use crate::python::{call, Object};
use crate::redis::HotCommands;
use crate::wire::{self, Digest, Writer, READ_OPERATIONS_MAX, READ_REPLY};

/// So many READs wait here. Further ones are Python's.
const WAITING_MAX: usize = 64;
/// `messages.reads.READ_BYTES_MAX`.
const READ_BYTES_MAX: usize = 256 << 10;

/// A READ-REPLY, and its client.
type Reply = (Digest, Vec<u8>);

/// A READ that waits for the end of the turn, or longer.
#[derive(Clone)]
pub struct WaitingRead {
    client: Digest,
    nonce: u64,
    payload: Bytes,
    /// The size of its frame.
    size: usize,
    until: i64,
    must_reflect: u64,
}

impl Replica {
    /// `reads.on_read`; false: Python has to look at it.
    pub fn on_read(&mut self, py: Python<'_>, read: &wire::Read<'_>, payload: &[u8], size: usize) -> Turn<bool> {
        let settings = &self.python.settings;
        let (waiting, limits) = (&self.state.reads, &settings.waiting);
        if waiting.iter().any(|other| (other.client, other.nonce) == (*read.client, read.nonce)) {
            return Ok(true);
        }
        // Those that wait here have room in Python's table, should it have to take them.
        let bytes: usize = waiting.iter().map(|other| other.size).sum();
        if !settings.read_only_path
            || size > settings.request_bytes_max
            || self.state.reads_in_python > 0
            || waiting.len() >= WAITING_MAX.min(limits.requests).min(limits.per_client)
            || bytes + size > limits.bytes_per_client
        {
            return Ok(false);
        }
        let until = self.state.now + settings.view_change_timeout;
        let Some(grant) = self.grant(py, read.client)? else { return Ok(false) };
        let Some(commands) = self.commands(py, &grant)? else { return Ok(false) };
        if !read.operations.iter().all(|operation| commands.only_reads(operation)) {
            return Ok(false);
        }
        let (client, payload) = (*read.client, Bytes::copy_from_slice(payload));
        let must_reflect = self.state.promised;
        self.state.reads.push(WaitingRead { client, nonce: read.nonce, payload, size, until, must_reflect });
        Ok(true)
    }

    /// Whether a READ waits.
    pub fn is_read(&self) -> bool {
        self.state.reads_in_python > 0 || !self.state.reads.is_empty()
    }

    /// `reads.can_be_answered`.
    pub fn can_answer_reads(&self, py: Python<'_>) -> PyResult<bool> {
        let state = &self.state;
        if state.changed_at > state.last_executed {
            return Ok(false);
        }
        if state.reads_in_python > 0 {
            return Ok(!call!(self.python.objects.reads.bind(py), next_client, state.last_executed).is_none());
        }
        Ok(state.reads.first().is_some_and(|oldest| oldest.must_reflect <= state.last_executed))
    }

    /// `reads.settle`; false: Python has to do it.
    pub fn settle_reads(&mut self, py: Python<'_>) -> PyResult<bool> {
        let state = &self.state;
        if state.reads_in_python > 0 || state.reads.iter().any(|read| read.until <= state.now) {
            return Ok(false);
        }
        if !self.can_answer_reads(py)? {
            return Ok(true);
        }
        if state.reads.iter().any(|read| read.must_reflect > state.last_executed) {
            return Ok(false); // only some can be answered
        }
        let Some((replies, left)) = self.answers(py)? else { return Ok(false) };
        let mut effects = Vec::with_capacity(replies.len());
        for (client, payload) in replies {
            let Some((_, to_client)) = self.client_keys(py, &client)? else { return Ok(false) };
            effects.push(Effect::Reply(client, wire::seal_for_one(&payload, to_client).into()));
        }
        self.effects.extend(effects);
        self.state.reads = left;
        Ok(true)
    }

    /// `reads.room`.
    pub fn room_of_read(&self) -> usize {
        READ_BYTES_MAX.min(self.python.settings.reply_bytes_max)
    }

    /// `reads.answer_some`: the READ-REPLYs of this turn, and the READs that are left. None: Python has to answer one.
    fn answers(&self, py: Python<'_>) -> PyResult<Option<(Vec<Reply>, Vec<WaitingRead>)>> {
        let Some(commands) = &self.python.objects.commands else { return Ok(None) };
        let (mut operations, mut size, mut replies) = (0, 0, Vec::new());
        let mut reads = in_turn(&self.state.reads);
        while operations < READ_OPERATIONS_MAX && size < self.room_of_read() {
            let Some(waiting) = reads.next() else { break };
            let read = wire::Read::read(&waiting.payload).expect("it was read before");
            let mut room = self.room_of_read();
            let Some(answers) = self.answer_read(py, commands.get(), &read, &mut room)? else { return Ok(None) };
            operations += read.operations.len();
            size += self.room_of_read() - room;
            replies.push((waiting.client, answers));
        }
        Ok(Some((replies, reads.cloned().collect())))
    }

    /// READ-REPLY, whose results are taken from `room` (RO-8). None: Python has to answer.
    fn answer_read(
        &self,
        py: Python<'_>,
        commands: &HotCommands,
        read: &wire::Read<'_>,
        room: &mut usize,
    ) -> PyResult<Option<Vec<u8>>> {
        let began = clocks::monotonic();
        let mut reply = Writer::with_capacity(64 * read.operations.len() + 64);
        reply.array(6).natural(READ_REPLY).bytes(read.client).natural(read.nonce).natural(self.state.last_executed);
        reply.array(read.operations.len());
        for operation in &read.operations {
            let Ok(Some(result)) = commands.answer(py, operation, &[]) else { return Ok(None) };
            if result.len() >= *room {
                return Ok(None);
            }
            *room -= result.len();
            reply.array(2).bytes(&result).natural(self.state.changed_at);
        }
        reply.natural(self.python.settings.replica);
        self.python.objects.meter.charge(py, read.client, Kind::Read, read.nonce, read.operations.len(), began)?;
        Ok(Some(reply.data))
    }

    /// Gives the READs that wait to `core.reads`.
    pub fn give_back_reads(&mut self, py: Python<'_>, into: &Object<'_>) -> PyResult<()> {
        for read in std::mem::take(&mut self.state.reads) {
            let message = self.python.known.decode.bind(py).call1((PyBytes::new(py, &read.payload),))?;
            let fields = (message, read.size, read.until, read.must_reflect);
            let waiting = self.python.tuple(py, &self.python.known.waiting_read, fields)?;
            call!(into, add, waiting);
        }
        Ok(())
    }
}

/// The oldest READ of each client, then the next one of each, and so on (`waiting.WaitingReads.take`).
fn in_turn(reads: &[WaitingRead]) -> impl Iterator<Item = &WaitingRead> {
    let mut clients: VecDeque<(&Digest, VecDeque<&WaitingRead>)> = VecDeque::new();
    for read in reads {
        match clients.iter_mut().find(|(client, _)| **client == read.client) {
            Some((_, of_client)) => of_client.push_back(read),
            None => clients.push_back((&read.client, VecDeque::from([read]))),
        }
    }
    std::iter::from_fn(move || {
        let (client, mut of_client) = clients.pop_front()?;
        let oldest = of_client.pop_front();
        if !of_client.is_empty() {
            clients.push_back((client, of_client));
        }
        oldest
    })
}
