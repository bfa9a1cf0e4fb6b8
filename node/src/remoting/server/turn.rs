//! Lets the connections of one address take turns, so that a host with many does not delay the others.
//!
//! Any number of connections may send requests without a pause. Of those from one address only a few are ready to run
//! at once; the others wait here, in order. So a connection from another address waits for a few turns, and not for
//! hundreds. A connection that has lately moved no messages also waits for its address's [`Quota`] of requests.

use super::quota::{LONGEST_WAIT, Quota, QuotaPermit, thread_time};
use crate::listener::{HttpConnections, ReadSchedule};
use crate::remoting::OutputBudget;
use futures_util::future::BoxFuture;
use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::PollSemaphore;

/// After this time a turn ends with the request that is being handled. One system call then writes many answers.
const LONGEST: Duration = Duration::from_micros(500);
/// The length of a turn while many connections of the address wait. The runtime looks only after a few turns for tasks
/// that other threads have woken, such as those of acknowledged messages.
const SHORTEST: Duration = Duration::from_micros(50);
/// For so long an address saves its quota of requests. Linux throttles containers in periods of this length.
const BURST: Duration = Duration::from_millis(100);
/// The clients behind a proxy make their handshakes at the same moment after a restart.
const RECONNECT_BURST: Duration = Duration::from_secs(1);
/// After a turn that has taken so much processor time, a connection waits up to [`LONGEST_COSTLY_WAIT`] for the quota.
/// Hundreds of them would take all processors if they gave up as soon as the others.
const COSTLY_TURN: Duration = Duration::from_micros(250);
const LONGEST_COSTLY_WAIT: Duration = Duration::from_secs(15);
/// See [`Turn::credit`].
const MOST_CREDIT: u32 = 256;

/// What the connections of one address may use together: turns, processor time and memory.
#[derive(Clone, Debug)]
pub(crate) struct AddressShare(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    /// How many connections may be ready to run at once. More than the runtime has threads would gain nothing.
    ready: Arc<Semaphore>,
    waiting: AtomicU32,
    /// For requests that move no messages.
    quota: Quota,
    /// HTTP and TLS handshakes have a quota of their own. A health check would otherwise wait behind each busy
    /// connection of its address, at each of its steps.
    http: Quota,
    /// Work on other threads has a quota of its own. One long statistic would otherwise delay all small requests.
    long_work: Arc<Quota>,
    http_reads: ReadSchedule,
    http_connections: HttpConnections,
    memory: Arc<OutputBudget>,
    output: OnceLock<Arc<OutputBudget>>,
    unanswered: OnceLock<Arc<OutputBudget>>,
}

impl AddressShare {
    /// `addresses` counts the connected addresses. `threads` is how many the runtime has. `memory` is in bytes.
    pub(crate) fn new(addresses: &Arc<AtomicUsize>, threads: usize, memory: usize) -> AddressShare {
        let (ready, quota) = (Arc::new(Semaphore::new(threads)), || Quota::new(addresses.clone(), threads));
        let (long_work, memory) = (Arc::new(quota()), Arc::new(OutputBudget::new(memory)));
        AddressShare(Arc::new(Shared {
            ready,
            waiting: 0.into(),
            quota: quota().with_burst(BURST),
            http: quota().with_burst(RECONNECT_BURST),
            long_work,
            http_reads: ReadSchedule::default(),
            http_connections: HttpConnections::default(),
            memory,
            output: OnceLock::new(),
            unanswered: OnceLock::new(),
        }))
    }

    pub(crate) fn quota(&self) -> &Quota {
        &self.0.quota
    }

    pub(super) fn memory(&self) -> Arc<OutputBudget> {
        self.0.memory.clone()
    }

    /// This address's part of the budget for unread answers.
    pub(crate) fn output(&self, of_all: &Arc<OutputBudget>) -> Arc<OutputBudget> {
        self.0.output.get_or_init(|| Arc::new(OutputBudget::part_of(of_all.clone()))).clone()
    }

    /// This address's part of the budget for requests that wait for their answers.
    pub(crate) fn unanswered(&self, of_all: &Arc<OutputBudget>) -> Arc<OutputBudget> {
        self.0.unanswered.get_or_init(|| Arc::new(OutputBudget::part_of(of_all.clone()))).clone()
    }

