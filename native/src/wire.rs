//! What travels: envelopes, the messages of the normal case, and their MACs. The Python modules `messages.codec` and
//! `auth.authenticator` say what they mean.
//!
//! Reading is stricter than in Python: it takes only what is written in its shortest form, as every correct member
//! writes it. Whatever it does not take goes to the Python decoder, which decides. So both accept and refuse the same.

use blake2b_simd::many::{hash_many, HashManyJob};
use blake2b_simd::Params;

pub const MAC_BYTES: usize = 16;
pub const DIGEST_BYTES: usize = 32;
pub const REQUEST: u64 = 1;
pub const PRE_PREPARE: u64 = 2;
pub const PREPARE: u64 = 3;
pub const COMMIT: u64 = 4;
pub const REPLY: u64 = 5;
pub const BATCHES: u64 = 12;
pub const READ: u64 = 20;
pub const READ_REPLY: u64 = 21;
pub const AWAIT: u64 = 22;

/// `authenticator._SIGNED`.
pub const SIGNED: u8 = 1;
/// `authenticator.SIGNED_DIGEST`.
pub const SIGNED_DIGEST: u8 = 2;
/// `authenticator.MACS_OF_DIGEST`.
pub const MACS_OF_DIGEST: u8 = 3;
/// `authenticator.DIGEST_PREFIX`.
const DIGEST_PREFIX: u8 = 0xc1;

/// From this size on it is quicker to compute several MACs of a payload at once.
const MANY_BYTES_MIN: usize = 256;
const AUTHENTICATION_BYTES_MAX: usize = 2048;
const ATTACHMENTS_MAX: usize = 4096;
pub const OPERATIONS_MAX: usize = 4096;
pub const READ_OPERATIONS_MAX: usize = 512;
const REQUESTS_MAX: usize = 1024;
const REPLICAS_MAX: u64 = 64;
const OUTCOMES_MAX: u64 = 16;
const NATURAL_MAX: u64 = (1 << 63) - 1;

pub type Digest = [u8; DIGEST_BYTES];

/// Reads msgpack. Each function takes the next value, or gives None if that is something else.
#[derive(Clone)]
pub struct Reader<'a> {
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    pub fn new(data: &'a [u8]) -> Self {
        Reader { rest: data }
    }

    /// Some if nothing is left.
    pub fn end(&self) -> Option<()> {
        self.rest.is_empty().then_some(())
    }

    fn take(&mut self, size: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.rest.split_at_checked(size)?;
        self.rest = rest;
        Some(taken)
    }

    fn big_endian(&mut self, size: usize) -> Option<u64> {
        Some(self.take(size)?.iter().fold(0, |value, byte| value << 8 | u64::from(*byte)))
    }

    fn byte(&mut self) -> Option<u8> {
        Some(self.take(1)?[0])
    }

    /// A length or a number in so many bytes that does not fit into fewer.
    fn shortest(&mut self, size: usize, least: u64) -> Option<u64> {
        self.big_endian(size).filter(|value| *value >= least)
    }

    /// A whole number from 0 to 2**63 - 1.
    pub fn natural(&mut self) -> Option<u64> {
        let value = match self.byte()? {
            small @ 0..=0x7f => u64::from(small),
            0xcc => self.shortest(1, 0x80)?,
            0xcd => self.shortest(2, 0x100)?,
            0xce => self.shortest(4, 0x1_0000)?,
            0xcf => self.shortest(8, 0x1_0000_0000)?,
            _ => return None,
        };
        (value <= NATURAL_MAX).then_some(value)
    }

    pub fn below(&mut self, limit: u64) -> Option<u64> {
        self.natural().filter(|value| *value < limit)
    }

    pub fn flag(&mut self) -> Option<bool> {
        match self.byte()? {
            0xc2 => Some(false),
            0xc3 => Some(true),
            _ => None,
        }
    }

    pub fn bytes(&mut self) -> Option<&'a [u8]> {
        let size = match self.byte()? {
            0xc4 => self.big_endian(1)?,
            0xc5 => self.shortest(2, 0x100)?,
            0xc6 => self.shortest(4, 0x1_0000)?,
            _ => return None,
        };
        self.take(size as usize)
    }

    pub fn digest(&mut self) -> Option<&'a Digest> {
        self.bytes()?.try_into().ok()
    }

    /// Whether the next value is nil. Only then it is taken.
    pub fn is_nil(&mut self) -> bool {
        let is_nil = self.rest.first() == Some(&0xc0);
        if is_nil {
            self.rest = &self.rest[1..];
        }
        is_nil
    }

    /// The header of an array: how many elements follow.
    pub fn array(&mut self, longest: usize) -> Option<usize> {
        let size = match self.byte()? {
            small @ 0x90..=0x9f => u64::from(small & 0x0f),
            0xdc => self.shortest(2, 0x10)?,
            0xdd => self.shortest(4, 0x1_0000)?,
            _ => return None,
        };
        usize::try_from(size).ok().filter(|size| *size <= longest)
    }

    /// An array of bytes.
    pub fn list(&mut self, longest: usize) -> Option<Vec<&'a [u8]>> {
        let size = self.array(longest)?;
        let mut elements = Vec::with_capacity(size.min(self.rest.len()));
        for _ in 0..size {
            elements.push(self.bytes()?);
        }
        Some(elements)
    }

    /// The header of an array with so many elements.
    fn fields(&mut self, count: usize) -> Option<()> {
        (self.array(count)? == count).then_some(())
    }
}

