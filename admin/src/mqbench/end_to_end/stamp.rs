//! The bodies of a run. Each begins with the run's number and the time at which it was due, as two `u64`.

use std::time::{Duration, Instant};

const STAMP_SIZE: usize = 16;

pub(super) struct Stamps {
    run: u64,
    began: Instant,
    body_size: usize,
}

impl Stamps {
    pub fn new(body_size: usize) -> Stamps {
        Stamps { run: rand::random(), began: Instant::now(), body_size: body_size.max(STAMP_SIZE) }
    }

    pub fn body(&self, due: Instant) -> Vec<u8> {
        let mut body = Vec::with_capacity(self.body_size);
        body.extend(self.run.to_be_bytes());
        body.extend(((due - self.began).as_nanos() as u64).to_be_bytes());
        body.resize(self.body_size, b'.');
        body
    }

    /// When the message was due. `None` if it is not of this run.
    pub fn read(&self, body: &[u8]) -> Option<Instant> {
        let nanoseconds = body.strip_prefix(&self.run.to_be_bytes())?.first_chunk()?;
        self.began.checked_add(Duration::from_nanos(u64::from_be_bytes(*nanoseconds)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_run_that_has_made_a_body_reads_its_time() {
        let stamps = Stamps::new(1);
        let due = Instant::now() + Duration::from_secs(3);
        let body = stamps.body(due);
        assert_eq!(stamps.read(&body), Some(due));
        assert_eq!(Stamps::new(1).read(&body), None);
        assert_eq!(stamps.read(&body[..STAMP_SIZE - 1]), None);
    }
}
