//! msgpack as msgspec writes it, for the values that are written most: each in its shortest form.

/// The first byte of a map with up to 15 pairs, besides their number.
const SHORT_MAP: u8 = 0x80;

/// Writes the header of a map with up to 15 pairs.
pub fn write_short_map(into: &mut Vec<u8>, pairs: usize) {
    into.push(SHORT_MAP | pairs as u8);
}

/// Writes the header of an array with so many elements.
pub fn write_array(into: &mut Vec<u8>, elements: usize) {
    match elements {
        0..=15 => into.push(0x90 | elements as u8),
        16..=0xffff => {
            into.push(0xdc);
            into.extend_from_slice(&(elements as u16).to_be_bytes());
        }
        _ => {
            into.push(0xdd);
            into.extend_from_slice(&(elements as u32).to_be_bytes());
        }
    }
}

pub fn write_bytes(into: &mut Vec<u8>, value: &[u8]) {
    write_length(into, [0xc4, 0xc5, 0xc6], value.len());
    into.extend_from_slice(value);
}

pub fn write_text(into: &mut Vec<u8>, value: &str) {
    if value.len() < 32 {
        into.push(0xa0 | value.len() as u8);
    } else {
        write_length(into, [0xd9, 0xda, 0xdb], value.len());
    }
    into.extend_from_slice(value.as_bytes());
}

/// Writes a length after the one of three codes that fits: one for 8 bits, one for 16, one for 32.
fn write_length(into: &mut Vec<u8>, codes: [u8; 3], length: usize) {
    match length {
        0..=0xff => into.extend_from_slice(&[codes[0], length as u8]),
        0x100..=0xffff => {
            into.push(codes[1]);
            into.extend_from_slice(&(length as u16).to_be_bytes());
        }
        _ => {
            into.push(codes[2]);
            into.extend_from_slice(&(length as u32).to_be_bytes());
        }
    }
}

pub fn write_unsigned(into: &mut Vec<u8>, value: u64) {
    match value {
        0..=0x7f => into.push(value as u8),
        0x80..=0xff => into.extend_from_slice(&[0xcc, value as u8]),
        0x100..=0xffff => {
            into.push(0xcd);
            into.extend_from_slice(&(value as u16).to_be_bytes());
        }
        0x1_0000..=0xffff_ffff => {
            into.push(0xce);
            into.extend_from_slice(&(value as u32).to_be_bytes());
        }
        _ => {
            into.push(0xcf);
            into.extend_from_slice(&value.to_be_bytes());
        }
    }
}

pub fn write_signed(into: &mut Vec<u8>, value: i64) {
    match value {
        0.. => write_unsigned(into, value as u64),
        -32..=-1 => into.push(value as u8),
        -0x80..=-33 => into.extend_from_slice(&[0xd0, value as u8]),
        -0x8000..=-0x81 => {
            into.push(0xd1);
            into.extend_from_slice(&(value as i16).to_be_bytes());
        }
        -0x8000_0000..=-0x8001 => {
            into.push(0xd2);
            into.extend_from_slice(&(value as i32).to_be_bytes());
        }
        _ => {
            into.push(0xd3);
            into.extend_from_slice(&value.to_be_bytes());
        }
    }
}

/// Reads values one after the other. Every method gives `None` if something else is there, or less than a whole value.
#[derive(Clone)]
pub struct Reader<'data> {
    data: &'data [u8],
}

