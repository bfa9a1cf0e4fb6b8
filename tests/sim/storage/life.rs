//! One store from its first start on: its own appends and a master's, flushes, cuts, changes of role, and the ends of
//! its processes. The seed draws all of it.

use super::checks::{self, Finding, ShutdownKind};
use super::damage;
use super::flaws::PlantedBug;
use super::home;
use super::model::{FILE_SIZE, Model, QUEUES, TOPICS, message};
use super::pages::{Health, Pages};
use crate::checks::Violation;
use crate::rng::Rng;
use node::clock::{self, Virtual};
use proto::{Epoch, Offset};
use std::path::PathBuf;
use std::sync::Arc;
use store::{BackgroundTask, DelayLevels, FlushDiskType, IndexSize, Store, StoreConfig, StoreThreads};

const STEPS: u64 = 60;
/// A store that does not open after so many starts breaks a rule. Without a limit the run would never end.
const STARTS: u32 = 20;

pub struct StoreRun {
    rng: Rng,
    flaw: Option<PlantedBug>,
    home: tempfile::TempDir,
    generation: u32,
    pages: Pages,
    store: Option<StoreThreads>,
    pub model: Model,
    /// What may be true instead, because a step was interrupted or has failed.
    others: Vec<Model>,
    /// Whether the disk works and processes end only between two steps.
    calm: bool,
    leads: bool,
    epoch: Epoch,
    number: u64,
    wall_ms: i64,
    sync_flush: bool,
    /// Whether the host has restarted and no controller knows of it.
    unreported: bool,
    /// Whether the disk has refused an access, or a process died in the middle of its work. The store may then report
    /// losses that did not happen.
    hurt: bool,
    /// Whether a deletion may have failed half-way. Then the store says which topics are deleted.
    unsure: bool,
    /// The flushed offset in the checkpoint.
    noted: Offset,
    /// Everything below this offset is known to be on disk.
    looked_to: Offset,
    pub counts: Counts,
    pub trace: Vec<String>,
    pub hash: u64,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Counts {
    pub appended: u64,
    pub crashes: u64,
    pub cuts: u64,
    pub damages: u64,
    /// How many runs ended with a torn record that looks whole.
    pub torn: u64,
}

impl StoreRun {
    pub fn new(seed: u64, flaw: Option<PlantedBug>) -> StoreRun {
        let mut rng = Rng::new(seed);
        let home = home();
        let root = home.path().join("0");
        std::fs::create_dir_all(&root).expect("a folder");
        let pages = Pages::new(&root, Rng::new(rng.next()), flaw);
        let (sync_flush, calm) = (rng.chance(500), rng.chance(300));
        StoreRun {
            rng,
            flaw,
            home,
            generation: 0,
            pages,
            store: None,
            model: Model::default(),
            others: Vec::new(),
            calm,
            leads: false,
            epoch: Epoch(1),
            number: 0,
            wall_ms: 1_700_000_000_000,
            sync_flush,
            unreported: false,
            hurt: false,
            unsure: false,
            noted: 0,
            looked_to: 0,
            counts: Counts::default(),
            trace: Vec::new(),
            hash: 0xCBF2_9CE4_8422_2325,
        }
    }

    /// Returns the first broken rule. The run also ends when the store can no longer be opened.
    pub fn live(&mut self) -> Option<Violation> {
        let found = self.begin().and_then(|()| {
            for _ in 0..STEPS {
                if self.store.is_none() {
                    break;
                }
                self.step()?;
            }
            Ok(())
        });
        found.err().map(|(rule, what)| Violation { rule, what: what.replace(&*self.home.path().to_string_lossy(), "") })
    }

    fn say(&mut self, line: std::fmt::Arguments<'_>) {
        let line = format!("{line}").replace(&*self.home.path().to_string_lossy(), "");
        for byte in line.bytes() {
            self.hash = (self.hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01B3);
        }
        self.trace.push(line);
    }

