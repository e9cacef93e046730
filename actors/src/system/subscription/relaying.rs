//! Lets an actor's own thread put a batch of messages into its mailbox.
//!
//! A mailbox takes messages one by one, and allocates four times for each. Across threads, that costs several
//! times as much as on one thread. So a batch crosses as one task, the *relay*, which sends its messages from
//! there.
//!
//! A `Recipient` does not name its thread, so the thread of a reply stands in for it. That is wrong for an
//! actor that lets another thread reply, and that thread may be blocked. So the caller's thread sends what a
//! relay leaves for [`RELAY_WAIT`].

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::task::{Wake, Waker};
use std::thread::{self, ThreadId};
use std::time::Duration;

use tokio::runtime::{Handle, RuntimeFlavor};

use crate::base::sync::lock;

/// Fewer messages do not pay for a relay.
const MIN_RELAYED: usize = 8;
/// How long messages wait for their relay.
const RELAY_WAIT: Duration = Duration::from_millis(10);

/// A message that is ready for the mailbox.
pub(super) trait Unsent: Send + 'static {
    /// How many actors its actor has replaced.
    fn generation(&self) -> u64;

    /// Puts the message into the mailbox. Its reply wakes what `waker_for` makes of the caller's waker.
    fn send(&self, waker_for: &dyn Fn(Waker) -> Waker);
}

/// Sends batches of messages in their order, from whichever thread is best.
pub(super) struct Relaying<U> {
    queue: Mutex<Queue<U>>,
    replier: Arc<Mutex<Option<Replier>>>,
}

/// The batches that are not sent yet, oldest first.
struct Queue<U> {
    batches: VecDeque<Vec<U>>,
    /// How many batches have left the queue, which is also the number of its first one.
    sent: usize,
}

/// The thread from which an actor has replied.
struct Replier {
    generation: u64,
    thread: ThreadId,
    /// `None` unless a runtime has only that thread, as an arbiter's does.
    runtime: Option<Handle>,
}

/// Where a batch is sent from.
enum Way {
    FromHere,
    /// From this thread, and the reply to its first message shows the way for later batches.
    Probing,
    Relayed(Handle),
}

impl<U: Unsent> Relaying<U> {
    pub(super) fn new() -> Arc<Self> {
        let queue = Queue { batches: VecDeque::new(), sent: 0 };
        Arc::new(Self { queue: Mutex::new(queue), replier: Arc::default() })
    }

    /// Sends the messages after those of all earlier batches.
    pub(super) fn send_all(self: &Arc<Self>, messages: Vec<U>) {
        let way = self.way_of(&messages);

        let mut queue = lock(&self.queue);
        let number = queue.sent + queue.batches.len();
        queue.batches.push_back(messages);

        match way {
            Way::FromHere => queue.send_up_to(number, None),
            Way::Probing => queue.send_up_to(number, Some(&self.replier)),
            Way::Relayed(runtime) => {
                drop(queue);
                self.relay(number, &runtime);
            }
        }
    }

    fn way_of(&self, messages: &[U]) -> Way {
        if messages.len() < MIN_RELAYED {
            return Way::FromHere;
        }

        let generation = messages[0].generation();
        match &*lock(&self.replier) {
            Some(replier) if replier.generation == generation => match &replier.runtime {
                Some(runtime) if replier.thread != thread::current().id() => Way::Relayed(runtime.clone()),
                _ => Way::FromHere,
            },
            _ => Way::Probing,
        }
    }

    fn relay(self: &Arc<Self>, number: usize, runtime: &Handle) {
        let relay = SendOnDrop { relaying: Arc::clone(self), number };
        runtime.spawn(async move { drop(relay) });

        let fallback = SendOnDrop { relaying: Arc::clone(self), number };
        tokio::spawn(async move {
            tokio::time::sleep(RELAY_WAIT).await;
            drop(fallback);
        });
    }
}

impl<U: Unsent> Queue<U> {
    /// Sends the batch with this number and all before it, unless they are sent already. With `replier`, the
    /// reply to the first message of each notes its thread there.
    fn send_up_to(&mut self, number: usize, replier: Option<&Arc<Mutex<Option<Replier>>>>) {
        while self.sent <= number
            && let Some(batch) = self.batches.pop_front()
        {
            self.sent += 1;

            let mut messages = batch.iter();
            if let Some(replier) = replier
                && let Some(first) = messages.next()
            {
                let generation = first.generation();
                first.send(&|caller| {
                    Arc::new(Probe { caller, generation, replier: Arc::clone(replier) }).into()
                });
            }
            for message in messages {
                message.send(&|caller| caller);
            }
        }
    }
}

/// Sends a batch when it is dropped, so that a runtime that shuts down loses no message.
struct SendOnDrop<U: Unsent> {
    relaying: Arc<Relaying<U>>,
    number: usize,
}

impl<U: Unsent> Drop for SendOnDrop<U> {
    fn drop(&mut self) {
        lock(&self.relaying.queue).send_up_to(self.number, None);
    }
}

