//! The requests and READs of a client as long as all goes well: sent here, and answered once enough replicas agree. What is
//! unusual is up to the rules of `client.session` and `client.reads`.

use std::collections::VecDeque;

use pyo3::prelude::*;
use pyo3::pybacked::PyBackedBytes;
use pyo3::types::{PyBytes, PyTuple};

use crate::links::Switchboard;
use crate::operations::Carried;
use crate::reads::{Outlook, Reading};
use crate::votes::{Verdict, Votes};
use crate::wire::{self, Digest, Envelope, ReadReply, Reply, Results, Writer};

/// Of so many sessions the present requests are known. The oldest gives way.
const SESSIONS_MAX: usize = 64;
/// So many READs are remembered that have their results. Further answers to them are dropped.
const FINISHED_READS_MAX: usize = 64;
/// `Outcome.EXECUTED`.
const EXECUTED: u64 = 0;

/// The present request of a session, and the replies to it.
struct Expected {
    session: u64,
    timestamp: u64,
    votes: Votes,
    who: Who,
}

/// The request whose replies are all compared, also the late ones (`client.audit`).
struct Audited {
    request: (u64, u64),
    /// The replies that Python has not got.
    votes: Votes,
    /// Whether two replies have differed. From then on Python gets all.
    is_disputed: bool,
}

/// Who draws the conclusions from replies.
enum Who {
    /// Nobody needs them any more.
    Nobody,
    /// `client.session` has got the first ones, and gets all others.
    Python,
    /// The votes are counted here. Python has sent the request, and gets the decision.
    Here,
    /// The same for a request that was sent here in this view. Its callers get the results.
    Callers(u64, Py<Carried>),
}

/// What enough replicas agree on: session, timestamp, outcome, results, and `Votes::voters`.
type Decision<'py> = (u64, u64, u64, Bound<'py, PyAny>, Vec<(u64, u64, bool)>);

/// What has come for requests: the sessions whose callers have their results, and those whose results one replica still has
/// to send; decisions; replies for the rules in Python; and replies for the audit.
type ForRequests<'py> = (Vec<u64>, Vec<u64>, Vec<Decision<'py>>, Vec<Bound<'py, PyAny>>, Vec<Bound<'py, PyAny>>);
/// What has come for READs: the nonces of those whose callers have their results, and answers for the rules in Python.
type ForReads<'py> = (Vec<u64>, Vec<Bound<'py, PyAny>>);
/// Both, if there is anything, and what is left to the caller.
type Came<'py, Left> = (Option<ForRequests<'py>>, Option<ForReads<'py>>, Vec<Left>);

/// Callers, and their results.
type Answered<'py> = (u64, Py<Carried>, Bound<'py, PyAny>);

#[derive(Default)]
struct Taken<'py> {
    answered: Vec<Answered<'py>>,
    lacking: Vec<u64>,
    decisions: Vec<Decision<'py>>,
    replies: Vec<Bound<'py, PyAny>>,
    disputed: Vec<Bound<'py, PyAny>>,
    answered_reads: Vec<Answered<'py>>,
    read_replies: Vec<Bound<'py, PyAny>>,
}

#[pyclass]
pub struct Mailbox {
    client: Digest,
    needed: usize,
    quorum: usize,
    /// A request with a longer frame goes to all replicas (SEP-1).
    separate_bytes: usize,
    keys_from_replicas: Vec<PyBackedBytes>,
    keys_to_replicas: Vec<PyBackedBytes>,
    /// A request of up to so many bytes gets MACs here.
    macs_up_to: usize,
    /// Gives a longer one its authentication.
    authenticate: Py<PyAny>,
    /// Makes a Python object of a message.
    decode: Py<PyAny>,
    expected: Vec<Expected>,
    audited: Option<Audited>,
    reading: Vec<Reading>,
    finished_reads: VecDeque<u64>,
}

#[pymethods]
impl Mailbox {
    #[new]
    fn new(
        client: Digest,
        sizes: (usize, usize, usize),
        keys: (Vec<PyBackedBytes>, Vec<PyBackedBytes>),
        authenticate: Py<PyAny>,
        decode: Py<PyAny>,
        macs_up_to: usize,
    ) -> Self {
        let ((needed, quorum, separate_bytes), (keys_from_replicas, keys_to_replicas)) = (sizes, keys);
        Mailbox {
            client,
            needed,
            quorum,
            separate_bytes,
            keys_from_replicas,
            keys_to_replicas,
            macs_up_to,
            authenticate,
            decode,
            expected: Vec::new(),
            audited: None,
            reading: Vec::new(),
            finished_reads: VecDeque::new(),
        }
    }

