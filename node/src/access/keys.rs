//! The keys of the shared secret, their file, and the three steps by which one replaces another. Pure.
//!
//! ```text
//! start      Accept        Use             Retire
//! old        old           new             new
//!            accept new    replaced old    former old
//! ```
//! Each step begins when all servers have taken the one before. So each server accepts what any other one signs with.
//!
//! Every change begins at the same server, with [`Step::Begin`]. So of two changes one is refused there, before it has
//! touched anything.

use anyhow::{bail, ensure};
use std::str::FromStr;

#[derive(Clone, PartialEq, Eq)]
pub struct Keys {
    /// Signs and encrypts.
    pub current: String,
    pub other: Option<OtherKey>,
    /// These let nobody in. They open archives that are not written any more.
    pub former: Vec<String>,
}

/// A key with which peers may sign, too.
#[derive(Clone, PartialEq, Eq)]
pub enum OtherKey {
    Next(String),
    Replaced(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum Step {
    /// Like `Accept`, unless another change is under way.
    Begin,
    Accept,
    Use,
    Retire,
}

impl Keys {
    pub fn only(current: &str) -> Keys {
        Keys { current: current.to_owned(), other: None, former: Vec::new() }
    }

    pub fn other(&self) -> Option<&str> {
        self.other.as_ref().map(|(OtherKey::Next(key) | OtherKey::Replaced(key))| key.as_str())
    }

    /// The keys with which peers may sign.
    pub fn accepted(&self) -> impl Iterator<Item = &str> {
        std::iter::once(self.current.as_str()).chain(self.other())
    }

    /// The new key of a change that has begun and not ended.
    pub fn unfinished_change(&self) -> Option<&str> {
        Some(match self.other.as_ref()? {
            OtherKey::Next(key) => key,
            OtherKey::Replaced(_) => &self.current,
        })
    }

    /// Repeating a step changes nothing, nor does one that is behind these keys.
    pub fn after(mut self, step: Step, new: &str) -> anyhow::Result<Keys> {
        ensure!(!new.is_empty() && new.bytes().all(|it| it.is_ascii_graphic()), "the new secret is no single word");
        let is_outdated =
            self.former.iter().any(|key| key == new) || self.other == Some(OtherKey::Replaced(new.into()));
        ensure!(!is_outdated, "a later change has replaced this secret");
        let is_busy = self.unfinished_change().is_some_and(|key| key != new);
        match step {
            Step::Begin if is_busy => bail!(
                "another change of the secret is under way. If its command has ended, finish it with `baton \
                 rotate-secret` on this server's host"
            ),
            // The key of a later change stays.
            _ if self.current == new && is_busy => {}
            Step::Begin | Step::Accept | Step::Use if self.current == new => {}
            Step::Begin | Step::Accept => self.replace_other(Some(OtherKey::Next(new.to_owned()))),
            Step::Use if self.other() == Some(new) => {
                self.other = Some(OtherKey::Replaced(std::mem::replace(&mut self.current, new.to_owned())));
            }
            Step::Retire if self.current == new => self.replace_other(None),
            Step::Use | Step::Retire => bail!("it has missed a step, or another change of the secret is under way"),
        }
        Ok(self)
    }

    fn replace_other(&mut self, other: Option<OtherKey>) {
        if let Some(OtherKey::Replaced(key)) = std::mem::replace(&mut self.other, other) {
            self.former.push(key);
        }
    }

    pub fn text(&self) -> String {
        let other = self.other.iter().map(|other| match other {
            OtherKey::Next(key) => format!("accept {key}\n"),
            OtherKey::Replaced(key) => format!("replaced {key}\n"),
        });
        let former = self.former.iter().map(|key| format!("former {key}\n"));
        format!("{}\n{}", self.current, other.chain(former).collect::<String>())
    }
}

/// An error never quotes a line.
impl FromStr for Keys {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<Keys> {
        let mut lines = text.lines().map(str::trim).zip(1..).filter(|(line, _)| !line.is_empty());
        let Some((current, _)) = lines.next() else { bail!("it is empty: want the secret in its first line") };
        let mut keys = Keys::only(current);
        for (line, number) in lines {
            match (line.split_once(' '), &keys.other) {
                (Some(("accept", key)), None) => keys.other = Some(OtherKey::Next(key.to_owned())),
                (Some(("replaced", key)), None) => keys.other = Some(OtherKey::Replaced(key.to_owned())),
                (Some(("former", key)), _) => keys.former.push(key.to_owned()),
                _ => bail!("line {number}: want `former SECRET`, or one `accept SECRET`, below the secret"),
            }
        }
        Ok(keys)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STEPS: [Step; 3] = [Step::Accept, Step::Use, Step::Retire];

    fn after(steps: &[Step]) -> Keys {
        let step = |keys: Keys, step: &Step| keys.after(*step, "new").unwrap().text().parse().unwrap();
        steps.iter().fold(Keys::only("old"), step)
    }

    #[test]
    fn servers_that_are_one_step_apart_accept_each_other() {
        for taken in 0..STEPS.len() {
            let (behind, ahead) = (after(&STEPS[..taken]), after(&STEPS[..=taken]));
            assert!(behind.accepted().any(|key| key == ahead.current), "after {taken} steps");
            assert!(ahead.accepted().any(|key| key == behind.current), "after {taken} steps");
        }
        assert_eq!(after(&STEPS).text(), "new\nformer old\n");
    }

    #[test]
    fn an_interrupted_change_is_finished_by_taking_all_steps_again() {
        for taken in 1..STEPS.len() {
            assert_eq!(after(&STEPS[..taken]).unfinished_change(), Some("new"));
            assert_eq!(after(&[&STEPS[..taken], &STEPS].concat()).text(), "new\nformer old\n");
        }
        assert_eq!(after(&STEPS).unfinished_change(), None);
    }

    /// The files of three hosts, and for each run of the tool its host, its secret and how many steps it has taken.
    #[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
    struct Rivals {
        files: [String; 3],
        runs: [(usize, Option<String>, usize); 2],
    }

    impl Rivals {
        fn keys(&self, host: usize) -> Keys {
            self.files[host].parse().unwrap()
        }

        /// `None` if the run has ended or is refused.
        fn after_step_of(&self, run: usize) -> Option<Rivals> {
            let (mut next, (own, secret, taken)) = (self.clone(), &self.runs[run]);
            let Some(secret) = secret else {
                let fresh = format!("new-{run}-after-{}", self.keys(*own).current);
                next.runs[run].1 = Some(self.keys(*own).unfinished_change().map_or(fresh, str::to_owned));
                return Some(next);
            };
            let everywhere = STEPS.into_iter().flat_map(|step| [1, 0, 2].map(|host| (step, host)));
            let (step, host) = [(Step::Begin, 0), (Step::Accept, *own)].into_iter().chain(everywhere).nth(*taken)?;
            next.files[host] = self.keys(host).after(step, secret).ok()?.text();
            next.runs[run].2 += 1;
            Some(next)
        }
    }

    #[test]
    fn two_changes_at_once_lock_nobody_out_and_can_be_finished() {
        let begin = |hosts: [usize; 2]| Rivals {
            files: [(); 3].map(|()| Keys::only("old").text()),
            runs: hosts.map(|host| (host, None, 0)),
        };
        let mut open = Vec::from([[0, 0], [0, 1], [0, 2], [1, 2], [2, 2]].map(begin));
        let mut seen = std::collections::BTreeSet::new();
        while let Some(state) = open.pop() {
            if !seen.insert(state.clone()) {
                continue;
            }
            let accepts = |one, other| state.keys(one).accepted().any(|key| key == state.keys(other).current);
            assert!((0..9).all(|pair| accepts(pair / 3, pair % 3)), "{:?} {:?}", state.files, state.runs);
            open.extend((0..2).filter_map(|run| state.after_step_of(run)));

            // Both runs die here, and the operator does what the refusal says.
            let again = Rivals { runs: [(0, None, 0), (0, None, 0)], ..state.clone() };
            let end = std::iter::successors(Some(again), |it| it.after_step_of(0)).last().unwrap();
            let is_done = |keys: Keys| keys.other.is_none() && Some(keys.current) == end.runs[0].1;
            assert!((0..3).all(|host| is_done(end.keys(host))), "{:?} ends in {:?}", state.files, end.files);
        }
    }

    #[test]
    fn no_step_is_left_out() {
        assert!(Keys::only("old").after(Step::Use, "new").is_err());
        assert!(after(&STEPS[..1]).after(Step::Retire, "new").is_err());
        assert!(Keys::only("old").after(Step::Accept, "new\naccept mine").is_err());
    }

    #[test]
    fn a_wrong_file_is_refused_without_showing_it() {
        let why = |text: &str| text.parse::<Keys>().err().unwrap().to_string();
        assert!(why(" \n").contains("empty"));
        assert!(why("one\n\ntwo\n").starts_with("line 3: want") && !why("one\nhunter2").contains("hunter2"));
    }
}
