//! What a run of plain commands of the Redis protocol looks like: `redis.gateway.scanner`, for the usual case.

use std::collections::HashMap;

/// The longest name of a command.
const NAME_BYTES_MAX: usize = 32;
const DIGITS_MAX: usize = 9;

/// The plain commands that the service knows, and how large they may be.
pub struct Grammar {
    /// By name in small letters: a number from 0 on, and whether the command only reads.
    pub names: HashMap<Vec<u8>, (usize, bool)>,
    pub command_bytes_max: usize,
    pub argument_bytes_max: usize,
    pub arguments_max: usize,
}

/// Some whole plain commands.
#[derive(Clone)]
pub struct Run {
    /// The numbers of the commands, in their order.
    pub commands: Vec<usize>,
    pub only_reads: bool,
}

impl Grammar {
    /// The commands in these bytes. None: there is something else too, or a part of a command.
    pub fn read(&self, data: &[u8]) -> Option<Run> {
        let mut run = Run { commands: Vec::new(), only_reads: true };
        let mut rest = data;
        while !rest.is_empty() {
            let (number, only_reads, left) = self.command(rest)?;
            run.commands.push(number);
            run.only_reads &= only_reads;
            rest = left;
        }
        (!run.commands.is_empty()).then_some(run)
    }

    /// The command at the front, and what comes after it.
    fn command<'a>(&self, data: &'a [u8]) -> Option<(usize, bool, &'a [u8])> {
        let (count, mut rest) = header(data, b'*')?;
        if count == 0 || count > self.arguments_max {
            return None;
        }
        let name;
        (name, rest) = self.argument(rest)?;
        let mut letters = [0; NAME_BYTES_MAX];
        let letters = letters.get_mut(..name.len())?;
        letters.copy_from_slice(name);
        letters.make_ascii_lowercase();
        let (number, only_reads) = *self.names.get(&*letters)?;
        for _ in 1..count {
            (_, rest) = self.argument(rest)?;
        }
        (data.len() - rest.len() <= self.command_bytes_max).then_some((number, only_reads, rest))
    }

    fn argument<'a>(&self, data: &'a [u8]) -> Option<(&'a [u8], &'a [u8])> {
        let (size, rest) = header(data, b'$')?;
        let (argument, rest) = rest.split_at_checked(size).filter(|_| size <= self.argument_bytes_max)?;
        Some((argument, rest.strip_prefix(b"\r\n")?))
    }
}

/// The number in the line at the front, which begins with this mark, and what comes after the line.
fn header(data: &[u8], mark: u8) -> Option<(usize, &[u8])> {
    let data = data.strip_prefix(&[mark])?;
    let digits = data.iter().take(DIGITS_MAX + 1).take_while(|byte| byte.is_ascii_digit()).count();
    let is_canonical = digits == 1 || (2..=DIGITS_MAX).contains(&digits) && data[0] != b'0';
    let number = data[..digits].iter().fold(0, |number, digit| number * 10 + usize::from(digit - b'0'));
    is_canonical.then_some((number, data[digits..].strip_prefix(b"\r\n")?))
}