    pub(crate) fn http(&self) -> &Quota {
        &self.0.http
    }

    pub(crate) fn http_connections(&self) -> &HttpConnections {
        &self.0.http_connections
    }

    pub(crate) fn http_reads(&self) -> ReadSchedule {
        self.0.http_reads.clone()
    }

    pub(crate) fn long_work(&self) -> Arc<Quota> {
        self.0.long_work.clone()
    }

    /// Waits until the address would gain nothing from new quotas, as far as its work so far goes.
    pub(crate) async fn replenished(&self) {
        self.0.long_work.drained().await;
        self.0.quota.burst_renewed().await;
        self.0.http.burst_renewed().await;
    }
}

/// How many requests and answers a turn has handled.
#[derive(Default)]
struct Handled {
    all: u32,
    /// See [`super::Handler::is_exempt`].
    exempt: u32,
}

/// What measures the cost of a turn.
#[derive(Clone, Copy)]
enum Stopwatch {
    /// The thread's processor time when the turn began.
    Thread(Duration),
    /// For a turn that will most likely be exempt. This clock needs no system call, and never shows less.
    Elapsed,
}

/// How far a connection's wait for the quota has come, before its next turn.
enum QuotaWait {
    NotBegun,
    Queued(BoxFuture<'static, Option<QuotaPermit>>),
    /// The others in the queue wait until the turn has ended. A connection that has given up has no permit.
    Over {
        _permit: Option<QuotaPermit>,
    },
}

/// The turns of a connection.
pub(crate) struct Turn {
    address: AddressShare,
    ready: PollSemaphore,
    is_waiting: bool,
    /// Held during a turn. If the connection asks for another turn, it gives the permit to the next one only then.
    /// Otherwise the runtime would serve the next one at once, and others would wait for a row of turns.
    permit: Option<OwnedSemaphorePermit>,
    repeats: bool,
    began: Instant,
    length: Duration,
    /// `None` unless the quota applies.
    stopwatch: Option<Stopwatch>,
    /// What the last turn has cost the quota.
    last_cost: Duration,
    handled: Handled,
    /// Bytes that the socket has taken so far.
    taken: usize,
    /// Whether the last turn that handled anything was at least half exempt, or has had the credit for the rest.
    is_exempt: bool,
    /// By how many requests earlier turns were more than half exempt. A consumer that keeps up sends its next pull in
    /// a turn of its own, for which the messages of its last pull have to pay.
    credit: u32,
    quota_wait: QuotaWait,
}

impl Turn {
    pub(crate) fn new(address: AddressShare) -> Turn {
        let ready = PollSemaphore::new(address.0.ready.clone());
        Turn {
            address,
            ready,
            is_waiting: false,
            permit: None,
            repeats: false,
            began: Instant::now(),
            length: LONGEST,
            stopwatch: None,
            last_cost: Duration::ZERO,
            handled: Handled::default(),
            taken: 0,
            is_exempt: false,
            credit: 0,
            quota_wait: QuotaWait::NotBegun,
        }
    }

    /// Begins a turn, after those of the same address that came before.
    pub(crate) fn poll_begin(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.permit = None;
        if !self.is_waiting && !self.is_exempt {
            ready!(self.poll_quota(cx));
        }
        let (has_waited, permit) = (self.is_waiting, self.ready.poll_acquire(cx));
        self.set_waiting(permit.is_pending());
        self.permit = ready!(permit);
        // Hundreds of connections may have begun to wait while there still was quota.
        let has_passed_quota = matches!(self.quota_wait, QuotaWait::Over { .. });
        if has_waited && !self.is_exempt && !has_passed_quota && self.address.quota().is_used_up() {
            return self.poll_begin(cx);
        }
        self.began = Instant::now();
        self.handled = Handled::default();
        self.length = match !self.is_exempt && self.address.quota().is_used_up() {
            true => SHORTEST,
            false => (LONGEST / self.address.0.waiting.load(Ordering::Relaxed).max(1)).max(SHORTEST),
        };
        let start = || if self.credit > 0 { Stopwatch::Elapsed } else { Stopwatch::Thread(thread_time()) };
        self.stopwatch = self.address.quota().applies().then(start);
        Poll::Ready(())
    }