/// Writes msgpack in its shortest form, as `messages.codec.encode` does.
#[derive(Default)]
pub struct Writer {
    pub data: Vec<u8>,
}

impl Writer {
    pub fn with_capacity(size: usize) -> Self {
        Writer { data: Vec::with_capacity(size) }
    }

    pub fn natural(&mut self, value: u64) -> &mut Self {
        match value {
            0..=0x7f => self.data.push(value as u8),
            0x80..=0xff => self.data.extend([0xcc, value as u8]),
            0x100..=0xffff => self.headed(0xcd, &(value as u16).to_be_bytes()),
            0x1_0000..=0xffff_ffff => self.headed(0xce, &(value as u32).to_be_bytes()),
            _ => self.headed(0xcf, &value.to_be_bytes()),
        }
        self
    }

    pub fn bytes(&mut self, value: &[u8]) -> &mut Self {
        self.bytes_header(value.len());
        self.data.extend_from_slice(value);
        self
    }

    /// The header of bytes that the caller appends to `data`.
    pub fn bytes_header(&mut self, size: usize) -> &mut Self {
        match size {
            0..=0xff => self.data.extend([0xc4, size as u8]),
            0x100..=0xffff => self.headed(0xc5, &(size as u16).to_be_bytes()),
            _ => self.headed(0xc6, &(size as u32).to_be_bytes()),
        }
        self
    }

    pub fn array(&mut self, size: usize) -> &mut Self {
        match size {
            0..=0x0f => self.data.push(0x90 | size as u8),
            0x10..=0xffff => self.headed(0xdc, &(size as u16).to_be_bytes()),
            _ => self.headed(0xdd, &(size as u32).to_be_bytes()),
        }
        self
    }

    fn headed(&mut self, head: u8, rest: &[u8]) {
        self.data.push(head);
        self.data.extend_from_slice(rest);
    }
}

/// A sealed message: `messages.codec.Envelope`.
pub struct Envelope<'a> {
    pub payload: &'a [u8],
    pub authentication: &'a [u8],
    pub attachments: Vec<&'a [u8]>,
}

impl<'a> Envelope<'a> {
    pub fn read(frame: &'a [u8]) -> Option<Self> {
        let mut reader = Reader::new(frame);
        reader.fields(3)?;
        let payload = reader.bytes()?;
        let authentication = reader.bytes().filter(|bytes| bytes.len() <= AUTHENTICATION_BYTES_MAX)?;
        let attachments = reader.list(ATTACHMENTS_MAX)?;
        reader.end()?;
        Some(Envelope { payload, authentication, attachments })
    }

    /// If the authentication covers a request's digest: its last byte, and what stands before that (REQ-6).
    pub fn of_digest(&self) -> Option<(u8, &'a [u8])> {
        let (mark, proof) = self.authentication.split_last()?;
        (proof.len() % MAC_BYTES == 0 && matches!(*mark, SIGNED_DIGEST | MACS_OF_DIGEST)).then_some((*mark, proof))
    }
}

/// What is authenticated in the place of the request with this digest.
pub fn in_place_of_request(digest: &Digest) -> [u8; 1 + DIGEST_BYTES] {
    let mut covered = [DIGEST_PREFIX; 1 + DIGEST_BYTES];
    covered[1..].copy_from_slice(digest);
    covered
}

