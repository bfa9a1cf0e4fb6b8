//! The bucket of a set's archive. A put may fail, succeed without an answer, or arrive long after it has failed.

use crate::mutants::Mutant;
use crate::rng::Rng;
use archive::{ArchiveError, Bucket};
use async_trait::async_trait;
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

/// How many of 1,000 requests fail until the faults end.
const FAILING: u64 = 100;
const LONGEST_LATENCY_MS: u64 = 60;
/// How many of 1,000 puts that are under way arrive at each [`SimulatedBucket::let_puts_arrive`].
const ARRIVING: u64 = 300;

/// The objects, for a reader without delays and faults.
#[derive(Default)]
pub struct Objects(Mutex<BTreeMap<String, Bytes>>);

impl Objects {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Bytes>> {
        self.0.lock().expect("one thread")
    }

    fn within(&self, folder: &str, after: &str, most: usize) -> Vec<String> {
        let prefix = format!("{folder}/");
        let objects = self.lock();
        let names = objects.range(format!("{prefix}{after}")..).map_while(|(name, _)| name.strip_prefix(&prefix));
        names.filter(|name| *name > after).take(most).map(str::to_owned).collect()
    }
}

#[async_trait]
impl Bucket for Objects {
    async fn put(&self, name: &str, content: Bytes) -> Result<(), ArchiveError> {
        self.lock().insert(name.to_owned(), content);
        Ok(())
    }

    async fn get(&self, name: &str) -> Result<Bytes, ArchiveError> {
        self.lock().get(name).cloned().ok_or_else(|| ArchiveError::Missing(name.to_owned()))
    }

    async fn list(&self, folder: &str, after: &str, most: usize) -> Result<Vec<String>, ArchiveError> {
        Ok(self.within(folder, after, most))
    }

    async fn folders(&self, folder: &str) -> Result<Vec<String>, ArchiveError> {
        let names = self.within(folder, "", usize::MAX);
        let folders: BTreeSet<&str> = names.iter().filter_map(|name| Some(name.split_once('/')?.0)).collect();
        Ok(folders.into_iter().map(str::to_owned).collect())
    }

    async fn delete(&self, name: &str) -> Result<(), ArchiveError> {
        self.lock().remove(name);
        Ok(())
    }
}

pub struct SimulatedBucket {
    pub objects: Arc<Objects>,
    faults: Mutex<Faults>,
    pub reads_of_packs: AtomicUsize,
    mutant: Option<Mutant>,
}

struct Faults {
    rng: Rng,
    failing: u64,
    under_way: Vec<(String, Bytes)>,
}

impl SimulatedBucket {
    pub fn new(rng: Rng, mutant: Option<Mutant>) -> SimulatedBucket {
        let faults = Mutex::new(Faults { rng, failing: FAILING, under_way: Vec::new() });
        SimulatedBucket { objects: Arc::default(), faults, reads_of_packs: AtomicUsize::new(0), mutant }
    }

    pub fn calm_down(&self) {
        self.faults().failing = 0;
    }

    pub fn let_puts_arrive(&self) {
        let Faults { rng, under_way, .. } = &mut *self.faults();
        self.objects.lock().extend(under_way.extract_if(.., |_| rng.chance(ARRIVING)));
    }

    fn faults(&self) -> MutexGuard<'_, Faults> {
        self.faults.lock().expect("one thread")
    }

    async fn travel(&self) -> Result<(), ArchiveError> {
        let (latency_ms, fails) = {
            let Faults { rng, failing, .. } = &mut *self.faults();
            (rng.below(LONGEST_LATENCY_MS), rng.chance(*failing))
        };
        tokio::time::sleep(Duration::from_millis(latency_ms)).await;
        if fails { Err(ArchiveError::Unavailable("no answer".to_owned())) } else { Ok(()) }
    }
}

fn is_of_pack(name: &str) -> bool {
    name.contains("/packs/")
}

#[async_trait]
impl Bucket for SimulatedBucket {
    async fn put(&self, name: &str, content: Bytes) -> Result<(), ArchiveError> {
        let outcome = self.travel().await;
        let fate = if outcome.is_ok() { 0 } else { self.faults().rng.below(3) };
        match fate {
            0 => self.objects.put(name, content).await?,
            1 => self.faults().under_way.push((name.to_owned(), content)),
            _ => {}
        }
        let hiding = if is_of_pack(name) { Mutant::ListsIncompletePacks } else { Mutant::HidesFailedPuts };
        if self.mutant == Some(hiding) { Ok(()) } else { outcome }
    }

    async fn get(&self, name: &str) -> Result<Bytes, ArchiveError> {
        self.travel().await?;
        self.reads_of_packs.fetch_add(usize::from(is_of_pack(name)), Ordering::Relaxed);
        self.objects.get(name).await
    }

    async fn list(&self, folder: &str, after: &str, most: usize) -> Result<Vec<String>, ArchiveError> {
        self.travel().await?;
        self.objects.list(folder, after, most).await
    }

    async fn folders(&self, folder: &str) -> Result<Vec<String>, ArchiveError> {
        self.travel().await?;
        self.objects.folders(folder).await
    }

    async fn delete(&self, name: &str) -> Result<(), ArchiveError> {
        self.travel().await?;
        self.objects.delete(name).await
    }
}