    fn learn(&mut self, replica: usize, key: PyBackedBytes) {
        self.keys_from_replicas[replica] = key;
    }

    fn expect(&mut self, session: u64, timestamp: u64) {
        let is_known = self.expected.iter().any(|one| one.session == session && one.timestamp == timestamp);
        if session > 0 && !is_known {
            self.expect_for(session, timestamp, Who::Here); // of session 0 several may be in progress
        }
    }

    fn audit(&mut self, session: u64, timestamp: u64) {
        self.audited = Some(Audited { request: (session, timestamp), votes: Votes::default(), is_disputed: false });
    }

    fn finish(&mut self, session: u64) {
        if let Some(one) = self.expected.iter_mut().find(|one| one.session == session) {
            one.who = Who::Nobody;
        }
    }

    fn launch(
        &mut self,
        py: Python<'_>,
        mut links: PyRefMut<'_, Switchboard>,
        request: (u64, u64, u64),
        primary: u64,
        goes_to_all: bool,
        carried: Bound<'_, Carried>,
    ) -> PyResult<bool> {
        let (session, timestamp, view) = request;
        let frame = self.seal(py, &self.payload(wire::REQUEST, &[session, timestamp], &carried))?;
        self.expect_for(session, timestamp, Who::Callers(view, carried.unbind()));
        if !links.send_to_replica(primary, &frame) {
            return Ok(false);
        }
        if goes_to_all || frame.len() > self.separate_bytes {
            links.send_to_replicas(&frame, Some(primary));
        }
        links.flush();
        Ok(links.has_replica(primary))
    }

    fn release<'py>(&mut self, py: Python<'py>) -> PyResult<Vec<Bound<'py, PyAny>>> {
        let mut payloads = Vec::new();
        for one in self.expected.iter_mut().filter(|one| !matches!(one.who, Who::Nobody)) {
            one.who = Who::Python;
            payloads.extend(one.votes.take_all());
        }
        self.decoded(py, payloads)
    }

    fn ask(&mut self, mut links: PyRefMut<'_, Switchboard>, nonce: u64, carried: Bound<'_, Carried>) -> PyResult<()> {
        let payload = self.payload(wire::READ, &[nonce], &carried);
        links.send_to_replicas(&wire::seal(&payload, &self.keys_to_replicas, &[] as &[&[u8]]), None);
        links.flush();
        self.reading.push(Reading::new(nonce, carried.clone().unbind(), carried.get().len()));
        Ok(())
    }

    fn release_reads<'py>(&mut self, py: Python<'py>) -> PyResult<Vec<Bound<'py, PyAny>>> {
        let payloads = self.reading.drain(..).flat_map(Reading::into_payloads).collect();
        self.decoded(py, payloads)
    }

    fn take<'py>(slf: &Bound<'py, Self>, frames: Vec<Bound<'py, PyBytes>>) -> PyResult<Came<'py, Bound<'py, PyBytes>>> {
        let (mut taken, mut rest) = (Taken::default(), Vec::new());
        for frame in frames {
            if !slf.borrow_mut().take_one(slf.py(), frame.as_bytes(), &mut taken)? {
                rest.push(frame);
            }
        }
        taken.tell_callers(rest)
    }

    /// Does the same with what comes over links. The frames that are left stand beside their links.
    fn receive<'py>(
        slf: &Bound<'py, Self>,
        links: &Bound<'py, Switchboard>,
        frames_max: usize,
    ) -> PyResult<Came<'py, (u64, Vec<Bound<'py, PyBytes>>)>> {
        let py = slf.py();
        let (mut taken, mut rest, mut failure) = (Taken::default(), Vec::new(), None);
        let mut this = slf.borrow_mut();
        links.borrow_mut().receive(frames_max, |link, _, frame| match this.take_one(py, frame, &mut taken) {
            Ok(true) => {}
            Ok(false) => rest.push((link, vec![PyBytes::new(py, frame)])),
            Err(error) => failure = Some(error),
        });
        drop(this); // a caller that gets its result may do anything
        let came = taken.tell_callers(rest);
        failure.map_or(came, Err)
    }

    /// The event loop calls this when something has come. If it decides nothing, that is all. Otherwise `take_in` gets what
    /// `receive` returns.
    fn wake<'py>(
        slf: &Bound<'py, Self>,
        links: &Bound<'py, Switchboard>,
        frames_max: usize,
        take_in: &Bound<'py, PyAny>,
    ) -> PyResult<()> {
        let came = Self::receive(slf, links, frames_max)?;
        let (has_news, has_more) = links.borrow_mut().flush_all();
        if has_news || has_more || came.0.is_some() || came.1.is_some() || !came.2.is_empty() {
            take_in.call1(came)?;
        }
        Ok(())
    }
}

