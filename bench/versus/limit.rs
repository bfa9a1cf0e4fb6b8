//! The durable limit: the least that three replicas must do. Each copies a message from loopback and syncs it, and then
//! the master answers. Nothing is parsed, checked or indexed.
//!
//! `limit replica WAY PORT [SLAVE_PORT]...` serves, with files in the current folder. [`Way`] has the ways of writing.
//! `limit load PORT PRODUCERS INFLIGHT SECONDS` measures, and `limit sync SECONDS` times the syncs of one block.
//! An answer is the number of bytes that all replicas have synced since the last answer.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// A body of 1 KiB with its header.
const MESSAGE: usize = 1400;
const ANSWER: usize = size_of::<usize>();
const BLOCK: usize = 4096;
/// The most bytes that share a sync.
const GROUP: usize = 2 << 20;
const RING: usize = 64 << 20;
/// How far the zeroes may be ahead of the log, and how many are written at once.
const AHEAD: usize = 64 << 20;
const ZEROES: usize = 1 << 20;
/// The log's blocks are reserved in these steps. It never wraps, so each page is new, as it is in a broker's log.
const RESERVE: usize = 1 << 30;
const LONGEST_LOG: usize = 256 << 30;
const O_DIRECT: i32 = if cfg!(target_arch = "aarch64") { 0o200_000 } else { 0o40_000 };

#[repr(C)]
struct PollFd {
    fd: i32,
    events: i16,
    revents: i16,
}

unsafe extern "C" {
    fn poll(fds: *mut PollFd, count: usize, timeout_ms: i32) -> i32;
    fn mmap(address: *mut u8, size: usize, protection: i32, flags: i32, fd: i32, offset: i64) -> *mut u8;
    fn msync(address: *mut u8, size: usize, flags: i32) -> i32;
    safe fn fallocate(fd: i32, mode: i32, offset: i64, size: i64) -> i32;
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match arguments.iter().map(String::as_str).collect::<Vec<_>>().as_slice() {
        ["replica", way, port, slaves @ ..] => Ok(replica(Log::create(way, port)?, port, slaves)?),
        ["load", port, producers, inflight, seconds] => {
            Ok(load(port, producers.parse()?, inflight.parse()?, Duration::try_from_secs_f64(seconds.parse()?)?)?)
        }
        ["sync", seconds] => Ok(time_syncs(Duration::try_from_secs_f64(seconds.parse()?)?)?),
        _ => Err("want `replica WAY PORT [SLAVE_PORT]...`, `load PORT PRODUCERS INFLIGHT SECONDS` or `sync SECONDS`")?,
    }
}

enum Way {
    /// `msync` of a map, whose blocks are only reserved. So each sync also commits the file system's journal.
    Msync(Map),
    /// `pwrite` of whole blocks and `fdatasync`, while a thread writes zeroes ahead. It gets the log's end from here.
    Ahead(&'static AtomicUsize),
    /// The map without a sync, and `O_DIRECT` into a ring that was written before.
    Ring(Map, File),
}

struct Log {
    way: Way,
    file: File,
    reserved: usize,
    /// Begins with the block in which `synced` lies, because only whole blocks are written.
    tail: &'static mut [u8],
    synced: usize,
    end: usize,
}

impl Log {
    fn create(way: &str, name: &str) -> io::Result<Log> {
        let path = format!("{name}.log");
        let file = File::create_new(&path)?;
        reserve(&file, 0)?;
        let way = match way {
            "msync" => Way::Msync(Map::of(&file)?),
            "ahead" => Way::Ahead(write_zeroes_ahead(with_zeroes(&path, AHEAD)?)),
            "ring" => Way::Ring(Map::of(&file)?, with_zeroes(&format!("{name}.ring"), RING)?),
            _ => return Err(io::Error::other("want the way `msync`, `ahead` or `ring`")),
        };
        Ok(Log { way, file, reserved: RESERVE, tail: aligned(GROUP), synced: 0, end: 0 })
    }

    fn tail_start(&self) -> usize {
        self.synced - self.synced % BLOCK
    }

    fn is_full(&self) -> bool {
        self.end - self.tail_start() == GROUP
    }

    fn receive(&mut self, mut sender: &TcpStream) -> io::Result<usize> {
        let used = self.end - self.tail_start();
        let size = sender.read(&mut self.tail[used..])?;
        self.end += size;
        Ok(size)
    }

    fn unsynced(&self) -> &[u8] {
        &self.tail[self.synced % BLOCK..self.end - self.tail_start()]
    }