    fn root(&self) -> PathBuf {
        self.home.path().join(self.generation.to_string())
    }

    fn config(&self) -> StoreConfig {
        StoreConfig {
            commit_log: self.root().join("commitlog"),
            root: self.root(),
            commit_log_file_size: FILE_SIZE,
            consume_queue_file_size: 20 * 130,
            flush: if self.sync_flush { FlushDiskType::SyncFlush } else { FlushDiskType::AsyncFlush },
            file_reserved_hours: 72,
            delay_levels: DelayLevels::default(),
            index: Some(IndexSize { slots: 5, entries: 24 }),
            light_queues: false,
            replicated: true,
            has_master: true,
            has_id: false,
        }
    }

    fn set_clock(&self) {
        clock::simulate(Virtual { monotonic_ms: (self.wall_ms - 1_600_000_000_000) as u64, wall_ms: self.wall_ms });
    }

    fn begin(&mut self) -> Finding {
        self.set_clock();
        let (store, _) = Store::open_without_threads(self.config(), Arc::new(self.pages.clone()))
            .map_err(|it| ("S12", format!("a new store does not open: {it}")))?;
        if self.rng.chance(200) {
            let base = self.rng.below(3 * FILE_SIZE) as Offset;
            store.start_at(base).map_err(|it| ("S9", it.to_string()))?;
            self.model = Model::starting_at(base);
            self.say(format_args!("starts at {base}"));
        }
        self.store = Some(store);
        Ok(())
    }

    fn store(&self) -> &StoreThreads {
        self.store.as_ref().expect("looked at between steps only")
    }

    // ---- steps

    fn step(&mut self) -> Finding {
        let passed = self.rng.pick(&[0, 1, 20, 4_000]);
        self.wall_ms += passed;
        self.set_clock();
        let fused = !self.calm && self.rng.chance(60);
        if fused {
            let accesses = self.rng.between(1, 14) as u32;
            self.pages.light_fuse(accesses);
        }
        let begun = self.model.clone();
        match self.rng.below(100) {
            0..=29 => self.take()?,
            30..=36 => self.change_role()?,
            37..=44 => self.confirm(),
            45..=52 => self.run_task(BackgroundTask::Flush),
            53..=59 => self.run_task(BackgroundTask::Dispatch),
            60..=62 => self.index()?,
            63..=69 => self.run_task(BackgroundTask::Checkpoint),
            70..=72 => self.run_task(BackgroundTask::Allocate),
            73..=78 => self.truncate()?,
            79..=81 => self.expire(),
            82..=85 => self.pages.write_back(),
            86..=87 => self.join_anew()?,
            88 => self.delete_topic(),
            89 if self.calm => {}
            89 => self.sicken()?,
            90..=91 => return self.stop(),
            92..=95 => return self.end(ShutdownKind::Killed),
            _ => return self.end(ShutdownKind::PowerLost),
        }
        if self.store.is_none() {
            return Ok(());
        }
        if self.pages.is_dead() {
            self.say(format_args!("dies in the middle of it"));
            self.hurt = true;
            self.others.push(begun);
            let end = if self.rng.chance(600) { ShutdownKind::PowerLost } else { ShutdownKind::Killed };
            return self.end(end);
        }
        if fused {
            self.pages.put_fuse_out();
        }
        self.look()
    }

    fn look(&mut self) -> Finding {
        let flushed = self.store().flushed_offset();
        let log = self.root().join("commitlog");
        checks::verify_flushed(self.store(), &self.model, &self.pages, &log, self.looked_to)?;
        self.looked_to = flushed;
        self.model.flushed = self.model.flushed.max(flushed);
        checks::verify_reads(self.store(), &self.model)
    }

    fn take(&mut self) -> Finding {
        if self.leads { self.append() } else { self.copy() }
    }