    /// Begins a turn of a peer that has the secret. Strangers with the same address do not delay it.
    pub(super) fn begin_at_once(&mut self) {
        self.quota_wait = QuotaWait::NotBegun;
        (self.permit, self.stopwatch, self.began, self.length) = (None, None, Instant::now(), LONGEST);
    }

    fn poll_quota(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if matches!(self.quota_wait, QuotaWait::NotBegun) && self.address.quota().is_used_up() {
            let address = self.address.clone();
            let limit = if self.last_cost < COSTLY_TURN { LONGEST_WAIT } else { LONGEST_COSTLY_WAIT };
            self.quota_wait = QuotaWait::Queued(Box::pin(async move { address.quota().acquire_within(limit).await }));
        }
        if let QuotaWait::Queued(delay) = &mut self.quota_wait {
            self.quota_wait = QuotaWait::Over { _permit: ready!(delay.as_mut().poll(cx)) };
        }
        Poll::Ready(())
    }

    /// Notes a request or an answer of this turn.
    pub(crate) fn count(&mut self, is_exempt: bool) {
        self.handled.all += 1;
        self.handled.exempt += u32::from(is_exempt);
    }

    /// Notes an answer with a body of so many bytes. Messages outweigh the pull and the commit that belong to them.
    pub(super) fn count_answer(&mut self, is_exempt: bool, bytes: usize) {
        const BYTES_PER_REQUEST: usize = 4096;
        let weight = 1 + bytes.div_ceil(BYTES_PER_REQUEST) as u32;
        self.handled.all += weight;
        self.handled.exempt += if is_exempt { weight } else { 0 };
    }

    /// Notes work that is not exempt, and weighs as much as so many requests.
    pub(super) fn count_against(&mut self, requests: usize) {
        self.handled.all += requests as u32;
    }

    /// Notes how many bytes the socket has taken in this turn, and how many are left. Messages that nobody reads are
    /// not exempt. So a peer may leave only as much waiting as it has taken before.
    pub(super) fn count_output(&mut self, taken: usize, left: usize) {
        if left > self.taken {
            self.handled.exempt = 0;
        }
        self.taken = self.taken.saturating_add(taken);
    }

    /// Whether one more request may be handled in this turn. The first one always may.
    pub(super) fn has_time(&self) -> bool {
        self.handled.all == 0 || self.began.elapsed() < self.length
    }

    /// Asks for another turn after this one.
    pub(super) fn repeat(&mut self, cx: &mut Context<'_>) {
        self.repeats = true;
        cx.waker().wake_by_ref();
    }

    /// Ends the turn. Its time counts against the quota, unless it is exempt.
    pub(crate) fn end(&mut self) {
        let Handled { all, exempt } = std::mem::take(&mut self.handled);
        if all > 0 {
            let left = (self.credit + 2 * exempt).checked_sub(all);
            self.is_exempt = left.is_some();
            self.credit = left.unwrap_or(0).min(MOST_CREDIT);
        }
        self.last_cost = Duration::ZERO;
        if let Some(stopwatch) = self.stopwatch.filter(|_| !self.is_exempt) {
            self.last_cost = match stopwatch {
                Stopwatch::Thread(began) => thread_time().saturating_sub(began),
                Stopwatch::Elapsed => self.began.elapsed(),
            };
            self.address.quota().charge(self.last_cost);
        }
        self.quota_wait = QuotaWait::NotBegun;
        if !std::mem::take(&mut self.repeats) {
            self.permit = None;
        }
    }

