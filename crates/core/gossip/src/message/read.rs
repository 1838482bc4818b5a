//! Decoding of untrusted messages.

use model::NodeName;

use super::{Delta, Life, PROTOCOL, Part, Position, Record, Scope};
use crate::limits;
use crate::versions::{Run, Versions};
use crate::violation::{Violation, ViolationKind};

type Result<T> = std::result::Result<T, ViolationKind>;

/// Decodes a message into its sender and its parts. Allocations are in proportion to its length.
pub(crate) fn read(message: &[u8]) -> std::result::Result<(NodeName, Vec<Part<'_>>), Violation> {
    let mut reader = Reader { rest: message };
    let sender = head(message, &mut reader).map_err(|kind| Violation { sender: None, kind })?;
    match parts(&mut reader) {
        Ok(parts) => Ok((sender, parts)),
        Err(kind) => Err(Violation {
            sender: Some(sender),
            kind,
        }),
    }
}

fn head(message: &[u8], reader: &mut Reader<'_>) -> Result<NodeName> {
    if message.len() > limits::MESSAGE {
        return Err(ViolationKind::TooLong);
    }
    if reader.byte()? != PROTOCOL {
        return Err(ViolationKind::Protocol);
    }
    reader.name()
}

fn parts<'a>(reader: &mut Reader<'a>) -> Result<Vec<Part<'a>>> {
    let mut parts = Vec::new();
    while !reader.rest.is_empty() {
        if parts.len() == limits::TABLES {
            return Err(ViolationKind::Limit);
        }
        parts.push(reader.part()?);
    }
    Ok(parts)
}

struct Reader<'a> {
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    fn part(&mut self) -> Result<Part<'a>> {
        Ok(match self.byte()? {
            1 => Part::Compare {
                summary: self.summary()?,
                answer: self.flag()?,
            },
            2 => Part::Held {
                scope: self.scope()?,
                positions: self.list(limits::TABLES, Self::position)?,
            },
            3 => Part::Want(self.list(limits::TABLES, Self::position)?),
            4 => Part::Tell(self.delta()?),
            5 => Part::Confirm {
                life: self.number()?,
            },
            6 => Part::Applied {
                life: self.number()?,
                version: self.number()?,
            },
            _ => return Err(ViolationKind::Malformed),
        })
    }

    fn scope(&mut self) -> Result<Scope> {
        Ok(match self.byte()? {
            0 => Scope::Latest {
                rest: self.summary()?,
            },
            1 => Scope::All,
            2 => Scope::Missing,
            3 => Scope::Fresh,
            _ => return Err(ViolationKind::Malformed),
        })
    }

    fn position(&mut self) -> Result<(NodeName, Position)> {
        let owner = self.name()?;
        let position = Position {
            life: self.number()?,
            floor: self.number()?,
            held: self.versions()?,
        };
        Ok((owner, position))
    }

    fn delta(&mut self) -> Result<Delta<'a>> {
        let owner = self.name()?;
        let life = Life {
            id: self.number()?,
            parent: self.number()?,
            born: self.number()?,
        };
        let floor = self.number()?;
        let asked = self.number()?;
        let held = self.versions()?;
        let above = self.number()?;
        Ok(Delta {
            owner,
            life,
            floor,
            asked,
            held,
            above,
            omitted: self.versions()?,
            records: self.list(limits::RECORDS, |reader| reader.record(above))?,
        })
    }

    fn record(&mut self, above: u64) -> Result<Record<'a>> {
        let key = self.text()?;
        if key.is_empty() || key.len() > limits::KEY {
            return Err(ViolationKind::Limit);
        }
        let version = above.checked_add(self.number()?);
        let body = match self.length()? {
            0 => None,
            more if more - 1 > limits::BODY => return Err(ViolationKind::Limit),
            more => Some(self.bytes(more - 1)?),
        };
        Ok(Record {
            key,
            version: version.ok_or(ViolationKind::Malformed)?,
            body,
        })
    }

    fn versions(&mut self) -> Result<Versions> {
        let complete = self.number()?;
        let mut versions = Versions::up_to(complete);
        let mut end = complete;
        let runs = self.length()?;
        if runs > limits::RUNS {
            return Err(ViolationKind::Limit);
        }
        for _ in 0..runs {
            let first = end.checked_add(self.number()?);
            let first = first.filter(|first| *first > end.saturating_add(1));
            let first = first.ok_or(ViolationKind::Malformed)?;
            let last = first.checked_add(self.number()?);
            end = last.ok_or(ViolationKind::Malformed)?;
            versions.insert(Run { first, last: end });
        }
        Ok(versions)
    }

    /// Decodes a list. It grows with the data, whatever its claimed length is.
    fn list<T>(
        &mut self,
        most: usize,
        mut item: impl FnMut(&mut Self) -> Result<T>,
    ) -> Result<Vec<T>> {
        let length = self.length()?;
        if length > most {
            return Err(ViolationKind::Limit);
        }
        let mut list = Vec::new();
        for _ in 0..length {
            list.push(item(self)?);
        }
        Ok(list)
    }

    fn name(&mut self) -> Result<NodeName> {
        self.text()?.parse().map_err(|_| ViolationKind::Malformed)
    }

    fn text(&mut self) -> Result<&'a str> {
        let length = self.length()?;
        std::str::from_utf8(self.bytes(length)?).map_err(|_| ViolationKind::Malformed)
    }

    fn length(&mut self) -> Result<usize> {
        usize::try_from(self.number()?).map_err(|_| ViolationKind::Malformed)
    }

    fn summary(&mut self) -> Result<u64> {
        let (bytes, rest) = self
            .rest
            .split_first_chunk()
            .ok_or(ViolationKind::Malformed)?;
        self.rest = rest;
        Ok(u64::from_le_bytes(*bytes))
    }

    fn number(&mut self) -> Result<u64> {
        let mut number = 0;
        for shift in (0..u64::BITS).step_by(7) {
            let byte = self.byte()?;
            let bits = u64::from(byte & 0x7f);
            if bits << shift >> shift != bits {
                break;
            }
            number |= bits << shift;
            if byte & 0x80 == 0 {
                return Ok(number);
            }
        }
        Err(ViolationKind::Malformed)
    }

    fn flag(&mut self) -> Result<bool> {
        match self.byte()? {
            0 => Ok(false),
            1 => Ok(true),
            _ => Err(ViolationKind::Malformed),
        }
    }

    fn byte(&mut self) -> Result<u8> {
        let (byte, rest) = self.rest.split_first().ok_or(ViolationKind::Malformed)?;
        self.rest = rest;
        Ok(*byte)
    }

    fn bytes(&mut self, length: usize) -> Result<&'a [u8]> {
        let (bytes, rest) = self
            .rest
            .split_at_checked(length)
            .ok_or(ViolationKind::Malformed)?;
        self.rest = rest;
        Ok(bytes)
    }
}