    fn append(&mut self) -> Finding {
        for _ in 0..self.rng.between(1, 5) {
            self.number += 1;
            let (message, _) = message(&mut self.rng, self.number);
            let before = self.store().max_offset();
            let next = self.model.next_index(&message.topic, message.queue_id);
            let appended = self.store().append(&[message]);
            let after = self.store().max_offset();
            if let Err(error) = &appended {
                self.say(format_args!("cannot append: {error}"));
                if after != before {
                    return Err(("S12", format!("an append that failed moved the end from {before} to {after}")));
                }
                return Ok(());
            }
            if let Some(taken) = appended.ok().map(|it| it.queue_offset).filter(|it| *it < next) {
                return Err(("S12", format!("a message gets number {taken} of its queue, which had {next}")));
            }
            let bytes = checks::read(self.store(), before, after);
            self.model.appended(&bytes);
            self.counts.appended += 1;
        }
        self.say(format_args!("appends to {}", self.model.end()));
        Ok(())
    }

    /// Copies bytes of the master, in pieces.
    fn copy(&mut self) -> Finding {
        for _ in 0..self.rng.between(1, 4) {
            self.number += 1;
            let (message, topic) = message(&mut self.rng, self.number);
            self.model.arrive(message, topic, self.wall_ms);
        }
        let mut left = self.rng.below(self.model.incoming.len() as u64 + 1) as usize;
        while left > 0 {
            let piece = self.rng.between(1, left as u64) as usize;
            let (from, bytes) = (self.model.end(), self.model.incoming[..piece].to_vec());
            let copied = self.store().append_replicated(from, &bytes);
            let took = (self.store().max_offset() - from).max(0) as usize;
            self.model.log.extend_from_slice(&bytes[..took.min(piece)]);
            self.model.incoming.drain(..took.min(piece));
            if let Err(error) = copied {
                self.say(format_args!("cannot copy at {from}: {error}"));
                break;
            }
            left -= piece;
            self.counts.appended += 1;
        }
        self.say(format_args!("copies to {}", self.model.end()));
        Ok(())
    }

    fn change_role(&mut self) -> Finding {
        if std::mem::replace(&mut self.leads, false) {
            self.store().close_writes("another replica is master");
            self.say(format_args!("is a slave"));
            return Ok(());
        }
        match self.store().seal_tail() {
            Ok(end) => {
                let whole = self.model.whole_end(self.model.end());
                if end < whole || !self.model.is_boundary(end) || end > self.model.end() {
                    return Err(("S9", format!("sealed at {end}, the last whole record ends at {whole}")));
                }
                self.model.seal(end);
                self.epoch = self.epoch.next();
                self.store().open_writes(self.epoch);
                self.leads = true;
                let epoch = self.epoch;
                self.say(format_args!("is master of epoch {epoch} from {end} on"));
            }
            // The store may have cut its log already.
            Err(error) => {
                self.say(format_args!("cannot seal: {error}"));
                let mut sealed = self.model.clone();
                sealed.seal(self.model.whole_end(self.model.end()));
                self.others.push(sealed);
                return self.end_broken();
            }
        }
        Ok(())
    }

    fn confirm(&mut self) {
        // With synchronous flush a replica's own copy counts when it is on disk (S11).
        let most = if self.sync_flush { self.store().flushed_offset() } else { Offset::MAX };
        let fits = |it: &Offset| *it > self.model.confirmed && *it <= most;
        let whole: Vec<Offset> = self.model.whole().map(|it| it.to).filter(fits).collect();
        if whole.is_empty() {
            return;
        }
        let to = self.rng.pick(&whole);
        self.model.confirmed = to;
        self.store().set_confirm_offset(to);
        self.say(format_args!("confirms {to}"));
    }

    fn run_task(&mut self, task: BackgroundTask) {
        self.store().run_task(task);
        let (flushed, dispatched) = (self.store().flushed_offset(), self.store().dispatched_offset());
        self.say(format_args!("{task:?}: flushed {flushed}, dispatched {dispatched}"));
    }

