//! The listening sockets of a supervisor. The child gets them as descriptors 3 and up, by the `LISTEN_FDS` protocol.

use anyhow::Context;
use node::listener::{Listener, socket_activation};
use rustix::io::{dup2, fcntl_dupfd_cloexec};
use std::mem::ManuallyDrop;
use std::net::TcpListener;
use std::os::fd::{FromRawFd, OwnedFd, RawFd};

/// Copies of the sockets have descriptors from this number on. These are higher than the numbers in the child, so
/// moving one to its place never overwrites another.
const COPIES_FROM: RawFd = 64;

/// Open listening sockets. As long as they exist, no connection is refused.
pub struct Sockets {
    /// They also keep the low descriptors occupied. The standard library opens a pipe later, to learn whether a program
    /// could be started. That pipe must not have the number of a socket in the child.
    _held: Vec<TcpListener>,
    copies: Vec<OwnedFd>,
}

impl Sockets {
    pub async fn open(config: &broker::Config) -> anyhow::Result<Sockets> {
        let main = Listener::socket(&config.listen_address(config.listen_port)).await;
        let mut held = vec![main.map_err(|it| it.if_in_use(broker::PORT_TAKEN))?];
        for port in config.vip_port().into_iter().chain(config.grpc_port()).chain(config.second_grpc_port()) {
            // If such a port is taken, the child runs without it and logs a warning.
            held.extend(Listener::socket(&config.listen_address(port)).await.ok());
        }
        let copies = held.iter().map(|it| fcntl_dupfd_cloexec(it, COPIES_FROM)).collect::<Result<_, _>>();
        Ok(Sockets { _held: held, copies: copies.context("cannot copy a socket's descriptor")? })
    }

    pub fn count(&self) -> usize {
        self.copies.len()
    }

    /// Returns what the child does between fork and exec. It makes only system calls that are allowed there, and
    /// allocates nothing.
    pub fn pre_exec(&self) -> impl Fn() -> std::io::Result<()> + Send + Sync + 'static + use<> {
        use std::os::fd::{AsRawFd, BorrowedFd};
        let copies: Vec<RawFd> = self.copies.iter().map(AsRawFd::as_raw_fd).collect();
        move || {
            for (target, copy) in (socket_activation::FIRST..).zip(&copies) {
                // SAFETY: the child has all descriptors of the supervisor, which keeps the copies open as long as it
                // lives.
                let copy = unsafe { BorrowedFd::borrow_raw(*copy) };
                // SAFETY: the child does not use the old descriptor with this number before exec. `ManuallyDrop`
                // prevents closing it.
                let mut target = ManuallyDrop::new(unsafe { OwnedFd::from_raw_fd(target) });
                dup2(copy, &mut target)?;
            }
            Ok(())
        }
    }
}
