//! Puts a distance between hosts of a [`Network`], also where the kernel has no netem.
//!
//! Each host gets a second hardware address for each other host, which leads to a TAP device on the bridge. This
//! process reads the frames there, and later sends them on to the true address.

use super::{Host, Network, batch};
use rustix::ioctl::{Opcode, Updater, ioctl, opcode};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::AsFd;
use std::path::Path;
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

/// How the true and the second hardware addresses begin. The fourth byte is the round trip in ms.
const DIRECT: [u8; 4] = [0x02, 0xba, 0x70, 0];
const DETOUR: [u8; 3] = [0x02, 0xba, 0x71];
const DEVICE: &str = "delay";

impl Network {
    /// Puts a host 30 ms away from all others but the test's, until [`Network::heal`]. The device and its threads last
    /// as long as this process.
    pub fn move_away(&self, host: &str) -> Result<(), String> {
        self.set_round_trip(&[host], &Vec::from_iter(self.names()), 30)
    }

    /// Does the same for any distance between two groups of hosts.
    pub fn set_round_trip(&self, one: &[&str], other: &[&str], ms: u8) -> Result<(), String> {
        self.detour.get_or_init(|| self.open_detour()).clone()?;
        let detour = |host: &Host| host.hardware_address().replacen(":70:00:", &format!(":71:{ms:02x}:"), 1);
        for (from, to) in [(one, other), (other, one)] {
            for host in from {
                self.set_neighbors(self.host(host), to.iter().map(|name| self.host(name)), detour)?;
            }
        }
        Ok(())
    }

    fn open_detour(&self) -> Result<(), String> {
        let hub = self.hub();
        let tap = std::thread::scope(|it| it.spawn(|| open_tap(&hub)).join()).expect("it does not panic");
        let tap = Arc::new(tap.map_err(|why| format!("no TAP device can be made: {why}"))?);
        batch(Some(&hub), &format!("link set {DEVICE} master bridge\nlink set {DEVICE} up\n"))?;
        std::thread::spawn(move || relay(&tap));
        Ok(())
    }
}

/// Moves the calling thread into the namespace.
fn open_tap(namespace: &str) -> io::Result<File> {
    const TUNSETIFF: Opcode = opcode::write::<i32>(b'T', 202);
    const TAP_WITHOUT_PACKET_INFO: u16 = 0x1002;
    let namespace = File::open(Path::new("/run/netns").join(namespace))?;
    move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network))?;
    let tap = File::options().read(true).write(true).open("/dev/net/tun")?;
    let mut request = [0_u8; 40];
    request[..DEVICE.len()].copy_from_slice(DEVICE.as_bytes());
    request[16..18].copy_from_slice(&TAP_WITHOUT_PACKET_INFO.to_ne_bytes());
    // SAFETY: this call reads and writes a `struct ifreq`, which has 40 bytes: 16 of a name, and then the flags.
    unsafe { ioctl(&tap, Updater::<TUNSETIFF, _>::new(&mut request)) }?;
    Ok(tap)
}

fn relay(tap: &Arc<File>) {
    let (mut paths, mut frame) = (BTreeMap::new(), [0; 2_048]);
    while let Ok(length) = (&**tap).read(&mut frame) {
        if frame.starts_with(&DETOUR) {
            // The receiver's address comes first. From the sender's the bridge learns where the detour is.
            let due = Instant::now() + Duration::from_millis(frame[3].into()) / 2;
            frame.copy_within(..4, 6);
            frame[..4].copy_from_slice(&DIRECT);
            let path = paths.entry((frame[5], frame[11])).or_insert_with(|| open_path(tap.clone()));
            let _ended = path.send((due, frame[..length].to_vec()));
        }
    }
}

fn open_path(tap: Arc<File>) -> mpsc::Sender<(Instant, Vec<u8>)> {
    let (path, frames) = mpsc::channel::<(Instant, Vec<u8>)>();
    std::thread::spawn(move || {
        frames.iter().try_for_each(|(due, frame)| {
            std::thread::sleep(due.saturating_duration_since(Instant::now()));
            (&*tap).write_all(&frame)
        })
    });
    path
}