    /// Brings the index up to date. On a disk that works every visible message is found by its key, before and after.
    fn index(&mut self) -> Finding {
        let works = |it: &Self| it.pages.health() == Health::Well && !it.pages.is_dead();
        if works(self) {
            checks::verify_keys(self.store(), &self.model)?;
        }
        self.run_task(BackgroundTask::Index);
        if works(self) { checks::verify_index(self.store(), &self.model) } else { Ok(()) }
    }

    /// S9: cuts the log, mostly where a record ends.
    fn truncate(&mut self) -> Finding {
        if self.leads {
            return Ok(());
        }
        let ends: Vec<Offset> = self.model.whole().map(|it| it.to).filter(|it| *it > self.model.min).collect();
        if ends.is_empty() {
            return Ok(());
        }
        // Recent records are chosen more often than old ones.
        let back = self.rng.pick(&[2, 6, 1_000]).min(ends.len() as u64);
        let mut to = ends[ends.len() - 1 - self.rng.below(back) as usize];
        if self.rng.chance(200) {
            to = (to - self.rng.below(90) as Offset).max(self.model.min + 1);
            to = if self.model.is_boundary(to) { ends[ends.len() - 1] } else { to };
        }
        let old = self.model.clone();
        let mut cut = self.model.clone();
        cut.cut(to);
        let tail = old.damaged_bytes(to.min(old.end()), old.end());
        self.pages.cuts(true);
        let done = self.store().truncate(to, self.epoch);
        self.pages.cuts(false);
        match done {
            Ok(kept) => {
                self.say(format_args!("cuts from {} to {to}", old.end()));
                if let Some(kept) = kept {
                    let name = kept.path.file_name().unwrap_or_default().to_string_lossy().into_owned();
                    cut.tails.insert(name, tail.clone());
                }
                self.counts.cuts += 1;
                self.model = cut;
                self.looked_to = self.looked_to.min(to);
                self.forget_to_zero(to, &tail);
            }
            Err(error) => {
                self.say(format_args!("cannot cut to {to}: {error}"));
                self.others.push(cut);
                return self.end_broken();
            }
        }
        Ok(())
    }

    /// For a planted bug: leaves the bytes that were cut in the file.
    fn forget_to_zero(&self, to: Offset, tail: &[u8]) {
        if self.flaw == Some(PlantedBug::TailNotZeroed) {
            let start = to - to % FILE_SIZE as Offset;
            let room = (start + FILE_SIZE as Offset - to) as usize;
            let path = self.root().join("commitlog").join(format!("{start:020}"));
            damage::overwrite(&path, (to - start) as u64, &tail[..tail.len().min(room)]);
        }
    }

    fn expire(&mut self) {
        let tails = self.store().expire_truncated(i64::MAX / 2);
        let removed = self.store().clean_expired(i64::MAX / 2).and_then(|count| tails.map(|()| count));
        self.model.tails.clear();
        let min = self.store().min_offset();
        self.model.min = self.model.min.max(min);
        match removed {
            Ok(0) => {}
            Ok(count) => self.say(format_args!("deletes {count} files, begins at {min}")),
            Err(error) => self.say(format_args!("cannot delete: {error}")),
        }
    }

    /// A master deletes a topic up to the end of its log. A slave learns of that late, when its own log has grown.
    fn delete_topic(&mut self) {
        let topic = self.rng.pick(&TOPICS);
        let end = self.model.whole_end(self.model.end());
        let mut ends: Vec<Offset> = self.model.whole().map(|it| it.to).filter(|it| *it > self.model.min).collect();
        ends.push(end);
        let below =
            if self.leads { end } else { ends[ends.len() - 1 - self.rng.below(ends.len().min(9) as u64) as usize] };
        let done = self.store().delete_topic_below(topic, below);
        self.unsure |= done.is_err() || self.pages.is_dead();
        match done {
            Ok(()) => {
                self.say(format_args!("deletes {topic} below {below}"));
                let known = self.model.deleted.entry(topic.to_owned()).or_default();
                *known = below.max(*known);
            }
            Err(error) => {
                self.say(format_args!("cannot delete {topic}: {error}"));
                self.hurt = true;
            }
        }
    }