/// The frame of a payload with a vector of MACs, one for each key. An empty key is the sender's own, and has zeros.
pub fn seal(payload: &[u8], keys: &[impl AsRef<[u8]>], attachments: &[impl AsRef<[u8]>]) -> Vec<u8> {
    let more: usize = attachments.iter().map(|attachment| attachment.as_ref().len() + 5).sum();
    let mut frame = Writer::with_capacity(payload.len() + keys.len() * MAC_BYTES + more + 16);
    frame.array(3).bytes(payload).bytes_header(keys.len() * MAC_BYTES);
    if payload.len() < MANY_BYTES_MIN {
        for key in keys.iter().map(AsRef::as_ref) {
            frame.data.extend_from_slice(&if key.is_empty() { [0; MAC_BYTES] } else { mac(key, payload) });
        }
    } else {
        let mut macs: Vec<_> = keys.iter().map(|key| HashManyJob::new(&keyed(key.as_ref()), payload)).collect();
        hash_many(&mut macs); // four take as long as one, so one for nobody is no loss
        for (key, mac) in keys.iter().zip(&macs) {
            match key.as_ref() {
                [] => frame.data.extend_from_slice(&[0; MAC_BYTES]),
                _ => frame.data.extend_from_slice(mac.to_hash().as_bytes()),
            }
        }
    }
    frame.array(attachments.len());
    for attachment in attachments {
        frame.bytes(attachment.as_ref());
    }
    frame.data
}

/// The frame of a payload with one MAC.
pub fn seal_for_one(payload: &[u8], key: &[u8]) -> Vec<u8> {
    let mut frame = Writer::with_capacity(payload.len() + MAC_BYTES + 16);
    frame.array(3).bytes(payload).bytes(&mac(key, payload)).array(0);
    frame.data
}

/// The MAC of a payload: keyed BLAKE2b. The key has 1 to 64 bytes.
pub fn mac(key: &[u8], payload: &[u8]) -> [u8; MAC_BYTES] {
    let mut mac = [0; MAC_BYTES];
    mac.copy_from_slice(keyed(key).hash(payload).as_bytes());
    mac
}

fn keyed(key: &[u8]) -> Params {
    let mut params = Params::new();
    params.hash_length(MAC_BYTES).key(key);
    params
}

/// Whether this is the payload's MAC. The comparison takes equally long wherever they differ. No MAC has an empty key.
pub fn is_authentic(key: &[u8], payload: &[u8], given: &[u8]) -> bool {
    !key.is_empty() && keyed(key).hash(payload) == *given
}

/// The replica that sends the results of a request whole when they are large: `quorum.designated_of`.
pub fn designated_of(client: &Digest, session: u64, timestamp: u64, replica_count: u64) -> u64 {
    let client = u128::from(client[30]) << 8 | u128::from(client[31]);
    ((client + u128::from(session) + u128::from(timestamp)) % u128::from(replica_count)) as u64
}

/// PRE-PREPARE, PREPARE and COMMIT have the same fields.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Vote<'a> {
    pub kind: u64,
    pub view: u64,
    pub sequence_number: u64,
    pub digest: &'a Digest,
    pub replica: u64,
}

impl<'a> Vote<'a> {
    pub fn read(payload: &'a [u8]) -> Option<Self> {
        let mut reader = Reader::new(payload);
        reader.fields(5)?;
        let vote = Vote {
            kind: reader.natural().filter(|kind| (PRE_PREPARE..=COMMIT).contains(kind))?,
            view: reader.natural()?,
            sequence_number: reader.natural()?,
            digest: reader.digest()?,
            replica: reader.below(REPLICAS_MAX)?,
        };
        reader.end()?;
        Some(vote)
    }
}

/// REQUEST.
pub struct Request<'a> {
    pub client: &'a Digest,
    pub session: u64,
    pub timestamp: u64,
    pub operations: Vec<&'a [u8]>,
}

impl<'a> Request<'a> {
    pub fn read(payload: &'a [u8]) -> Option<Self> {
        let mut reader = Reader::new(payload);
        reader.fields(5)?;
        reader.natural().filter(|kind| *kind == REQUEST)?;
        let request = Request {
            client: reader.digest()?,
            session: reader.natural()?,
            timestamp: reader.natural()?,
            operations: reader.list(OPERATIONS_MAX)?,
        };
        reader.end()?;
        Some(request)
    }
}

/// The replica that a payload of BATCHES names. None: it is another message.
pub fn sender_of_batches(payload: &[u8]) -> Option<u64> {
    let mut reader = Reader::new(payload);
    reader.fields(2)?;
    reader.natural().filter(|kind| *kind == BATCHES)?;
    let replica = reader.below(REPLICAS_MAX)?;
    reader.end().map(|()| replica)
}

/// `sessions.place_of`.
pub fn place_of(session: u64, timestamp: u64) -> u64 {
    match session {
        0 => 1 << 63 | timestamp,
        _ => session,
    }
}

/// What a REPLY says of the operations: a result for each, None where there is none; or the digest of them all.
#[derive(PartialEq, Eq)]
pub enum Results<'a> {
    Whole(Vec<Option<&'a [u8]>>),
    Digest(&'a Digest),
}

/// REPLY.
pub struct Reply<'a> {
    pub view: u64,
    pub client: &'a Digest,
    pub session: u64,
    pub timestamp: u64,
    pub outcome: u64,
    pub results: Results<'a>,
    /// Outcome and results as they are written. Correct replicas agree in them.
    pub ballot: &'a [u8],
    pub replica: u64,
    pub is_tentative: bool,
}

