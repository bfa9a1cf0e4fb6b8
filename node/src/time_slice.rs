//! Lets the threads that serve messages interrupt long computations.
//!
//! Linux lets a running thread finish its time slice, so each hop of a send may wait for milliseconds. Since version
//! 6.12 a thread with a shorter slice interrupts one with a longer slice (sched_setattr(2), `sched_runtime`). Unlike a
//! lower priority, a longer slice keeps the thread's share of the processors. Other systems run the work as usual.

/// Runs work that computes for milliseconds, on this thread.
pub fn preemptible<T>(work: impl FnOnce() -> T) -> T {
    #[cfg(target_os = "linux")]
    let _until_done = linux::LongSlice::begin(libc::SCHED_OTHER);
    work()
}

/// Gives a thread a long slice for longer than one piece of work. Such a thread also interrupts no other one when it
/// wakes (`SCHED_BATCH` in sched(7)). Dropping this value ends both.
#[derive(Default)]
pub struct BatchScheduling {
    is_on: bool,
    #[cfg(target_os = "linux")]
    slice: Option<linux::LongSlice>,
}

impl BatchScheduling {
    /// Switches it on for the calling thread, or off. Only a change costs system calls.
    pub fn set(&mut self, is_on: bool) {
        if std::mem::replace(&mut self.is_on, is_on) != is_on {
            #[cfg(target_os = "linux")]
            {
                self.slice = is_on.then(|| linux::LongSlice::begin(libc::SCHED_BATCH)).flatten();
            }
        }
    }
}

#[cfg(target_os = "linux")]
mod linux {
    /// In nanoseconds. The kernel's own slices last 3 ms at most.
    const LONG: u64 = 10_000_000;

    /// Holds a thread's earlier attributes, and restores them when any thread drops it.
    pub(super) struct LongSlice {
        thread: libc::pid_t,
        earlier: libc::sched_attr,
    }

    impl LongSlice {
        /// `None` if the kernel refuses, or if an operator has chosen another scheduling policy.
        pub(super) fn begin(policy: libc::c_int) -> Option<LongSlice> {
            let earlier = attributes().filter(|it| it.sched_policy == libc::SCHED_OTHER as u32)?;
            // SAFETY: this call has no arguments, and cannot fail.
            let thread = unsafe { libc::gettid() };
            let long = libc::sched_attr { sched_policy: policy as u32, sched_runtime: LONG, ..earlier };
            set(thread, long).then(|| LongSlice { thread, earlier })
        }
    }

    impl Drop for LongSlice {
        fn drop(&mut self) {
            // An operator may have changed the nice value meanwhile.
            let sched_nice = attributes_of(self.thread).unwrap_or(self.earlier).sched_nice;
            set(self.thread, libc::sched_attr { sched_nice, ..self.earlier });
        }
    }

    /// Those of the calling thread.
    fn attributes() -> Option<libc::sched_attr> {
        attributes_of(0)
    }

    fn attributes_of(thread: libc::pid_t) -> Option<libc::sched_attr> {
        // SAFETY: the structure consists of integers, and the kernel writes no more than its size.
        unsafe {
            let mut it: libc::sched_attr = std::mem::zeroed();
            (libc::syscall(libc::SYS_sched_getattr, thread, &raw mut it, size_of_val(&it), 0) == 0).then_some(it)
        }
    }

    fn set(thread: libc::pid_t, mut attributes: libc::sched_attr) -> bool {
        // SAFETY: the field `size` is from `sched_getattr`, so the kernel stays within the structure.
        unsafe { libc::syscall(libc::SYS_sched_setattr, thread, &raw mut attributes, 0) == 0 }
    }

    #[test]
    fn the_slice_is_long_only_during_the_work() {
        let slice = || attributes().filter(|it| it.sched_policy == 0).map_or(0, |it| it.sched_runtime);
        let usual = slice();
        // Older kernels always say 0.
        assert_eq!(super::preemptible(slice), if usual == 0 { 0 } else { LONG });
        assert_eq!(slice(), usual);
    }

    #[test]
    fn batch_scheduling_ends_for_its_thread_wherever_it_is_dropped() {
        let policy = || attributes().map(|it| it.sched_policy as i32);
        let (usual, mut batch) = (policy(), super::BatchScheduling::default());
        let switched = usual.map(|it| if it == libc::SCHED_OTHER { libc::SCHED_BATCH } else { it });
        for (is_on, expected) in [(true, switched), (true, switched), (false, usual), (true, switched)] {
            batch.set(is_on);
            assert_eq!(policy(), expected);
        }
        std::thread::spawn(move || drop(batch)).join().expect("no panic");
        assert_eq!(policy(), usual);
    }
}