    /// A new replica takes this one's place. It copies what the log still has, and is told the rest.
    fn join_anew(&mut self) -> Finding {
        let damaged = !self.model.damage.is_empty() || self.model.tainted;
        if self.leads || damaged || self.unsure || self.model.end() <= self.model.min || !self.others.is_empty() {
            return Ok(());
        }
        let old = self.store.take().expect("looked at between steps only");
        let (begin, from) = (checks::begin(&old), self.generation);
        self.generation += 1;
        std::fs::create_dir_all(self.root()).expect("a folder");
        self.pages = Pages::new(&self.root(), Rng::new(self.rng.next()), self.flaw);
        let failed = |it: store::StoreError| ("S12", format!("a new replica does not join: {it}"));
        let (store, _) = Store::open_without_threads(self.config(), Arc::new(self.pages.clone())).map_err(failed)?;
        store.start_at(begin).map_err(failed)?;
        if self.flaw != Some(PlantedBug::JoinsWithoutQueueEnds) {
            store.raise_queue_ends(&old.queue_ends()).map_err(failed)?;
        }
        store.append_replicated(begin, &checks::read(&old, begin, old.max_offset())).map_err(failed)?;
        for (topic, below) in old.deleted_topics() {
            store.delete_topic_below(&topic, below).map_err(failed)?;
        }
        // With synchronous flush the new replica's copy counts when it is on disk (S11).
        store.run_task(BackgroundTask::Flush);
        store.set_confirm_offset(old.confirm_offset());
        drop(old);
        let ends = store.queue_ends();
        for it in self.model.whole() {
            let end =
                ends.iter().find(|end| end.topic == it.topic && end.queue_id == it.queue).map_or(0, |end| end.end);
            if end <= it.index {
                let what =
                    format!("a new replica numbers {}/{} from {end} on, which had {}", it.topic, it.queue, it.index);
                return Err(("S12", what));
            }
        }
        std::fs::remove_dir_all(self.home.path().join(from.to_string())).expect("the old folder goes");
        self.store = Some(store);
        self.model.min = self.model.min.max(begin);
        self.model.flushed = begin;
        self.model.tails.clear();
        self.looked_to = begin;
        self.unreported = false;
        self.say(format_args!("is replaced by a new replica, from {begin} on"));
        Ok(())
    }

    /// S14: the disk probe notices a full disk, because a replica with such a disk cannot lead.
    fn probe_full_disk(&mut self) -> Finding {
        for _ in 0..6 {
            self.wall_ms += 1_000;
            self.set_clock();
            self.store().run_task(BackgroundTask::Probe);
        }
        if self.store().disk_probe_age_ms() == 0 {
            return Err(("S14", "the disk is full, and the probe finds nothing wrong with it".to_owned()));
        }
        Ok(())
    }

    fn sicken(&mut self) -> Finding {
        let health = match self.pages.health() {
            Health::Well => self.rng.pick(&[Health::Full, Health::Failing(300), Health::Failing(1_000), Health::Dead]),
            // A full disk has room again, and a disk that failed may work for a while.
            _ => Health::Well,
        };
        self.pages.set_health(health);
        self.hurt = true;
        self.say(format_args!("its disk is {health:?}"));
        if health == Health::Full { self.probe_full_disk() } else { Ok(()) }
    }

    // ---- ends and starts