impl<'a> Reply<'a> {
    pub fn read(payload: &'a [u8]) -> Option<Self> {
        let mut reader = Reader::new(payload);
        reader.fields(9)?;
        reader.natural().filter(|kind| *kind == REPLY)?;
        let (view, client) = (reader.natural()?, reader.digest()?);
        let (session, timestamp) = (reader.natural()?, reader.natural()?);
        let rest = reader.rest;
        let (outcome, results) = (reader.below(OUTCOMES_MAX)?, Results::read(&mut reader)?);
        let reply = Reply {
            view,
            client,
            session,
            timestamp,
            outcome,
            results,
            ballot: &rest[..rest.len() - reader.rest.len()],
            replica: reader.below(REPLICAS_MAX)?,
            is_tentative: reader.flag()?,
        };
        reader.end()?;
        Some(reply)
    }
}

impl<'a> Results<'a> {
    fn read(reader: &mut Reader<'a>) -> Option<Self> {
        if let Some(digest) = reader.clone().digest() {
            reader.bytes()?;
            return Some(Results::Digest(digest));
        }
        let size = reader.array(OPERATIONS_MAX)?;
        let mut results = Vec::with_capacity(size.min(reader.rest.len()));
        for _ in 0..size {
            results.push(if reader.is_nil() { None } else { Some(reader.bytes()?) });
        }
        Some(Results::Whole(results))
    }
}

/// READ.
pub struct Read<'a> {
    pub client: &'a Digest,
    pub nonce: u64,
    pub operations: Vec<&'a [u8]>,
}

impl<'a> Read<'a> {
    pub fn read(payload: &'a [u8]) -> Option<Self> {
        let mut reader = Reader::new(payload);
        reader.fields(4)?;
        reader.natural().filter(|kind| *kind == READ)?;
        let read = Read {
            client: reader.digest()?,
            nonce: reader.natural()?,
            operations: reader.list(READ_OPERATIONS_MAX).filter(|operations| !operations.is_empty())?,
        };
        reader.end()?;
        Some(read)
    }
}

/// READ-REPLY.
pub struct ReadReply<'a> {
    pub client: &'a Digest,
    pub nonce: u64,
    pub sequence_number: u64,
    /// A result, and since which sequence number the operation has it; None: it has to be ordered.
    pub answers: Vec<Option<(&'a [u8], u64)>>,
    pub replica: u64,
}

impl<'a> ReadReply<'a> {
    pub fn read(payload: &'a [u8]) -> Option<Self> {
        let mut reader = Reader::new(payload);
        reader.fields(6)?;
        reader.natural().filter(|kind| *kind == READ_REPLY)?;
        let reply = ReadReply {
            client: reader.digest()?,
            nonce: reader.natural()?,
            sequence_number: reader.natural()?,
            answers: Self::answers(&mut reader)?,
            replica: reader.below(REPLICAS_MAX)?,
        };
        reader.end()?;
        Some(reply)
    }

    fn answers(reader: &mut Reader<'a>) -> Option<Vec<Option<(&'a [u8], u64)>>> {
        let size = reader.array(READ_OPERATIONS_MAX)?;
        let mut answers = Vec::with_capacity(size.min(reader.rest.len()));
        for _ in 0..size {
            if reader.is_nil() {
                answers.push(None);
            } else {
                reader.fields(2)?;
                answers.push(Some((reader.bytes()?, reader.natural()?)));
            }
        }
        Some(answers)
    }
}

/// What one sequence number orders: the proposed time, and the frames of requests, or digests in their place.
pub struct Batch<'a> {
    pub time: u64,
    pub requests: Vec<&'a [u8]>,
}

impl<'a> Batch<'a> {
    pub fn read(data: &'a [u8]) -> Option<Self> {
        let mut reader = Reader::new(data);
        reader.fields(2)?;
        let batch = Batch { time: reader.natural()?, requests: reader.list(REQUESTS_MAX)? };
        reader.end()?;
        Some(batch)
    }

    pub fn write(&self) -> Vec<u8> {
        let size: usize = self.requests.iter().map(|request| request.len() + 5).sum();
        let mut data = Writer::with_capacity(size + 16);
        self.append_to(&mut data);
        data.data
    }

    pub fn append_to(&self, writer: &mut Writer) {
        writer.array(2).natural(self.time).array(self.requests.len());
        for request in &self.requests {
            writer.bytes(request);
        }
    }
}
