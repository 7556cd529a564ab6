//! Finds the commands in an operation: `quorate.redis.engine.operation.Pipeline`.

use crate::state::msgpack::{Plain, Reader};

/// Arguments may be too large only in operations that are larger than this: `limits.LONGEST_STRING`.
const LONGEST_STRING: usize = 8 << 20;
const LONGEST_NUMBER: usize = 9;

/// Commands that are executed one after the other. Their arguments are those of the operation.
pub struct Pipeline<'data> {
    pub database: usize,
    /// The version of the Redis protocol in which the replies are written.
    pub protocol: u64,
    arguments: Vec<&'data [u8]>,
    /// Where the arguments of each command end.
    ends: Vec<usize>,
}

impl<'data> Pipeline<'data> {
    /// None: Python has to look at the operation.
    pub fn read(operation: &'data [u8]) -> Option<Self> {
        let mut reader = Reader::new(operation);
        if reader.array()? != 4 || reader.plain()? != Plain::Text("P") {
            return None;
        }
        let database = reader.unsigned()? as usize;
        let protocol = reader.unsigned()?;
        let mut commands = reader.bytes()?;
        if !reader.is_at_end() || database > 15 || !(2..=3).contains(&protocol) || commands.len() > LONGEST_STRING {
            return None;
        }
        let mut pipeline =
            Pipeline { database, protocol, arguments: Vec::with_capacity(4), ends: Vec::with_capacity(1) };
        while !commands.is_empty() {
            let count = header(&mut commands, b'*').filter(|count| *count > 0)?;
            for _ in 0..count {
                let length = header(&mut commands, b'$')?;
                let (argument, rest) = commands.split_at_checked(length)?;
                pipeline.arguments.push(argument);
                commands = rest.strip_prefix(b"\r\n")?;
            }
            pipeline.ends.push(pipeline.arguments.len());
        }
        Some(pipeline)
    }

    pub fn len(&self) -> usize {
        self.ends.len()
    }

    /// The commands, each with its name first.
    pub fn commands(&self) -> impl Iterator<Item = &[&'data [u8]]> {
        let starts = std::iter::once(0).chain(self.ends.iter().copied());
        starts.zip(&self.ends).map(|(start, end)| &self.arguments[start..*end])
    }
}

/// The number in a line that begins with `kind`.
fn header(data: &mut &[u8], kind: u8) -> Option<usize> {
    let digits = data.strip_prefix(&[kind])?;
    let length = digits.iter().take(LONGEST_NUMBER + 1).position(|byte| *byte == b'\r')?;
    *data = digits[length..].strip_prefix(b"\r\n")?;
    let number = integer(&digits[..length])?;
    usize::try_from(number).ok()
}

/// A short number of digits, which may have a minus and a point between them. None: Python has to read the text.
pub fn decimal(text: &[u8]) -> Option<f64> {
    let mut parts = text.strip_prefix(b"-").unwrap_or(text).splitn(2, |byte| *byte == b'.');
    let is_plain = text.len() <= 32 && parts.all(|digits| !digits.is_empty() && digits.iter().all(u8::is_ascii_digit));
    std::str::from_utf8(text).ok().filter(|_| is_plain)?.parse().ok()
}

/// A 64-bit integer in its shortest form. None: the text is none, or is written in another way.
pub fn integer(text: &[u8]) -> Option<i64> {
    let digits = text.strip_prefix(b"-").unwrap_or(text);
    let is_short = match digits {
        [] => false,
        [b'0', ..] => text.len() == 1,
        _ => digits.iter().all(u8::is_ascii_digit),
    };
    if is_short {
        std::str::from_utf8(text).ok()?.parse().ok()
    } else {
        None
    }
}