    fn stop(&mut self) -> Finding {
        let begun = self.model.clone();
        match self.store().shutdown() {
            Ok(()) if !self.pages.is_dead() => {
                self.say(format_args!("stops"));
                self.model.flushed = self.model.end();
                self.others.clear();
                self.end(ShutdownKind::Clean)
            }
            _ => {
                self.say(format_args!("cannot stop cleanly"));
                self.others.push(begun);
                self.hurt = true;
                self.end(ShutdownKind::Killed)
            }
        }
    }

    /// A store that has failed accepts nothing more, until its process is restarted.
    fn end_broken(&mut self) -> Finding {
        let end = if self.rng.chance(500) { ShutdownKind::PowerLost } else { ShutdownKind::Killed };
        self.end(end)
    }

    /// Ends the process, and starts others until one of them has opened the store.
    fn end(&mut self, end: ShutdownKind) -> Finding {
        self.store = None;
        self.leads = false;
        self.counts.crashes += 1;
        let mut models = std::mem::take(&mut self.others);
        models.insert(0, self.model.clone());
        let first = end;
        let mut end = end;
        let mut dark = false;
        for start in 0..STARTS {
            // A host may lose its power after a clean stop, too.
            let power_lost = end == ShutdownKind::PowerLost || (end == ShutdownKind::Clean && self.rng.chance(500));
            if power_lost {
                self.change_image(&mut models, end);
            }
            dark |= end == ShutdownKind::PowerLost;
            self.say(format_args!("{end:?}{}", if power_lost { ", its host starts anew" } else { "" }));
            self.pages.revive();
            self.looked_to = 0;
            if !self.calm && self.rng.chance(100) {
                let accesses = self.rng.between(1, 20) as u32;
                self.pages.light_fuse(accesses);
            } else if !self.calm && self.rng.chance(30) {
                self.pages.set_health(Health::Failing(300));
                self.hurt = true;
            }
            self.noted = damage::noted_flushed(&self.root());
            if self.rng.chance(50) {
                self.start_without_log()?;
            }
            let opened = Store::open_without_threads(self.config(), Arc::new(self.pages.clone()));
            match opened {
                Ok((store, recovery)) if !self.pages.is_dead() => {
                    self.pages.started();
                    self.unreported |= first == ShutdownKind::PowerLost;
                    // A process that died while it stopped or started may have left no trace.
                    if !self.hurt && (end == ShutdownKind::Clean) == recovery.unclean {
                        return Err(("S12", format!("after {end:?}, unclean is {}", recovery.unclean)));
                    }
                    checks::verify_losses(&recovery, self.unreported, self.hurt)?;
                    self.unreported |= recovery.host_restarted;
                    let (last, tries) = (if dark { ShutdownKind::PowerLost } else { first }, start + 1);
                    return self.opened(store, &recovery, models, last, tries);
                }
                Ok(_) => {
                    self.say(format_args!("start {start} dies"));
                    self.hurt = true;
                }
                Err(error) => {
                    self.say(format_args!("start {start} fails: {error}"));
                    let refused = error.to_string().contains("damaged at its very start");
                    if self.pages.is_dead() || self.pages.health() != Health::Well {
                        // The next process opens the store when the disk works.
                        self.hurt = true;
                    } else if refused
                        && models.iter().any(|it| !it.damage.is_empty() || it.whole_end(it.flushed) <= it.min)
                    {
                        // The store has refused with advice, which only a person can follow.
                        return Ok(());
                    } else {
                        return Err(("S12", format!("does not open after {end:?}: {error}")));
                    }
                }
            }
            end = if self.rng.chance(500) { ShutdownKind::PowerLost } else { ShutdownKind::Killed };
        }
        Err(("S12", "does not come up".to_owned()))
    }

    /// The disk of the commit log is not mounted. The store must not take that for a new log.
    fn start_without_log(&mut self) -> Finding {
        if self.flaw == Some(PlantedBug::MissingLogTakenForNew) {
            std::fs::write(self.root().join("acceptCommitLog"), "").expect("room for the image");
        }
        let config = StoreConfig { commit_log: self.root().join("not mounted"), ..self.config() };
        match Store::open_without_threads(config, Arc::new(self.pages.clone())) {
            Ok(_) => Err(("S12", "its commit log is missing, and it starts with a new one".to_owned())),
            Err(_) => Ok(()),
        }
    }

