//! Writes lines on a thread of its own, so that a server goes on if nobody reads its output.
//!
//! A pipe blocks when it is full, and so do Docker's log drivers and a disk that hangs. Lines then wait in a bounded
//! queue, and further ones are dropped and counted. While the output keeps up, a caller waits for its line: the last
//! lines before a kill are the ones that an operator needs.

use parking_lot::{Condvar, Mutex, MutexGuard};
use std::collections::VecDeque;
use std::io::{self, Write};
use std::sync::Arc;
use std::time::Duration;

/// Bytes that may wait.
const CAPACITY: usize = 1 << 20;
/// An output that takes longer for a line is behind. Nobody waits for it again until it has taken all lines.
const KEEPS_UP: Duration = Duration::from_millis(50);

/// The thread lives as long as the process.
pub struct BackgroundWriter(Arc<Shared>);

#[derive(Default)]
struct Shared {
    queue: Mutex<Queue>,
    added: Condvar,
    removed: Condvar,
}

#[derive(Default)]
struct Queue {
    lines: VecDeque<Vec<u8>>,
    bytes: usize,
    /// Lines that have entered the queue, and those of them that the thread has finished with.
    entered: u64,
    finished: u64,
    /// Lines that found no room, or that the output refused.
    dropped: u64,
    is_behind: bool,
}

impl BackgroundWriter {
    /// When `out` takes lines again after some were dropped, `report` gets their number. It may write a line itself.
    pub fn start(name: &str, out: impl Write + Send + 'static, report: fn(u64)) -> io::Result<BackgroundWriter> {
        let shared = Arc::new(Shared::default());
        let for_thread = shared.clone();
        std::thread::Builder::new().name(name.to_owned()).spawn(move || for_thread.run(out, report))?;
        Ok(BackgroundWriter(shared))
    }

    /// Returns when the line is written, or at once if the output is behind.
    pub fn write(&self, line: Vec<u8>) {
        let mut queue = self.0.queue.lock();
        if queue.bytes + line.len() > CAPACITY {
            queue.dropped += 1;
            return;
        }
        queue.bytes += line.len();
        queue.entered += 1;
        queue.lines.push_back(line);
        self.0.added.notify_one();
        if !queue.is_behind && !self.0.wait_for_lines(&mut queue, KEEPS_UP) {
            queue.is_behind = true;
        }
    }

    /// Waits until the lines so far are written, but no longer than `within`.
    pub fn flush(&self, within: Duration) {
        self.0.wait_for_lines(&mut self.0.queue.lock(), within);
    }

    pub fn dropped(&self) -> u64 {
        self.0.queue.lock().dropped
    }
}

impl Shared {
    /// Whether the thread finishes with the lines so far in time.
    fn wait_for_lines(&self, queue: &mut MutexGuard<'_, Queue>, within: Duration) -> bool {
        let last = queue.entered;
        self.removed.wait_while_for(queue, |it| it.finished < last, within);
        queue.finished >= last
    }

    fn run(&self, mut out: impl Write, report: fn(u64)) {
        let (mut queue, mut reported) = (self.queue.lock(), 0);
        loop {
            let Some(line) = queue.lines.pop_front() else {
                queue.is_behind = false;
                self.added.wait(&mut queue);
                continue;
            };
            let written = MutexGuard::unlocked(&mut queue, || out.write_all(&line).and_then(|()| out.flush()));
            queue.bytes -= line.len();
            queue.finished += 1;
            queue.dropped += u64::from(written.is_err());
            self.removed.notify_all();
            if written.is_ok() && queue.lines.is_empty() && queue.dropped > reported {
                let count = queue.dropped - reported;
                // This thread must not wait for its own line.
                (reported, queue.is_behind) = (queue.dropped, true);
                MutexGuard::unlocked(&mut queue, || report(count));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read;
    use std::sync::atomic::{AtomicU64, Ordering};
    use std::time::Instant;

    const TIMEOUT: Duration = Duration::from_secs(60);

    #[test]
    fn a_full_pipe_costs_lines_and_blocks_nobody() {
        static REPORTED: AtomicU64 = AtomicU64::new(0);
        const LINE: usize = 1024;
        const LINES: usize = 4 * CAPACITY / LINE;
        let (mut reader, pipe) = io::pipe().unwrap();
        let writer = BackgroundWriter::start("test", pipe, |it| REPORTED.store(it, Ordering::SeqCst)).unwrap();
        let line = |number: usize| format!("{number:LINE$}").into_bytes();
        (0..LINES).for_each(|it| writer.write(line(it)));
        let dropped = writer.dropped();
        assert!(dropped > 0);

        let mut kept = vec![0; (LINES - dropped as usize) * LINE];
        reader.read_exact(&mut kept).unwrap();
        assert!(kept.starts_with(&line(0)) && kept.chunks(LINE).is_sorted());
        let began = Instant::now();
        while REPORTED.load(Ordering::SeqCst) != dropped {
            assert!(began.elapsed() < TIMEOUT, "the loss is not reported");
            std::thread::sleep(Duration::from_millis(1));
        }
    }

    #[test]
    fn lines_for_a_closed_output_count_as_dropped() {
        let read_only = std::fs::File::open("/dev/null").unwrap();
        let writer = BackgroundWriter::start("test", read_only, |_| ()).unwrap();
        writer.write(b"lost\n".to_vec());
        writer.flush(TIMEOUT);
        assert_eq!(writer.dropped(), 1);
    }
}