impl Mailbox {
    fn expect_for(&mut self, session: u64, timestamp: u64, who: Who) {
        self.expected.retain(|one| one.session != session);
        if self.expected.len() == SESSIONS_MAX {
            self.expected.remove(0);
        }
        self.expected.push(Expected { session, timestamp, votes: Votes::default(), who });
    }

    /// A REQUEST or a READ with the operations of these callers.
    fn payload(&self, kind: u64, numbers: &[u64], carried: &Bound<'_, Carried>) -> Vec<u8> {
        let mut message = Writer::default();
        message.array(3 + numbers.len()).natural(kind).bytes(&self.client);
        for number in numbers {
            message.natural(*number);
        }
        message.array(carried.get().len());
        for operation in carried.get().operations(carried.py()) {
            message.bytes(operation);
        }
        message.data
    }

    /// The frame of a request: `auth.authenticator.ClientAuthenticator.seal`.
    fn seal(&self, py: Python<'_>, payload: &[u8]) -> PyResult<Vec<u8>> {
        if payload.len() <= self.macs_up_to {
            return Ok(wire::seal(payload, &self.keys_to_replicas, &[] as &[&[u8]]));
        }
        let authentication: PyBackedBytes = self.authenticate.call1(py, (PyBytes::new(py, payload),))?.extract(py)?;
        let mut frame = Writer::with_capacity(payload.len() + authentication.len() + 16);
        frame.array(3).bytes(payload).bytes(&authentication).array(0);
        Ok(frame.data)
    }

    /// Takes a frame. False: it is left to the caller.
    fn take_one<'py>(&mut self, py: Python<'py>, frame: &[u8], taken: &mut Taken<'py>) -> PyResult<bool> {
        let Some(envelope) = Envelope::read(frame) else { return Ok(false) };
        let Some(reply) = Reply::read(envelope.payload) else { return self.take_read_reply(py, &envelope, taken) };
        let disputed = self.compare(&reply, &envelope);
        taken.disputed.extend(self.decoded(py, disputed)?);
        let Some(one) = self.expected.iter_mut().find(|one| one.session == reply.session) else { return Ok(false) };
        if reply.timestamp < one.timestamp || reply.timestamp == one.timestamp && matches!(one.who, Who::Nobody) {
            return Ok(true); // nobody needs it any more
        }
        let is_awaited = reply.timestamp == one.timestamp && *reply.client == self.client;
        if !is_awaited || !is_authentic(&self.keys_from_replicas, reply.replica, &envelope) {
            return Ok(false);
        }
        one.votes.take(&reply, envelope.payload);
        let count = self.keys_from_replicas.len() as u64;
        let designated = wire::designated_of(&self.client, one.session, one.timestamp, count);
        let is_left_to_python = matches!(one.who, Who::Python);
        match one.votes.verdict(self.needed, self.quorum) {
            Verdict::Certified(reply) if !is_left_to_python => {
                let (voters, results) = (one.votes.voters(), results_of(py, &reply)?);
                match std::mem::replace(&mut one.who, Who::Nobody) {
                    Who::Callers(view, carried) if is_plain(&reply, carried.get().len(), view, &voters) => {
                        taken.answered.push((one.session, carried, results));
                    }
                    _ => taken.decisions.push((one.session, one.timestamp, reply.outcome, results, voters)),
                }
                one.votes = Votes::default();
            }
            Verdict::Open if !is_left_to_python => {}
            Verdict::LacksResults if matches!(one.who, Who::Callers(..)) && !one.votes.has_heard(designated) => {
                taken.lacking.push(one.session);
            }
            _ => {
                one.who = Who::Python;
                let payloads = one.votes.take_all();
                taken.replies.extend(self.decoded(py, payloads)?);
            }
        }
        Ok(true)
    }

    /// Keeps a reply to the audited request. Returns the payloads that Python has to judge, since they differ.
    fn compare(&mut self, reply: &Reply<'_>, envelope: &Envelope<'_>) -> Vec<Vec<u8>> {
        let request = (reply.session, reply.timestamp);
        let Some(audited) = self.audited.as_mut().filter(|audited| audited.request == request) else {
            return Vec::new();
        };
        let is_compared = reply.outcome == EXECUTED && *reply.client == self.client;
        if is_compared && is_authentic(&self.keys_from_replicas, reply.replica, envelope) {
            audited.votes.take(reply, envelope.payload);
            audited.is_disputed |= !audited.votes.are_alike();
        }
        if audited.is_disputed {
            audited.votes.take_all()
        } else {
            Vec::new()
        }
    }

    fn take_read_reply<'py>(
        &mut self,
        py: Python<'py>,
        envelope: &Envelope<'_>,
        taken: &mut Taken<'py>,
    ) -> PyResult<bool> {
        let Some(reply) = ReadReply::read(envelope.payload) else { return Ok(false) };
        if self.finished_reads.contains(&reply.nonce) {
            return Ok(true); // nobody needs it any more
        }
        let Some(place) = self.reading.iter().position(|one| one.nonce == reply.nonce) else { return Ok(false) };
        if *reply.client != self.client || !is_authentic(&self.keys_from_replicas, reply.replica, envelope) {
            return Ok(false);
        }
        self.reading[place].take(reply.replica, envelope.payload);
        match self.reading[place].outlook(self.keys_from_replicas.len(), self.quorum) {
            Outlook::Open => {}
            Outlook::Certified(results) => {
                let results = PyTuple::new(py, results.into_iter().map(|result| PyBytes::new(py, result)))?.into_any();
                let one = self.reading.swap_remove(place);
                taken.answered_reads.push((one.nonce, one.carried, results));
                self.finished_reads.push_back(one.nonce);
                if self.finished_reads.len() > FINISHED_READS_MAX {
                    self.finished_reads.pop_front();
                }
            }
            Outlook::Unclear => {
                let payloads = self.reading.swap_remove(place).into_payloads().collect();
                taken.read_replies.extend(self.decoded(py, payloads)?);
            }
        }
        Ok(true)
    }

    /// Messages as Python objects.
    fn decoded<'py>(&self, py: Python<'py>, payloads: Vec<Vec<u8>>) -> PyResult<Vec<Bound<'py, PyAny>>> {
        payloads.iter().map(|payload| self.decode.bind(py).call1((PyBytes::new(py, payload),))).collect()
    }
}

