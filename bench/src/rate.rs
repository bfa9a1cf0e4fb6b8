//! Repeats work with many requests under way.

use anyhow::ensure;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

/// The load runs for so long before the first turn, until caches and connections are warm.
const WARM_UP: Duration = Duration::from_secs(1);
/// Two kinds of work take turns, because the speed of a virtual machine changes within seconds.
const TURNS: u32 = 10;
/// How long the load runs in each turn before it is measured, and how long it is measured.
const SETTLING: Duration = Duration::from_millis(100);
const MEASURED: Duration = Duration::from_millis(400);

pub trait Work: Send + Sync + 'static {
    /// Does one piece of work. Returns how many messages it was about. `number` is another one each time.
    fn once(&self, worker: usize, number: u64) -> impl Future<Output = anyhow::Result<u64>> + Send;
}

/// Does the work `count` times.
pub async fn repeat(work: Arc<impl Work>, workers: usize, count: u64) -> anyhow::Result<()> {
    repeat_within(work, workers, count, Duration::MAX).await.map(drop)
}

/// As [`repeat`], but begins no further work after `time`. Returns how many messages all of it was about.
pub async fn repeat_within(work: Arc<impl Work>, workers: usize, count: u64, time: Duration) -> anyhow::Result<u64> {
    let (messages, stop) = (Arc::default(), CancellationToken::new());
    // Stops the workers even if this future is dropped.
    let _guard = stop.clone().drop_guard();
    let mut ended = std::pin::pin!(end(start(work, workers, (&Arc::default(), count), &messages, &stop)));
    let early = tokio::time::timeout(time, &mut ended).await;
    stop.cancel();
    match early {
        Ok(outcome) => outcome?,
        Err(_) => ended.await?,
    }
    Ok(messages.load(Ordering::Relaxed))
}

/// Returns how many messages a second each kind of work is about.
pub async fn compare(one: Arc<impl Work>, other: Arc<impl Work>, workers: usize) -> anyhow::Result<[f64; 2]> {
    let (mut sums, numbers) = ([0.0; 2], Arc::default());
    for turn in 0..TURNS {
        let unmeasured = if turn == 0 { WARM_UP } else { SETTLING };
        sums[0] += measure(one.clone(), workers, &numbers, unmeasured).await?;
        sums[1] += measure(other.clone(), workers, &numbers, unmeasured).await?;
    }
    ensure!(sums.iter().all(|it| *it > 0.0), "no request was answered");
    Ok(sums.map(|it| (it / f64::from(TURNS)).round()))
}

async fn measure(
    work: Arc<impl Work>,
    workers: usize,
    next: &Arc<AtomicU64>,
    unmeasured: Duration,
) -> anyhow::Result<f64> {
    let (messages, stop) = (Arc::new(AtomicU64::new(0)), CancellationToken::new());
    let _guard = stop.clone().drop_guard();
    let all = start(work, workers, (next, u64::MAX), &messages, &stop);
    tokio::time::sleep(unmeasured).await;
    let (began, before) = (Instant::now(), messages.load(Ordering::Relaxed));
    tokio::time::sleep(MEASURED).await;
    let (took, done) = (began.elapsed(), messages.load(Ordering::Relaxed) - before);
    stop.cancel();
    end(all).await?;
    Ok(done as f64 / took.as_secs_f64())
}

type Worker = JoinHandle<anyhow::Result<()>>;

fn start(
    work: Arc<impl Work>,
    workers: usize,
    (next, count): (&Arc<AtomicU64>, u64),
    messages: &Arc<AtomicU64>,
    stop: &CancellationToken,
) -> Vec<Worker> {
    let worker = |worker| {
        let (work, next, messages, stop) = (work.clone(), next.clone(), messages.clone(), stop.clone());
        tokio::spawn(async move {
            while !stop.is_cancelled() {
                let number = next.fetch_add(1, Ordering::Relaxed);
                if number >= count {
                    break;
                }
                messages.fetch_add(work.once(worker, number).await?, Ordering::Relaxed);
            }
            anyhow::Ok(())
        })
    };
    (0..workers).map(worker).collect()
}

async fn end(workers: Vec<Worker>) -> anyhow::Result<()> {
    for worker in workers {
        worker.await??;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use parking_lot::Mutex;

    #[derive(Default)]
    struct Numbers(Mutex<Vec<u64>>);

    impl Work for Numbers {
        async fn once(&self, _: usize, number: u64) -> anyhow::Result<u64> {
            ensure!(number < 100, "too often");
            self.0.lock().push(number);
            Ok(1)
        }
    }

    #[tokio::test]
    async fn work_is_repeated_as_often_as_it_should_and_its_errors_are_told() {
        let numbers = Arc::new(Numbers::default());
        repeat(numbers.clone(), 7, 100).await.expect("it succeeds");
        let mut all = std::mem::take(&mut *numbers.0.lock());
        all.sort_unstable();
        assert_eq!(all, (0..100).collect::<Vec<_>>());
        assert!(repeat(numbers, 7, 101).await.is_err());
    }
}