    fn sync(&mut self) -> io::Result<()> {
        if self.end + 2 * AHEAD > self.reserved {
            reserve(&self.file, self.reserved)?;
            self.reserved += RESERVE;
        }
        let (start, used) = (self.tail_start(), self.end - self.tail_start());
        let (new, blocks) = (&self.tail[self.synced - start..used], &self.tail[..used.next_multiple_of(BLOCK)]);
        match &mut self.way {
            Way::Msync(map) => {
                map.0[self.synced..self.end].copy_from_slice(new);
                map.sync(start, self.end)?;
            }
            Way::Ahead(end) => {
                end.store(self.end, Relaxed);
                self.file.write_all_at(blocks, start as u64)?;
                self.file.sync_data()?;
            }
            Way::Ring(map, ring) => {
                map.0[self.synced..self.end].copy_from_slice(new);
                ring.write_all_at(blocks, (start % (RING - GROUP)) as u64)?;
                ring.sync_data()?;
            }
        }
        self.tail.copy_within(used - used % BLOCK..used, 0);
        self.synced = self.end;
        Ok(())
    }
}

/// Nobody reads the log, so it does no harm if the zeroes lose a race. A broker would have to prevent that.
fn write_zeroes_ahead(file: File) -> &'static AtomicUsize {
    static LOG_END: AtomicUsize = AtomicUsize::new(0);
    std::thread::spawn(move || {
        let (zeroes, mut next) = (aligned(ZEROES), AHEAD);
        loop {
            let end = LOG_END.load(Relaxed);
            if next < end + 2 * GROUP {
                next = (end + 4 * GROUP).next_multiple_of(BLOCK);
            }
            if next > end + AHEAD {
                std::thread::sleep(Duration::from_millis(2));
            } else if let Err(error) = file.write_all_at(zeroes, next as u64) {
                eprintln!("cannot write zeroes: {error}");
                std::process::exit(1);
            } else {
                next += ZEROES;
            }
        }
    });
    &LOG_END
}

/// Opens a file with `O_DIRECT`, and writes its first `size` bytes.
fn with_zeroes(path: &str, size: usize) -> io::Result<File> {
    let file = File::options().write(true).create(true).truncate(false).custom_flags(O_DIRECT).open(path)?;
    let zeroes = aligned(ZEROES);
    (0..size as u64).step_by(ZEROES).try_for_each(|offset| file.write_all_at(zeroes, offset))?;
    file.sync_all()?;
    Ok(file)
}

/// Returns zeroes at an address that `O_DIRECT` accepts.
fn aligned(size: usize) -> &'static mut [u8] {
    let bytes = vec![0; size + BLOCK].leak();
    let start = bytes.as_ptr().align_offset(BLOCK);
    &mut bytes[start..start + size]
}

fn reserve(file: &File, from: usize) -> io::Result<()> {
    check(fallocate(file.as_raw_fd(), 0, from as i64, RESERVE as i64))
}

