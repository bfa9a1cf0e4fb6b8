//! Deletes what has expired of a history, and verifies the rest.
//!
//! Both go only by what the bucket lists, never by a master's own state. So a master that was replaced without knowing
//! it deletes nothing that its successor needs.

use crate::bucket::ArchiveError;
use crate::history::{History, LOG, POINTS, SETTINGS};
use crate::plan;
use futures_util::{StreamExt, TryStreamExt, stream};
use proto::body::ArchiveVerification;
use proto::{Epoch, Offset};

const PARALLEL_REQUESTS: usize = 4;
/// A history that has lost a folder would have thousands.
const MOST_PROBLEMS: usize = 20;

impl History {
    /// Deletes what is needed only for moments before `cutoff_ms`. Returns the time of the oldest point that is left.
    pub async fn expire(&self, cutoff_ms: i64) -> Result<Option<i64>, ArchiveError> {
        let points = self.points().await?;
        let (expired, kept) = points.split_at(plan::expired(&points, cutoff_ms));
        let Some(oldest) = kept.first() else { return Ok(None) };
        if !expired.is_empty() {
            // Points go first, so each one that is listed can be restored.
            self.delete_all(expired.iter().map(|point| format!("{POINTS}/{point}")).collect()).await?;
            let needed_from = kept.iter().map(|point| point.log_begin).min().unwrap_or(0);
            let chunks = self.chunks_from(0).await?.into_iter().filter(|chunk| chunk.to <= needed_from);
            self.delete_all(chunks.map(|chunk| format!("{LOG}/{chunk}")).collect()).await?;
            let needed_from = self.point(*oldest).await?.settings;
            let settings = self.all_settings().await?.into_iter().filter(|name| *name < needed_from);
            self.delete_all(settings.map(|name| format!("{SETTINGS}/{name}")).collect()).await?;
        }
        Ok(Some(oldest.time_ms))
    }

    async fn delete_all(&self, names: Vec<String>) -> Result<(), ArchiveError> {
        stream::iter(names).map(|name| self.delete(name)).buffered(PARALLEL_REQUESTS).try_collect().await
    }

    /// Reads every object, and checks that each point has all that it needs. Calls `report` after each object, and at
    /// the end. Nothing may expire meanwhile.
    pub async fn verify(&self, report: impl Fn(&ArchiveVerification)) {
        let mut verification = ArchiveVerification::default();
        if let Err(error) = self.read_all(&mut verification, &report).await {
            verification.problems.push(error.to_string());
        }
        verification.is_complete = true;
        report(&verification);
    }

    /// Fails if the bucket does, or if a secret is lacking.
    async fn read_all(
        &self,
        verification: &mut ArchiveVerification,
        report: &impl Fn(&ArchiveVerification),
    ) -> Result<(), ArchiveError> {
        self.marker.demand().await?;
        // Points first: all that they need was uploaded before them.
        let points = self.points().await?;
        if points.is_empty() {
            return Err(ArchiveError::Unavailable(format!(
                "{} is empty: nothing can be restored",
                self.full_name(POINTS)
            )));
        }
        let chunks = self.chunks_from(0).await?;
        let settings = self.all_settings().await?;
        verification.total_objects = (points.len() + chunks.len() + settings.len()) as u64;
        let mut note = |checked: Result<(), ArchiveError>| {
            match checked {
                Ok(()) => {}
                Err(error @ (ArchiveError::Denied(_) | ArchiveError::Unavailable(_))) => return Err(error),
                // Each further object would try the secrets again, which is slow by design.
                Err(error @ (ArchiveError::NoSecret(_) | ArchiveError::OtherSecret(_))) => return Err(error),
                Err(error) => add_problem(verification, error.to_string()),
            }
            verification.read_objects += 1;
            report(verification);
            Ok(())
        };
        // Up to where the log of the last point's epoch is known to be whole.
        let mut whole: (Epoch, Offset) = (Epoch::ZERO, 0);
        let mut read_points = stream::iter(points).map(|name| self.point(name)).buffered(PARALLEL_REQUESTS);
        while let Some(point) = read_points.next().await {
            note(point.and_then(|point| {
                let known_to = if whole.0 == point.name.epoch { whole.1 } else { 0 };
                let needed = point.name.log_begin.max(known_to)..point.log_end;
                self.check_whole(&plan::pieces(&chunks, &point.epochs, needed.clone()), needed)?;
                whole = (point.name.epoch, point.log_end);
                let missing = |_| ArchiveError::Missing(self.full_name(&format!("{SETTINGS}/{}", point.settings)));
                settings.binary_search(&point.settings).map(drop).map_err(missing)
            }))?;
        }
        let others = chunks.iter().map(|chunk| format!("{LOG}/{chunk}"));
        let others: Vec<String> = others.chain(settings.iter().map(|name| format!("{SETTINGS}/{name}"))).collect();
        let mut read_others = stream::iter(others).map(|name| self.check(name)).buffered(PARALLEL_REQUESTS);
        while let Some(checked) = read_others.next().await {
            note(checked)?;
        }
        Ok(())
    }

    async fn check(&self, name: String) -> Result<(), ArchiveError> {
        self.get(&name).await.map(drop)
    }
}

fn add_problem(verification: &mut ArchiveVerification, problem: String) {
    if verification.problems.len() < MOST_PROBLEMS && !verification.problems.contains(&problem) {
        verification.problems.push(problem);
    }
}
