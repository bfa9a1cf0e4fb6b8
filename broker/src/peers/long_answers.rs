//! Keeps answers to BATON_METADATA_SYNC that do not fit one frame, so that slaves can fetch them part by part.

use bytes::Bytes;
use proto::Millis;
use proto::remoting::MAX_FRAME;
use std::collections::VecDeque;

/// Bytes of a part. In this crate's tests parts are small, so that ordinary tables need several.
pub const PART: usize = if cfg!(test) { 4096 } else { MAX_FRAME / 2 };
/// Answers that are kept, which is more than a broker set has slaves. A further answer replaces the oldest, whose slave
/// then asks again.
const MOST: usize = 8;
/// How long an answer is kept, in ms. A live slave fetches its parts within seconds.
const KEPT_FOR: Millis = 30_000;

#[derive(Debug, Default)]
pub struct LongAnswers {
    /// Id of the newest answer, counted from 1.
    last: i64,
    kept: VecDeque<Kept>,
}

#[derive(Debug)]
struct Kept {
    id: i64,
    since: Millis,
    body: Bytes,
}

impl LongAnswers {
    /// Keeps an answer. Returns the id with which slaves ask for its parts.
    pub fn keep(&mut self, now: Millis, body: Bytes) -> i64 {
        self.expire(now);
        self.last += 1;
        self.kept.truncate(MOST - 1);
        self.kept.push_front(Kept { id: self.last, since: now, body });
        self.last
    }

    /// The part that begins at byte `from`. `None` if the answer is no longer kept, or has nothing there.
    pub fn part(&self, id: i64, from: i64) -> Option<Bytes> {
        let body = &self.kept.iter().find(|it| it.id == id)?.body;
        let from = usize::try_from(from).ok().filter(|from| *from < body.len())?;
        Some(body.slice(from..body.len().min(from + PART)))
    }

    pub fn expire(&mut self, now: Millis) {
        self.kept.retain(|it| now < it.since + KEPT_FOR);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_add_up_to_the_answer_and_take_memory_for_a_while_only() {
        let mut answers = LongAnswers::default();
        let body: Bytes = (0..2 * PART + 5).map(|it| it as u8).collect::<Vec<_>>().into();
        let id = answers.keep(0, body.clone());
        let parts: Vec<_> = [0, PART, 2 * PART].iter().filter_map(|from| answers.part(id, *from as i64)).collect();
        assert!(parts.concat() == body && parts.len() == 3);
        for (id, from) in [(id, body.len() as i64), (id, -1), (id + 1, 0)] {
            assert_eq!(answers.part(id, from), None);
        }
        (0..MOST).for_each(|it| assert_eq!(answers.keep(1, body.clone()), id + 1 + it as i64));
        assert_eq!((answers.part(id, 0), answers.kept.len()), (None, MOST));
        answers.expire(KEPT_FOR + 1);
        assert!(answers.kept.is_empty());
    }
}
