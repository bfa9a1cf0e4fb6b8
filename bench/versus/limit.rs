//! The least that three replicas must do: copy each message over loopback into three mapped files, and answer.
//!
//! `limit replica PORT FILE [SLAVE_PORT]...` serves, and `limit load PORT PRODUCERS INFLIGHT SECONDS` measures.
//! Nothing is parsed. An answer is the number of bytes that all replicas have stored since the last answer.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::fd::AsRawFd;
use std::time::{Duration, Instant};

/// A body of 1 KiB with its header.
const MESSAGE: usize = 1400;
/// Enough for one run, so that each page is new, as it is in a log.
const FILE_SIZE: usize = 1600 << 20;
const LARGEST_READ: usize = 256 << 10;

#[repr(C)]
struct PollFd {
    fd: i32,
    events: i16,
    revents: i16,
}

unsafe extern "C" {
    fn poll(fds: *mut PollFd, count: usize, timeout_ms: i32) -> i32;
    fn mmap(address: *mut u8, size: usize, protection: i32, flags: i32, fd: i32, offset: i64) -> *mut u8;
    safe fn fallocate(fd: i32, mode: i32, offset: i64, size: i64) -> i32;
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match arguments.as_slice() {
        [role, port, file, slaves @ ..] if role == "replica" => Ok(replica(port, map(file)?, slaves)?),
        [role, port, producers, inflight, seconds] if role == "load" => {
            Ok(load(port, producers.parse()?, inflight.parse()?, Duration::try_from_secs_f64(seconds.parse()?)?)?)
        }
        _ => Err("want `replica PORT FILE [SLAVE_PORT]...` or `load PORT PRODUCERS INFLIGHT SECONDS`".into()),
    }
}

fn replica(port: &str, log: &mut [u8], slaves: &[String]) -> io::Result<()> {
    let slaves = slaves.iter().map(|it| connect(it)).collect::<io::Result<Vec<_>>>()?;
    let listener = TcpListener::bind(format!("127.0.0.1:{port}"))?;
    let (mut senders, mut end) = (Vec::<TcpStream>::new(), 0);
    loop {
        if end + senders.len() * LARGEST_READ > log.len() {
            end = 0;
        }
        let (start, mut received) = (end, Vec::new());
        for index in readable(senders.iter().map(|it| it.as_raw_fd()).chain([listener.as_raw_fd()]))? {
            if let Some(mut sender) = senders.get(index) {
                let size = sender.read(&mut log[end..end + LARGEST_READ])?;
                received.push((index, size));
                end += size;
            } else {
                senders.push(listener.accept()?.0);
                senders[index].set_nodelay(true)?;
            }
        }
        replicate(&log[start..end], &slaves)?;
        for (index, size) in received.into_iter().rev() {
            match size {
                0 => drop(senders.remove(index)),
                _ => senders[index].write_all(&size.to_ne_bytes())?,
            }
        }
    }
}

fn replicate(bytes: &[u8], slaves: &[TcpStream]) -> io::Result<()> {
    slaves.iter().try_for_each(|mut it| it.write_all(bytes))?;
    for slave in slaves {
        let mut stored = 0;
        while stored < bytes.len() {
            stored += read_answer(slave)?;
        }
    }
    Ok(())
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
            break;
        }
        for index in readable(producers.iter().map(|it| it.stream.as_raw_fd()))? {
            let Producer { stream, under_way, stored } = &mut producers[index];
            *stored += read_answer(stream)?;
            let now = Instant::now();
            latencies.extend(under_way.drain(..*stored / MESSAGE).map(|since| now - since));
            *stored %= MESSAGE;
        }
    }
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

fn read_answer(mut stream: &TcpStream) -> io::Result<usize> {
    let mut answer = [0; size_of::<usize>()];
    stream.read_exact(&mut answer)?;
    Ok(usize::from_ne_bytes(answer))
}

/// Waits until some of the sockets can be read, and returns their positions.
fn readable(sockets: impl Iterator<Item = i32>) -> io::Result<Vec<usize>> {
    const POLLIN: i16 = 1;
    let mut fds: Vec<_> = sockets.map(|fd| PollFd { fd, events: POLLIN, revents: 0 }).collect();
    // SAFETY: The pointer and the count are those of one vector.
    if unsafe { poll(fds.as_mut_ptr(), fds.len(), -1) } < 0 {
        return Err(io::Error::last_os_error());
    }
    Ok((0..fds.len()).filter(|it| fds[*it].revents != 0).collect())
}

fn map(path: &str) -> io::Result<&'static mut [u8]> {
    const PROT_READ_WRITE: i32 = 3;
    const MAP_SHARED: i32 = 1;
    let file = File::create_new(path)?;
    if fallocate(file.as_raw_fd(), 0, 0, FILE_SIZE as i64) < 0 {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: The file has this size and belongs to this process, which never unmaps it.
    unsafe {
        match mmap(std::ptr::null_mut(), FILE_SIZE, PROT_READ_WRITE, MAP_SHARED, file.as_raw_fd(), 0) {
            failed if failed as isize == -1 => Err(io::Error::last_os_error()),
            start => Ok(std::slice::from_raw_parts_mut(start, FILE_SIZE)),
        }
    }
}