impl<'py> Taken<'py> {
    /// Gives callers their results. Returns what is left for Python.
    fn tell_callers<Left>(self, rest: Vec<Left>) -> PyResult<Came<'py, Left>> {
        let is_unanswered = self.lacking.is_empty() && self.decisions.is_empty() && self.replies.is_empty();
        let has_requests = !(self.answered.is_empty() && is_unanswered && self.disputed.is_empty());
        let has_reads = !(self.answered_reads.is_empty() && self.read_replies.is_empty());
        let (answered, answered_reads) = (tell_callers(self.answered)?, tell_callers(self.answered_reads)?);
        let requests = has_requests.then_some((answered, self.lacking, self.decisions, self.replies, self.disputed));
        Ok((requests, has_reads.then_some((answered_reads, self.read_replies)), rest))
    }
}

fn is_authentic(keys: &[PyBackedBytes], replica: u64, envelope: &Envelope<'_>) -> bool {
    let key = keys.get(replica as usize).map_or(&[][..], |key| key);
    wire::is_authentic(key, envelope.payload, envelope.authentication)
}

/// Whether there is a result for each operation, and nothing new to learn of the replicas' view.
fn is_plain(reply: &Reply<'_>, operations: usize, view: u64, voters: &[(u64, u64, bool)]) -> bool {
    let Results::Whole(results) = &reply.results else { return false };
    let has_all = results.len() == operations && results.iter().all(Option::is_some);
    reply.outcome == EXECUTED && has_all && voters.iter().all(|(_, theirs, _)| *theirs == view)
}

/// The results of a reply in Python.
fn results_of<'py>(py: Python<'py>, reply: &Reply<'_>) -> PyResult<Bound<'py, PyAny>> {
    Ok(match &reply.results {
        Results::Digest(digest) => PyBytes::new(py, *digest).into_any(),
        Results::Whole(results) => {
            PyTuple::new(py, results.iter().map(|result| result.map(|result| PyBytes::new(py, result))))?.into_any()
        }
    })
}

/// Gives callers their results, unless they do not wait any more. Returns their sessions or nonces.
fn tell_callers(answered: Vec<Answered<'_>>) -> PyResult<Vec<u64>> {
    let mut numbers = Vec::with_capacity(answered.len());
    for (number, carried, results) in answered {
        carried.get().tell(results.cast()?)?;
        numbers.push(number);
    }
    Ok(numbers)
}
