//! Fast parser for event lines. The keys must have the same order as in the output of [`Event::write_line`].
//!
//! If the parser returns `None`, the caller parses the line with serde.
use super::cursor::Cursor;
use crate::added::AddedEvent;
use crate::event::{Body, Event, Kind, Process, RunPhase};
use crate::name::Packed;
use crate::op::{Role, Status};
use crate::time::Nanos;
use crate::{Epoch, Reign, Token};

/// Parses the event at the start of `bytes` into `event`. Returns the length of the parsed text in bytes. If the
/// function returns `None`, the content of `event` is unspecified.
pub(crate) fn read_event(bytes: &[u8], event: &mut Event) -> Option<usize> {
    let mut line = Cursor { rest: bytes };
    line.literal(b"{\"index\":")?;
    event.index = line.number()?;
    line.literal(b",\"time\":")?;
    event.time = Nanos(line.number()?);
    line.literal(b",\"process\":")?;
    event.process = line.process()?;
    line.literal(b",\"type\":\"")?;
    event.kind = line.kind()?;
    line.literal(b",\"f\":\"")?;
    line.body(&mut event.body)?;
    event.error = None;
    if line.literal(b"}").is_none() {
        line.literal(b",\"error\":")?;
        event.error = Some(line.call(Cursor::string)?);
        line.literal(b"}")?;
    }
    Some(bytes.len() - line.rest.len())
}

