//! The keys of the shared secret, their file, and the three steps by which one replaces another. Pure.
//!
//! ```text
//! start      Accept        Use             Retire
//! old        old           new             new
//!            accept new    replaced old    former old
//! ```
//! Each step begins when all servers have taken the one before. So each server accepts what any other one signs with.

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
        match step {
            Step::Accept | Step::Use if self.current == new => {}
            Step::Accept => self.replace_other(Some(OtherKey::Next(new.to_owned()))),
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