/// A value that a table can hold without Python.
#[derive(Debug, PartialEq)]
pub enum Plain<'data> {
    Bytes(&'data [u8]),
    Text(&'data str),
    Unsigned(u64),
    Negative(i64),
}

impl<'data> Reader<'data> {
    pub fn new(data: &'data [u8]) -> Self {
        Reader { data }
    }

    pub fn is_at_end(&self) -> bool {
        self.data.is_empty()
    }

    /// What is not read yet.
    pub fn rest(&self) -> &'data [u8] {
        self.data
    }

    pub fn array(&mut self) -> Option<usize> {
        match self.byte()? {
            code @ 0x90..=0x9f => Some(usize::from(code & 0x0f)),
            0xdc => self.number::<2>().map(|length| length as usize),
            0xdd => self.number::<4>().map(|length| length as usize),
            _ => None,
        }
    }

    /// The number of pairs in a short map.
    pub fn short_map(&mut self) -> Option<usize> {
        self.byte().filter(|code| code & 0xf0 == SHORT_MAP).map(|code| usize::from(code & 0x0f))
    }

    pub fn bytes(&mut self) -> Option<&'data [u8]> {
        match self.byte()? {
            0xc4 => self.sized::<1>(),
            0xc5 => self.sized::<2>(),
            0xc6 => self.sized::<4>(),
            _ => None,
        }
    }

    pub fn unsigned(&mut self) -> Option<u64> {
        match self.plain()? {
            Plain::Unsigned(value) => Some(value),
            _ => None,
        }
    }

    pub fn plain(&mut self) -> Option<Plain<'data>> {
        Some(match self.byte()? {
            code @ 0..=0x7f => Plain::Unsigned(u64::from(code)),
            code @ 0xe0..=0xff => Plain::Negative(i64::from(code as i8)),
            code @ 0xa0..=0xbf => self.text(usize::from(code & 0x1f))?,
            0xc4 => self.sized::<1>().map(Plain::Bytes)?,
            0xc5 => self.sized::<2>().map(Plain::Bytes)?,
            0xc6 => self.sized::<4>().map(Plain::Bytes)?,
            0xcc => Plain::Unsigned(self.number::<1>()?),
            0xcd => Plain::Unsigned(self.number::<2>()?),
            0xce => Plain::Unsigned(self.number::<4>()?),
            0xcf => Plain::Unsigned(self.number::<8>()?),
            0xd0 => Plain::Negative(i64::from(self.number::<1>()? as i8)),
            0xd1 => Plain::Negative(i64::from(self.number::<2>()? as i16)),
            0xd2 => Plain::Negative(i64::from(self.number::<4>()? as i32)),
            0xd3 => Plain::Negative(self.number::<8>()? as i64),
            0xd9 => self.number::<1>().and_then(|length| self.text(length as usize))?,
            0xda => self.number::<2>().and_then(|length| self.text(length as usize))?,
            0xdb => self.number::<4>().and_then(|length| self.text(length as usize))?,
            _ => return None,
        })
    }

    /// Any value, as it is written.
    pub fn whole(&mut self) -> Option<&'data [u8]> {
        let start = self.data;
        let mut values = 1u64; // counted, not nested: the data may be nested deeper than the stack is large
        while values > 0 {
            values += self.skip_one()?;
            values -= 1;
        }
        Some(&start[..start.len() - self.data.len()])
    }

    /// Goes past one value, or past the header of a container. Returns how many values that container holds.
    fn skip_one(&mut self) -> Option<u64> {
        let code = *self.data.first()?;
        let (size, values) = match code {
            0x80..=0x8f => (1, 2 * u64::from(code & 0x0f)),
            0x90..=0x9f => (1, u64::from(code & 0x0f)),
            0xc0 | 0xc2 | 0xc3 => (1, 0),
            0xca => (5, 0),
            0xcb => (9, 0),
            0xdc..=0xdf => {
                self.byte()?;
                let length = if code % 2 == 0 { self.number::<2>()? } else { self.number::<4>()? };
                (0, if code < 0xde { length } else { 2 * length })
            }
            0xc7..=0xc9 | 0xd4..=0xd8 => return self.skip_extension(code),
            _ => return self.plain().map(|_| 0),
        };
        self.take(size)?;
        Some(values)
    }

    fn skip_extension(&mut self, code: u8) -> Option<u64> {
        self.byte()?;
        let length = match code {
            0xc7 => self.number::<1>()?,
            0xc8 => self.number::<2>()?,
            0xc9 => self.number::<4>()?,
            _ => 1 << (code - 0xd4),
        };
        self.take(length as usize + 1).map(|_| 0)
    }

    fn byte(&mut self) -> Option<u8> {
        self.take(1).map(|bytes| bytes[0])
    }

    fn number<const SIZE: usize>(&mut self) -> Option<u64> {
        Some(self.take(SIZE)?.iter().fold(0, |number, byte| number << 8 | u64::from(*byte)))
    }

    fn sized<const SIZE: usize>(&mut self) -> Option<&'data [u8]> {
        let length = self.number::<SIZE>()?;
        self.take(length as usize)
    }

    fn text(&mut self, length: usize) -> Option<Plain<'data>> {
        std::str::from_utf8(self.take(length)?).ok().map(Plain::Text)
    }

    fn take(&mut self, length: usize) -> Option<&'data [u8]> {
        let (taken, rest) = self.data.split_at_checked(length)?;
        self.data = rest;
        Some(taken)
    }
}