    fn set_waiting(&mut self, is_waiting: bool) {
        match (self.is_waiting, is_waiting) {
            (false, true) => self.address.0.waiting.fetch_add(1, Ordering::Relaxed),
            (true, false) => self.address.0.waiting.fetch_sub(1, Ordering::Relaxed),
            _ => return,
        };
        self.is_waiting = is_waiting;
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        self.set_waiting(false);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::remoting::server::serve;
    use crate::remoting::{Connection, Handler, Limits, Reply};
    use futures_util::task::noop_waker;
    use proto::remoting::Frame;
    use tokio::io::AsyncReadExt;
    use tokio::net::{TcpListener, TcpStream};

    /// The queue of the quota stands still while the result exists.
    async fn use_up(address: &AddressShare) -> QuotaPermit {
        let permit = address.quota().acquire().await;
        address.quota().charge(Duration::from_secs(1));
        permit
    }

    #[tokio::test]
    async fn above_the_quota_only_connections_that_move_messages_go_on() {
        let waker = noop_waker();
        let cx = &mut Context::from_waker(&waker);
        let address = AddressShare::new(&Arc::new(2.into()), 2, 0);
        let [mut producer, mut asker] = [true, false].map(|is_exempt| {
            let mut turn = Turn::new(address.clone());
            assert!(turn.poll_begin(cx).is_ready());
            turn.count(is_exempt);
            turn.end();
            turn
        });
        let _never_ends = use_up(&address).await;
        assert!(asker.poll_begin(cx).is_pending() && producer.poll_begin(cx).is_ready());
        // However long the queue is, the wait has a limit.
        std::future::poll_fn(|cx| asker.poll_begin(cx)).await;
    }

    #[tokio::test]
    async fn a_slow_queue_delays_only_an_address_that_has_used_its_quota() {
        let address = AddressShare::new(&Arc::new(2.into()), 2, 0);
        let _waits_for_a_processor = address.quota().acquire().await;
        let begins_after = |ms| {
            address.quota().charge(Duration::from_millis(ms));
            Turn::new(address.clone()).poll_begin(&mut Context::from_waker(&noop_waker())).is_ready()
        };
        assert_eq!([5, 100].map(begins_after), [true, false]);
    }

    #[tokio::test]
    async fn a_connection_that_has_waited_for_its_turn_looks_at_the_quota_again() {
        let cx = &mut Context::from_waker(std::task::Waker::noop());
        let address = AddressShare::new(&Arc::new(2.into()), 1, 0);
        let [mut first, mut second] = [0; 2].map(|_| Turn::new(address.clone()));
        assert!(first.poll_begin(cx).is_ready() && second.poll_begin(cx).is_pending());
        let _never_ends = use_up(&address).await;
        first.end();
        assert!(second.poll_begin(cx).is_pending());
    }

    #[tokio::test]
    async fn a_cheap_connection_gives_up_on_the_quota_before_a_costly_one() {
        let address = AddressShare::new(&Arc::new(2.into()), 2, 0);
        let _never_ends = use_up(&address).await;
        let next_turn = async |last_cost| {
            let mut turn = Turn::new(address.clone());
            turn.last_cost = last_cost;
            std::future::poll_fn(|cx| turn.poll_begin(cx)).await;
        };
        tokio::select! {
            biased;
            () = next_turn(COSTLY_TURN) => panic!("the costly connection has not waited"),
            () = next_turn(COSTLY_TURN / 2) => {}
        }
    }

    #[tokio::test]
    async fn an_address_is_remembered_while_its_work_goes_on_or_a_quota_is_used() {
        let address = AddressShare::new(&Arc::new(2.into()), 2, 0);
        assert!(futures_util::FutureExt::now_or_never(address.replenished()).is_some());
        let work = address.long_work().reserve().await;
        assert!(tokio::time::timeout(Duration::from_millis(20), address.replenished()).await.is_err());
        drop(work);
        for quota in [address.quota(), address.http(), &address.long_work()] {
            let began = Instant::now();
            quota.charge(Duration::from_millis(10));
            address.replenished().await;
            assert!(began.elapsed() >= Duration::from_millis(38));
        }
    }

    #[tokio::test]
    async fn a_health_check_does_not_wait_behind_the_requests_of_its_address() {
        let address = AddressShare::new(&Arc::new(2.into()), 2, 0);
        let _never_ends = use_up(&address).await;
        assert_eq!(address.http().throttled(LONGEST_WAIT, async {}).await, Some(()));
    }

    #[test]
    fn connections_of_one_address_wait_for_each_other_and_not_for_those_of_others() {
        let waker = noop_waker();
        let cx = &mut Context::from_waker(&waker);
        let busy = AddressShare::new(&Arc::default(), 1, 0);
        let [mut first, mut second, mut third] = [0; 3].map(|_| Turn::new(busy.clone()));
        assert!(first.poll_begin(cx).is_ready() && first.has_time());
        assert!(second.poll_begin(cx).is_pending() && third.poll_begin(cx).is_pending());
        let other = AddressShare::new(&Arc::default(), 1, 0);
        assert!(Turn::new(other).poll_begin(cx).is_ready(), "another address waits for nobody");
        first.repeat(cx);
        first.end();
        assert!(second.poll_begin(cx).is_pending(), "the first one has not asked again");
        assert!(first.poll_begin(cx).is_pending(), "the others come first");
        assert!(third.poll_begin(cx).is_pending() && second.poll_begin(cx).is_ready());
        assert_eq!(second.length, LONGEST / 2, "two wait for it");
        drop(second);
        assert!(third.poll_begin(cx).is_ready());
        third.end();
        assert!(first.poll_begin(cx).is_ready());
    }

    #[tokio::test]
    async fn large_answers_are_exempt_once_the_peer_has_read_as_much() {
        let mut turn = Turn::new(AddressShare::new(&Arc::new(AtomicUsize::new(2)), 1, usize::MAX));
        let is_exempt = |bytes: usize| {
            turn.count_answer(true, bytes);
            turn.count_output(100_000, bytes - 100_000);
            turn.end();
            turn.count_output(bytes - 100_000, 0);
            turn.end();
            turn.is_exempt
        };
        assert_eq!([100_000, 900_000, 900_000, 4 << 20, 4 << 20].map(is_exempt), [true, false, true, false, true]);
    }

    #[tokio::test]
    async fn messages_pay_for_the_next_pull_but_not_for_a_flood() {
        let mut turn = Turn::new(AddressShare::new(&Arc::new(AtomicUsize::new(2)), 1, usize::MAX));
        let mut exempt_pulls_after = |answers: usize| {
            (0..answers).for_each(|_| turn.count_answer(true, 1024));
            turn.end();
            let pull = |_: &u32| {
                turn.count_against(1);
                turn.end();
                turn.is_exempt
            };
            (0..).take_while(pull).count()
        };
        assert_eq!([0, 1, 10_000].map(&mut exempt_pulls_after), [0, 2, MOST_CREDIT as usize]);
    }

    const LARGE: usize = 8 << 20;

    struct AnswersAtLength;

    impl Handler for AnswersAtLength {
        fn handle(&self, _: &Arc<Connection>, _: Frame) -> Reply {
            Reply::Now(Frame::response(0).with_body(vec![0; LARGE]))
        }

        fn closed(&self, _: &Arc<Connection>) {}
    }

    #[tokio::test]
    async fn an_answer_that_has_begun_needs_no_further_quota() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (stream, peer) = listener.accept().await.unwrap();
        socket2::SockRef::from(&stream).set_send_buffer_size(LARGE / 64).unwrap();
        let (address, limits) = (AddressShare::new(&Arc::new(2.into()), 1, usize::MAX), Limits::default());
        let (long_work, stop, graceful_stop, mut input) = Default::default();
        let (connection, outbound) = Connection::new(
            (peer, peer),
            peer,
            crate::listener::Standing::Trusted,
            limits.output.clone(),
            long_work,
            stop,
            graceful_stop,
        );
        Frame::request(1).encode(&mut input);
        tokio::spawn(serve(
            stream.into(),
            input,
            connection,
            outbound,
            Arc::new(AnswersAtLength),
            limits,
            address.clone(),
        ));
        client.read_u8().await.unwrap();

        let _never_ends = use_up(&address).await;
        // A wait for the quota would end by itself, after `LONGEST_COSTLY_WAIT`.
        let mut rest = vec![0; LARGE];
        tokio::time::timeout(LONGEST_COSTLY_WAIT / 2, client.read_exact(&mut rest)).await.unwrap().unwrap();
    }
}