impl Cursor<'_> {
    #[inline(always)]
    fn process(&mut self) -> Option<Process> {
        if self.rest.first()? != &b'"' {
            return Some(Process::Client(u32::try_from(self.number()?).ok()?));
        }
        self.rest = &self.rest[1..];
        let name = self.name()?;
        Some(match name.parts() {
            (b"nemesis\0\0\0\0\0\0\0\0", _) => Process::Nemesis,
            (b"control\0\0\0\0\0\0\0\0", _) => Process::Control,
            _ => Process::Host(name),
        })
    }

    #[inline(always)]
    fn kind(&mut self) -> Option<Kind> {
        if self.literal(b"ok\"").is_some() {
            return Some(Kind::Ok);
        }
        if self.literal(b"invoke\"").is_some() {
            return Some(Kind::Invoke);
        }
        if self.literal(b"info\"").is_some() {
            return Some(Kind::Info);
        }
        self.literal(b"fail\"").map(|()| Kind::Fail)
    }

    /// Parses the body of an event into `body`. An output parameter is faster than returning this large value.
    #[inline(always)]
    fn body(&mut self, body: &mut Body) -> Option<()> {
        match self.rest.first()? {
            b'o' => self.observe(body)?,
            b'w' if self.literal(b"write\",\"value\":{\"host\":\"").is_some() => {
                *body = Body::Write {
                    host: self.packed()?.name(),
                    value: self.field(b",\"value\":")?,
                    token: self.optional(b",\"token\":")?.map(Token),
                    seq: self.optional(b",\"seq\":")?,
                };
            }
            b'c' => self.cas(body)?,
            b'g' if self.literal(b"get\",\"value\":{\"host\":\"").is_some() => {
                let (host, value) = (self.packed()?, self.optional(b",\"value\":")?);
                *body = Body::Get {
                    host: host.name(),
                    value,
                };
            }
            b's' => self.set_stored_or_started(body)?,
            b'r' if self.literal(b"read\",\"value\":{\"host\":\"").is_some() => {
                let (host, value) = (self.packed()?, self.optional(b",\"value\":")?);
                *body = Body::Read {
                    host: host.name(),
                    value,
                };
            }
            b'e' if self.literal(b"elected\",\"value\":{\"host\":\"").is_some() => {
                *body = Body::Elected {
                    host: self.packed()?.name(),
                    epoch: Epoch(self.optional(b",\"epoch\":")?.unwrap_or_default()),
                    token: self.optional(b",\"token\":")?.map(Token),
                    reign: Reign(self.field(b",\"reign\":")?),
                };
            }
            b'd' => {
                self.literal(b"deposed\",\"value\":{\"host\":\"")?;
                let (host, reign) = (self.name()?, Reign(self.field(b",\"reign\":")?));
                let why = self.string_field(b",\"why\":")?;
                *body = Body::Deposed { host, reign, why };
            }
            b'a' if self.literal(b"applied\",\"value\":{\"host\":\"").is_some() => {
                *body = Body::Applied {
                    host: self.packed()?.name(),
                    index: self.field(b",\"index\":")?,
                    term: self.field(b",\"term\":")?,
                    digest: self.field(b",\"digest\":")?,
                };
            }
            b'w' | b'k' => *body = self.call(Cursor::work)?,
            _ => *body = self.call(Cursor::rare_operation)?,
        }
        self.literal(b"}")
    }

    #[inline(always)]
    fn observe(&mut self, body: &mut Body) -> Option<()> {
        self.literal(b"observe\",\"value\":{\"host\":\"")?;
        let host = self.packed()?;
        if self.literal(b",\"answer\":{\"role\":\"").is_none() {
            *body = Body::Observe {
                host: host.name(),
                answer: None,
            };
            return Some(());
        }
        let role = match self.rest.first()? {
            b'l' => self.literal(b"leader\"").map(|()| Role::Leader)?,
            b'f' => self.literal(b"follower\"").map(|()| Role::Follower)?,
            _ => self.literal(b"candidate\"").map(|()| Role::Candidate)?,
        };
        let epoch = self.optional(b",\"epoch\":")?.map(Epoch);
        let token = self.optional(b",\"token\":")?.map(Token);
        let reign = self.optional(b",\"reign\":")?.map(Reign);
        let leader = match self.literal(b",\"leader\":\"") {
            Some(()) => Some(self.packed()?),
            None => None,
        };
        let answer = Some(Status {
            role,
            epoch,
            token,
            reign,
            leader: leader.map(Packed::name),
        });
        *body = Body::Observe {
            host: host.name(),
            answer,
        };
        self.literal(b"}")
    }

    #[inline(always)]
    fn cas(&mut self, body: &mut Body) -> Option<()> {
        if self.literal(b"cas\",\"value\":{\"host\":\"").is_none() {
            self.literal(b"campaign\",\"value\":{\"host\":\"")?;
            *body = Body::Campaign { host: self.name()? };
            return Some(());
        }
        let host = self.packed()?;
        let from = match self.literal(b",\"from\":null") {
            Some(()) => None,
            None => Some(self.field(b",\"from\":")?),
        };
        let to = self.field(b",\"to\":")?;
        *body = Body::Cas {
            host: host.name(),
            from,
            to,
        };
        Some(())
    }

    #[inline(always)]
    fn set_stored_or_started(&mut self, body: &mut Body) -> Option<()> {
        if self.literal(b"set\",\"value\":{\"host\":\"").is_some() {
            let (host, value) = (self.packed()?, self.field(b",\"value\":")?);
            *body = Body::Set {
                host: host.name(),
                value,
            };
            return Some(());
        }
        if self.literal(b"stored\",\"value\":{\"seq\":").is_some() {
            *body = Body::Stored {
                seq: self.number()?,
                token: Token(self.field(b",\"token\":")?),
                value: self.field(b",\"value\":")?,
                base: self.field(b",\"base\":")?,
                by: self.literal(b",\"by\":\"").and_then(|()| self.packed())?.name(),
            };
            return Some(());
        }
        self.literal(b"started\",\"value\":{\"host\":\"")?;
        let (host, incarnation) = (self.name()?, self.field(b",\"incarnation\":")?);
        let incarnation = u32::try_from(incarnation).ok()?;
        *body = Body::Started { host, incarnation };
        Some(())
    }

    /// Parses the most frequent event of an observed program.
    #[inline(never)]
    fn work(&mut self) -> Option<Body> {
        let has_key = self.literal(b"key-").is_some();
        self.literal(b"worked\",\"value\":{\"host\":\"")?;
        let host = self.name()?;
        let key = if has_key {
            Some(self.string_field(b",\"key\":")?)
        } else {
            None
        };
        let line = self.string_field(b",\"line\":")?;
        Some(match key {
            Some(key) => AddedEvent::KeyWorked { key, line }.into_body(host),
            None => Body::Worked { host, line },
        })
    }

    #[inline(never)]
    fn rare_operation(&mut self) -> Option<Body> {
        if self.literal(b"run\",\"value\":{\"host\":\"").is_some() {
            return Some(Body::Run {
                host: self.name()?,
                job: self.field(b",\"job\":")?,
                token: self.optional(b",\"token\":")?.map(Token),
                seq: self.optional(b",\"seq\":")?,
            });
        }
        if self.literal(b"next\",\"value\":{\"host\":\"").is_some() {
            return Some(Body::Next {
                host: self.name()?,
                id: self.optional(b",\"id\":")?,
            });
        }
        if self.literal(b"acquire\",\"value\":{\"host\":\"").is_some() {
            return Some(Body::Acquire {
                host: self.name()?,
                reign: self.optional(b",\"reign\":")?.map(Reign),
                token: self.optional(b",\"token\":")?.map(Token),
            });
        }
        if self.literal(b"release\",\"value\":{\"host\":\"").is_some() {
            return self.name().map(|host| Body::Release { host });
        }
        if self.literal(b"rejected\",\"value\":{\"token\":").is_some() {
            return Some(Body::Rejected {
                token: Token(self.number()?),
                highest: Token(self.field(b",\"highest\":")?),
                value: self.field(b",\"value\":")?,
                by: self.literal(b",\"by\":\"").and_then(|()| self.name())?,
            });
        }
        self.rare_event()
    }

    fn rare_event(&mut self) -> Option<Body> {
        if self.literal(b"resign\",\"value\":{\"host\":\"").is_some() {
            return self.name().map(|host| Body::Resign { host });
        }
        if self.literal(b"ready\",\"value\":{\"host\":\"").is_some() {
            return self.name().map(|host| Body::Ready { host });
        }
        if self.literal(b"garbage\",\"value\":{\"host\":\"").is_some() {
            let (host, what) = (self.name()?, self.string_field(b",\"what\":")?);
            return Some(Body::Garbage { host, what });
        }
        if self.literal(b"aborted\",\"value\":{\"why\":").is_some() {
            return self.string().map(|why| Body::Aborted { why });
        }
        self.literal(b"phase\",\"value\":{\"phase\":")?;
        phase(self.string()?.as_bytes()).map(|phase| Body::Phase { phase })
    }
}

fn phase(name: &[u8]) -> Option<RunPhase> {
    Some(match name {
        b"setup" => RunPhase::Setup,
        b"faults" => RunPhase::Faults,
        b"heal" => RunPhase::Heal,
        b"recovery" => RunPhase::Recovery,
        b"final" => RunPhase::Final,
        b"end" => RunPhase::End,
        _ => return None,
    })
}