    fn change_image(&mut self, models: &mut [Model], end: ShutdownKind) {
        let from = self.generation;
        self.generation += 1;
        let to = self.root();
        self.pages.lose_power(&to);
        std::fs::remove_dir_all(self.home.path().join(from.to_string())).expect("the old folder goes");
        if end != ShutdownKind::Clean && self.rng.chance(150) {
            let what = damage::strike(&mut self.rng, &to, models);
            self.counts.damages += u64::from(what.is_some());
            if let Some(what) = what {
                self.say(format_args!("{what}"));
            }
        }
        damage::apply(self.flaw, &to);
        self.pages = Pages::new(&to, Rng::new(self.rng.next()), self.flaw);
    }

    fn opened(
        &mut self,
        store: StoreThreads,
        recovery: &store::Recovery,
        models: Vec<Model>,
        end: ShutdownKind,
        tries: u32,
    ) -> Finding {
        let kept = self.root().join("truncated");
        let losses = (recovery.unclean, recovery.host_restarted, recovery.lost_flushed);
        let (min, max, cut) = (store.min_offset(), store.max_offset(), &recovery.cut);
        self.say(format_args!("begins at {min}, ends at {max}, unclean, restarted, lost: {losses:?}; {cut:?}"));
        if end == ShutdownKind::PowerLost
            && let Some(at) = models.iter().find_map(|it| checks::torn_unseen(&store, it))
        {
            if !models.iter().any(|it| max >= checks::promised(it, end)) {
                return Err(("S12", format!("the log ends at {max}, and more was on disk")));
            }
            // The store serves and replicates what such a record says about its queue, so there is nothing left to
            // compare.
            self.say(format_args!("the record at {at} is torn where nothing tells"));
            self.counts.torn += 1;
            return Ok(());
        }
        let noted = if tries == 1 { Some(self.noted) } else { None };
        let verify = |it: &Model| checks::verify_log(&store, recovery, it, end, &kept, noted);
        let fits = models.iter().position(|it| verify(it).is_ok());
        let Some(fits) = fits else { return verify(&models[0]) };
        let mut model = models[fits].clone();
        model.recovered(store.max_offset());
        model.min = model.min.min(checks::begin(&store).max(model.base));
        if std::mem::take(&mut self.unsure) {
            model.deleted = store.deleted_topics().into_iter().collect();
        }
        checks::verify_queues(&store, &model)?;
        self.model = model;
        if self.rng.chance(300) && self.pages.health() == Health::Well {
            let again = (store.max_offset(), store.min_offset(), store.confirm_offset(), bounds(&store));
            drop(store);
            let (store, recovery) = Store::open_without_threads(self.config(), Arc::new(self.pages.clone()))
                .map_err(|it| ("S12", format!("opens once and not again: {it}")))?;
            let now = (store.max_offset(), store.min_offset(), store.confirm_offset(), bounds(&store));
            if now != again || !recovery.cut.is_empty() {
                let cut = recovery.cut;
                return Err(("S12", format!("opened again it is {now:?}, it was {again:?}; cut {cut:?}")));
            }
            self.store = Some(store);
        } else {
            self.store = Some(store);
        }
        // The controllers learn of the losses at some time, even if the store cannot record that.
        if self.rng.chance(700) {
            self.hurt |= self.store().losses_reported().is_err();
            self.unreported = false;
        }
        self.look()
    }
}

fn bounds(store: &Store) -> Vec<Option<(i64, i64)>> {
    let all = TOPICS.into_iter().flat_map(|topic| (0..QUEUES).map(move |queue| (topic, queue)));
    all.map(|(topic, queue)| store.queue_bounds(topic, queue)).collect()
}
