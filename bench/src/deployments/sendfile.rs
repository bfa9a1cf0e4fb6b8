//! Sends a commit log over loopback with the system call sendfile. No replica can copy it with less work.

use super::mb_per_second;
use anyhow::{Context, anyhow, ensure};
use std::fs::File;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use tokio_util::sync::CancellationToken;

/// Bytes in one call of sendfile.
const CHUNK: u64 = 16 << 20;
/// Bytes in one read, as in a Baton slave.
const READ: usize = 1 << 20;
/// The pause between two syncs of the received file.
const SYNC_PAUSE: Duration = Duration::from_millis(50);

/// What the receiver does with the bytes.
pub(super) enum Sink {
    Nothing,
    File(PathBuf),
    /// It syncs the file while it writes, as a replica does, and at the end.
    SyncedFile(PathBuf),
}

/// Sends the log up to `end`. Returns MB/s.
pub(super) async fn measure(log: PathBuf, end: u64, to: Sink) -> anyhow::Result<f64> {
    let stop = CancellationToken::new();
    // Ends the transfer even if this future is dropped.
    let _guard = stop.clone().drop_guard();
    tokio::task::spawn_blocking(move || transfer(&log, end, &to, &stop)).await?
}

fn transfer(log: &Path, end: u64, to: &Sink, stop: &CancellationToken) -> anyhow::Result<f64> {
    let files = files(log, end)?;
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let sender = TcpStream::connect(listener.local_addr()?)?;
    let (receiver, _) = listener.accept()?;
    let began = Instant::now();
    let bytes = std::thread::scope(|scope| {
        let sending = scope.spawn(|| send(sender, &files, stop));
        let received = match to {
            Sink::Nothing => receive(receiver, std::io::sink()),
            Sink::File(path) => receive(receiver, File::create(path)?),
            Sink::SyncedFile(path) => receive_and_sync(receiver, &File::create(path)?),
        };
        let sent = sending.join().unwrap_or_else(|_| Err(anyhow!("the sender has failed")));
        // A receiver that fails makes the sender fail, too.
        let bytes = received?;
        sent.map(|()| bytes)
    })?;
    ensure!(bytes == end, "{bytes} of {end} bytes have arrived");
    Ok(mb_per_second(bytes, began.elapsed()))
}

/// Returns the files of a log up to `end`, each with the number of its bytes that count.
fn files(log: &Path, end: u64) -> anyhow::Result<Vec<(PathBuf, u64)>> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(log).with_context(|| format!("cannot read {}", log.display()))? {
        let entry = entry?;
        // A file's name is the offset of its first byte. There are also folders with other names.
        let start = entry.file_name().to_str().and_then(|it| it.parse::<u64>().ok());
        if let Some(start) = start.filter(|it| *it < end) {
            files.push((entry.path(), entry.metadata()?.len().min(end - start)));
        }
    }
    files.sort();
    Ok(files)
}

fn send(to: TcpStream, files: &[(PathBuf, u64)], stop: &CancellationToken) -> anyhow::Result<()> {
    for (path, size) in files {
        let (file, mut sent) = (File::open(path)?, 0_u64);
        while sent < *size {
            ensure!(!stop.is_cancelled(), "interrupted");
            let chunk = (*size - sent).min(CHUNK) as usize;
            let count = rustix::fs::sendfile(&to, &file, Some(&mut sent), chunk)?;
            ensure!(count > 0, "{} has become shorter", path.display());
        }
    }
    Ok(())
}

fn receive_and_sync(from: TcpStream, to: &File) -> anyhow::Result<u64> {
    std::thread::scope(|scope| {
        let receiving = scope.spawn(|| receive(from, to));
        while !receiving.is_finished() {
            std::thread::sleep(SYNC_PAUSE);
            to.sync_data()?;
        }
        to.sync_data()?;
        receiving.join().unwrap_or_else(|_| Err(anyhow!("the receiver has failed")))
    })
}

/// Returns how many bytes have arrived.
fn receive(mut from: TcpStream, mut to: impl Write) -> anyhow::Result<u64> {
    let (mut buffer, mut bytes) = (vec![0; READ], 0);
    loop {
        let count = from.read(&mut buffer)?;
        if count == 0 {
            return Ok(bytes);
        }
        bytes += count as u64;
        to.write_all(&buffer[..count])?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_log_arrives_up_to_its_end() {
        let folder = tempfile::tempdir().unwrap();
        let (log, copy) = (folder.path().join("commitlog"), folder.path().join("copy"));
        std::fs::create_dir_all(log.join("baton")).unwrap();
        for (name, text) in [("00", "first"), ("05", "second"), ("11", "allocated ahead")] {
            std::fs::write(log.join(name), text).unwrap();
        }
        for (sink, end, text) in
            [(Sink::File(copy.clone()), 9, "firstseco"), (Sink::SyncedFile(copy.clone()), 6, "firsts")]
        {
            measure(log.clone(), end, sink).await.unwrap();
            assert_eq!(std::fs::read_to_string(&copy).unwrap(), text);
        }
        assert!(measure(log, 1000, Sink::Nothing).await.is_err(), "the log is shorter");
    }
}