/// It is longer than its file, which grows before the bytes are touched.
struct Map(&'static mut [u8]);

impl Map {
    fn of(file: &File) -> io::Result<Map> {
        const PROT_READ_WRITE: i32 = 3;
        const MAP_SHARED: i32 = 1;
        // SAFETY: The file belongs to this process, which never unmaps it.
        unsafe {
            match mmap(std::ptr::null_mut(), LONGEST_LOG, PROT_READ_WRITE, MAP_SHARED, file.as_raw_fd(), 0) {
                failed if failed as isize == -1 => Err(io::Error::last_os_error()),
                start => Ok(Map(std::slice::from_raw_parts_mut(start, LONGEST_LOG))),
            }
        }
    }

    fn sync(&mut self, start: usize, end: usize) -> io::Result<()> {
        const MS_SYNC: i32 = 4;
        let bytes = &mut self.0[start..end];
        // SAFETY: The pointer and the size are those of one slice.
        check(unsafe { msync(bytes.as_mut_ptr(), bytes.len(), MS_SYNC) })
    }
}

/// Bytes of one sender that are not answered yet.
struct Waiting {
    sender: usize,
    size: usize,
    log_end: usize,
}

/// A master syncs while its slaves do, and goes on receiving before they have answered.
fn replica(mut log: Log, port: &str, slaves: &[&str]) -> io::Result<()> {
    let slaves = slaves.iter().map(|port| connect(port)).collect::<io::Result<Vec<_>>>()?;
    let listener = TcpListener::bind(format!("127.0.0.1:{port}"))?;
    let mut slave_ends = vec![0; slaves.len()];
    // A closed connection keeps its place.
    let mut senders = Vec::<Option<TcpStream>>::new();
    let mut waiting = VecDeque::new();
    loop {
        let sockets = slaves.iter().map(Some).chain(senders.iter().map(Option::as_ref));
        let sockets = sockets.map(|socket| socket.map_or(-1, AsRawFd::as_raw_fd));
        for index in readable(sockets.chain([listener.as_raw_fd()]))? {
            let Some(sender) = index.checked_sub(slaves.len()) else {
                slave_ends[index] += read_answers(&slaves[index])?;
                continue;
            };
            match senders.get(sender) {
                Some(Some(stream)) if !log.is_full() => match log.receive(stream)? {
                    0 => senders[sender] = None,
                    size => waiting.push_back(Waiting { sender, size, log_end: log.end }),
                },
                Some(_) => {}
                None => {
                    let stream = listener.accept()?.0;
                    stream.set_nodelay(true)?;
                    senders.push(Some(stream));
                }
            }
        }
        if log.end > log.synced {
            slaves.iter().try_for_each(|mut slave| slave.write_all(log.unsynced()))?;
            log.sync()?;
        }
        let confirmed = slave_ends.iter().copied().fold(log.synced, usize::min);
        let mut answers = vec![0; senders.len()];
        let done = waiting.partition_point(|bytes| bytes.log_end <= confirmed);
        waiting.drain(..done).for_each(|bytes| answers[bytes.sender] += bytes.size);
        for (sender, size) in senders.iter_mut().zip(answers) {
            if let (Some(stream), 1..) = (sender, size) {
                stream.write_all(&size.to_ne_bytes())?;
            }
        }
    }
}

struct Producer {
    stream: TcpStream,
    under_way: VecDeque<Instant>,
    /// The acknowledged bytes of the oldest message under way.
    stored: usize,
}

fn load(port: &str, producers: usize, inflight: usize, duration: Duration) -> io::Result<()> {
    let producer = |_| Ok(Producer { stream: connect(port)?, under_way: VecDeque::new(), stored: 0 });
    let mut producers = (0..producers).map(producer).collect::<io::Result<Vec<_>>>()?;
    let (bytes, mut latencies, start) = (vec![b'.'; inflight * MESSAGE], Vec::new(), Instant::now());
    loop {
        if start.elapsed() < duration {
            for Producer { stream, under_way, .. } in &mut producers {
                let free = inflight - under_way.len();
                under_way.resize(inflight, Instant::now());
                stream.write_all(&bytes[..free * MESSAGE])?;
            }
        } else if producers.iter().all(|it| it.under_way.is_empty()) {
            return report(latencies, start);
        }
        for index in readable(producers.iter().map(|it| it.stream.as_raw_fd()))? {
            let Producer { stream, under_way, stored } = &mut producers[index];
            *stored += read_answers(stream)?;
            let now = Instant::now();
            latencies.extend(under_way.drain(..*stored / MESSAGE).map(|since| now - since));
            *stored %= MESSAGE;
        }
    }
}

/// The block is written again and again, so this is the cheapest sync that the disk has.
fn time_syncs(duration: Duration) -> io::Result<()> {
    let (file, mut latencies, start) = (File::create_new("block")?, Vec::new(), Instant::now());
    while start.elapsed() < duration {
        file.write_all_at(&[b'.'; BLOCK], 0)?;
        let since = Instant::now();
        file.sync_data()?;
        latencies.push(since.elapsed());
    }
    report(latencies, start)
}

fn report(mut latencies: Vec<Duration>, start: Instant) -> io::Result<()> {
    let (acked, seconds) = (latencies.len(), start.elapsed().as_secs_f64());
    let [p50_us, p99_us] = [50, 99].map(|percent| latencies.select_nth_unstable(acked * percent / 100).1.as_micros());
    // Any error ends the program.
    writeln!(io::stdout(), r#"{{"acked":{acked},"errors":0,"seconds":{seconds},"p50_us":{p50_us},"p99_us":{p99_us}}}"#)
}

fn connect(port: &str) -> io::Result<TcpStream> {
    let stream = TcpStream::connect(format!("127.0.0.1:{port}"))?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// Returns the sum of the answers that have arrived.
fn read_answers(mut stream: &TcpStream) -> io::Result<usize> {
    let mut answers = [0; 64 * ANSWER];
    let size = stream.read(&mut answers)?;
    // At least one, so that a closed connection is an error.
    let whole = size.max(1).next_multiple_of(ANSWER);
    stream.read_exact(&mut answers[size..whole])?;
    Ok(answers[..whole].as_chunks().0.iter().copied().map(usize::from_ne_bytes).sum())
}

/// Waits until some of the sockets can be read, and returns their positions. Negative ones are left out.
fn readable(sockets: impl Iterator<Item = i32>) -> io::Result<Vec<usize>> {
    const POLLIN: i16 = 1;
    let mut fds: Vec<_> = sockets.map(|fd| PollFd { fd, events: POLLIN, revents: 0 }).collect();
    // SAFETY: The pointer and the count are those of one vector.
    check(unsafe { poll(fds.as_mut_ptr(), fds.len(), -1) })?;
    Ok((0..fds.len()).filter(|it| fds[*it].revents != 0).collect())
}

fn check(result: i32) -> io::Result<()> {
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}