/// A caller's waker that also notes the thread that wakes it.
struct Probe {
    caller: Waker,
    generation: u64,
    replier: Arc<Mutex<Option<Replier>>>,
}

impl Wake for Probe {
    fn wake(self: Arc<Self>) {
        let runtime = Handle::try_current().ok();
        let runtime = runtime.filter(|runtime| runtime.runtime_flavor() == RuntimeFlavor::CurrentThread);
        let replier = Replier { generation: self.generation, thread: thread::current().id(), runtime };

        *lock(&self.replier) = Some(replier);
        self.caller.wake_by_ref();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use tokio::runtime::{Builder, Runtime};
    use tokio::time::{Instant, sleep};

    use super::*;

    /// Notes who has sent a message, and keeps the waker of its reply.
    struct Sent {
        number: usize,
        thread: ThreadId,
        reply: Waker,
    }

    struct Numbered {
        number: usize,
        generation: u64,
        log: mpsc::Sender<Sent>,
    }

    impl Unsent for Numbered {
        fn generation(&self) -> u64 {
            self.generation
        }

        fn send(&self, waker_for: &dyn Fn(Waker) -> Waker) {
            let reply = waker_for(Waker::noop().clone());
            self.log.send(Sent { number: self.number, thread: thread::current().id(), reply }).unwrap();
        }
    }

    /// A caller whose actor has replied from a runtime, which runs only when a test lets it.
    struct Caller {
        relaying: Arc<Relaying<Numbered>>,
        log: mpsc::Sender<Sent>,
        sent: mpsc::Receiver<Sent>,
        actors_runtime: Runtime,
    }

    impl Caller {
        fn new() -> Self {
            let (log, sent) = mpsc::channel();
            let actors_runtime = Builder::new_current_thread().build().unwrap();
            let caller = Self { relaying: Relaying::new(), log, sent, actors_runtime };

            caller.send(0..MIN_RELAYED, 0);
            let first = caller.sent.try_iter().collect::<Vec<_>>().remove(0);
            caller.on_actors_thread(async { first.reply.wake() });
            caller
        }

        fn send(&self, numbers: std::ops::Range<usize>, generation: u64) {
            let messages = numbers.map(|number| Numbered { number, generation, log: self.log.clone() });
            self.relaying.send_all(messages.collect());
        }

        fn on_actors_thread(&self, work: impl Future<Output = ()> + Send) {
            let runtime = &self.actors_runtime;
            thread::scope(|scope| {
                scope.spawn(|| runtime.block_on(work));
            });
        }

        fn sent_from_here(&self) -> Vec<usize> {
            let is_own = |sent: &Sent| sent.thread == thread::current().id();
            self.sent.try_iter().filter(is_own).map(|sent| sent.number).collect()
        }
    }

    /// A runtime cannot be dropped within another.
    fn with_caller(test: impl AsyncFnOnce(&Caller)) {
        let caller = Caller::new();
        Builder::new_current_thread()
            .enable_time()
            .start_paused(true)
            .build()
            .unwrap()
            .block_on(test(&caller));
    }

    #[test]
    fn a_batch_is_sent_from_the_thread_that_has_replied() {
        with_caller(async |caller| {
            caller.send(0..20, 0);
            caller.send(20..40, 0);
            assert!(caller.sent.try_recv().is_err());

            caller.on_actors_thread(tokio::task::yield_now());
            let sent: Vec<_> = caller.sent.try_iter().collect();
            assert!(sent.iter().map(|sent| sent.number).eq(0..40));
            assert!(sent.iter().all(|sent| sent.thread != thread::current().id()));

            sleep(RELAY_WAIT * 2).await;
            assert!(caller.sent.try_recv().is_err(), "a message was sent twice");
        });
    }

    #[test]
    fn a_blocked_thread_delays_a_batch_only_briefly() {
        with_caller(async |caller| {
            let began = Instant::now();
            caller.send(0..20, 0);

            tokio::time::sleep_until(began + RELAY_WAIT * 2).await;
            assert_eq!(caller.sent_from_here(), Vec::from_iter(0..20));
        });
    }

    #[test]
    fn a_single_message_does_not_overtake_a_batch() {
        with_caller(async |caller| {
            caller.send(0..20, 0);
            caller.send(20..21, 0);
            assert_eq!(caller.sent_from_here(), Vec::from_iter(0..21));
        });
    }

    #[test]
    fn a_new_actor_is_not_served_from_the_thread_of_the_old_one() {
        with_caller(async |caller| {
            caller.send(0..20, 1);
            assert_eq!(caller.sent_from_here(), Vec::from_iter(0..20));
        });
    }

    #[test]
    fn a_runtime_that_shuts_down_sends_its_batches() {
        let caller = Caller::new();
        let own_runtime = Builder::new_current_thread().enable_time().build().unwrap();
        let _entered = own_runtime.enter();
        caller.send(0..20, 0);

        let Caller { sent, actors_runtime, .. } = caller;
        drop(actors_runtime);
        assert!(sent.try_iter().map(|sent| sent.number).eq(0..20));
    }
}
