//! Handlers that share a connection pool with `main`, under tokio.

use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe::{
    Builder, ConsumerHandle, ConsumerSystem, HandlerResult, InFlight, Record, StreamRuntime, Subscription,
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, Semaphore, oneshot};

use super::{Told, left, say};

/// The connections of a pool.
const CAPACITY: usize = 3;

/// Connections to an echo server. As with sqlx, a connection belongs to the runtime that has opened it, and its destructor
/// spawns the task that returns it.
struct Pool {
    server: std::net::SocketAddr,
    idle: Mutex<Vec<TcpStream>>,
}

struct Connection {
    socket: Option<TcpStream>,
    pool: Arc<Pool>,
}

impl Pool {
    async fn start() -> Arc<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let server = listener.local_addr().expect("it is bound");

        tokio::spawn(async move {
            while let Ok((mut socket, _)) = listener.accept().await {
                tokio::spawn(async move {
                    let (mut reader, mut writer) = socket.split();
                    tokio::io::copy(&mut reader, &mut writer).await
                });
            }
        });
        Arc::new(Self { server, idle: Mutex::default() })
    }

    async fn acquire(self: &Arc<Self>) -> Connection {
        let idle = self.idle.lock().expect("no panic").pop();
        let socket = match idle {
            Some(socket) => socket,
            None => TcpStream::connect(self.server).await.expect("the server listens"),
        };
        Connection { socket: Some(socket), pool: Arc::clone(self) }
    }

    /// Uses every idle connection.
    async fn query_all(&self) {
        let idle = std::mem::take(&mut *self.idle.lock().expect("no panic"));
        for mut socket in idle {
            echo(&mut socket).await.expect("a connection that a handler has opened still works");
            self.put(socket);
        }
    }

    fn put(&self, socket: TcpStream) {
        let mut idle = self.idle.lock().expect("no panic");
        if idle.len() < CAPACITY {
            idle.push(socket);
        }
    }

    async fn has_idle(&self) {
        while self.idle.lock().expect("no panic").is_empty() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }
}

async fn echo(socket: &mut TcpStream) -> std::io::Result<()> {
    socket.write_u8(7).await?;
    socket.read_u8().await.map(drop)
}

impl Connection {
    /// A connection whose query is cancelled is not used again.
    async fn query(&mut self) -> std::io::Result<()> {
        let mut socket = self.socket.take().expect("no earlier query was cancelled");
        echo(&mut socket).await?;
        self.socket = Some(socket);
        Ok(())
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        let socket = self.socket.take();
        let pool = Arc::clone(&self.pool);
        tokio::spawn(async move { socket.into_iter().for_each(|socket| pool.put(socket)) });
    }
}

/// An actor that queries the pool for each record, and counts its instances.
struct Storing {
    pool: Arc<Pool>,
    stored: Arc<Notify>,
    running: Arc<AtomicUsize>,
}

impl Actor for Storing {
    type Context = Context<Self>;

    fn started(&mut self, _: &mut Context<Self>) {
        self.running.fetch_add(1, SeqCst);
    }

    fn stopped(&mut self, _: &mut Context<Self>) {
        self.running.fetch_sub(1, SeqCst);
    }
}

impl Handler<Record> for Storing {
    type Result = ResponseFuture<HandlerResult>;

    fn handle(&mut self, _: Record, _: &mut Context<Self>) -> Self::Result {
        let pool = Arc::clone(&self.pool);
        let stored = Arc::clone(&self.stored);

        Box::pin(async move {
            pool.acquire().await.query().await?;
            stored.notify_one();
            Ok(())
        })
    }
}

fn builder(told: &Told) -> Builder {
    // without commits, each member finds records
    let config = told.settings().property("auto.commit.enable", "false");
    ConsumerSystem::builder(config.build().expect("a good configuration"))
}

fn builder_on(told: &Told, runtime: Option<&StreamRuntime>) -> Builder {
    match runtime {
        Some(runtime) => builder(told).stream_runtime(runtime),
        None => builder(told),
    }
}

/// Starts and stops `count` members in turn. Prints the threads and descriptors after the third and after the last.
pub async fn members_in_turn(told: Told, count: usize, runtime: Option<StreamRuntime>) {
    let pool = Pool::start().await;

    for number in 1..=count {
        let stored = Arc::new(Notify::new());
        let running = Arc::new(AtomicUsize::new(0));
        let actor = {
            let (pool, stored, running) = (Arc::clone(&pool), Arc::clone(&stored), Arc::clone(&running));
            move || Storing {
                pool: Arc::clone(&pool),
                stored: Arc::clone(&stored),
                running: Arc::clone(&running),
            }
        };

        let loading = Arc::clone(&pool);
        let builder = builder_on(&told, runtime.as_ref())
            .subscription(Subscription::topic(told.topic.clone()).streams(2).handle(actor));
        let builder = builder.on_assigned(async move |_| loading.acquire().await.query().await);
        let member = builder.start().await.expect("it starts");

        stored.notified().await;
        member.shutdown().await.into_result().expect("it ends cleanly");
        assert_eq!(running.load(SeqCst), 0, "actors end with their member");

        pool.has_idle().await;
        pool.query_all().await;
        if number == 3 || number == count {
            say(&format!("in use {}", left::in_use()));
        }
    }
}

/// Uses a handler's connection while that handler blocks its stream.
pub async fn beside_a_blocked_stream(told: Told) {
    let runtime = StreamRuntime::new();
    let pool = Pool::start().await;
    let (unblock, blocked) = mpsc::channel::<()>();
    let blocked = Mutex::new(blocked);

    let storing = Arc::clone(&pool);
    let subscription = Subscription::topic(told.topic.clone()).handle_async(async move |_| {
        storing.acquire().await.query().await?;
        let _ = blocked.lock().expect("no panic").recv();
        HandlerResult::Ok(())
    });
    let member =
        builder(&told).stream_runtime(&runtime).subscription(subscription).start().await.expect("it starts");

    pool.has_idle().await;
    pool.query_all().await;
    say("queried");

    drop(unblock);
    member.shutdown().await.into_result().expect("it ends cleanly");
}

/// Starts a member whose handler runs `call` for its first record, and returns once that call has begun.
async fn member_calling(told: &Told, call: impl FnOnce() + Send + 'static) -> ConsumerHandle {
    let began = Arc::new(Notify::new());
    let first_call = Mutex::new(Some((call, Arc::clone(&began))));

    let subscription = Subscription::topic(told.topic.clone()).handle_async(async move |_| {
        // this needs the runtime's timers
        tokio::time::sleep(Duration::from_millis(1)).await;

        let first_call = first_call.lock().expect("no panic").take();
        if let Some((call, began)) = first_call {
            began.notify_one();
            call();
        }
        HandlerResult::Ok(())
    });
    let member = builder(told).subscription(subscription).start().await.expect("it starts");

    began.notified().await;
    member
}

fn block_for_ever() {
    loop {
        std::thread::park();
    }
}

/// The first member leaves a task that then blocks its runtime, and the second a call that does. The third
/// must work all the same, and `main` must end.
pub async fn after_blocked_runtimes(told: Told) {
    let (resume, resumed) = oneshot::channel();
    let (block, blocks) = oneshot::channel();
    let task = async move {
        resumed.await.expect("`main` resumes the task");
        block.send(()).expect("`main` waits");
        block_for_ever();
    };

    let first = member_calling(&told, || drop(tokio::spawn(task))).await;
    first.shutdown().await.into_result().expect("it ends cleanly");
    resume.send(()).expect("the task outlives its member");
    blocks.await.expect("the task still runs");

    let second = member_calling(&told, block_for_ever).await;
    assert!(!second.shutdown_within(Duration::from_secs(2)).await.is_complete());

    let third = member_calling(&told, || {}).await;
    third.shutdown().await.into_result().expect("it ends cleanly");
    say("handled by the third member");
}

/// Shuts a member down while two calls hang with a connection each, and while the closure itself holds a third.
pub async fn cut_off(told: Told, runtime: Option<StreamRuntime>) {
    let pool = Pool::start().await;
    let hanging = Arc::new(Semaphore::new(0));

    let captured = pool.acquire().await;
    let started = Arc::clone(&hanging);
    let hang = async move |_| {
        let _connection = captured.pool.acquire().await;
        let _kept = &captured;
        started.add_permits(1);
        std::future::pending::<HandlerResult>().await
    };

    let builder = builder_on(&told, runtime.as_ref());
    let subscription =
        Subscription::topic(told.topic.clone()).in_flight(InFlight::window(2)).handle_async(hang);
    let member = builder.subscription(subscription).start().await.expect("it starts");

    let _both = hanging.acquire_many(2).await;
    let outcome = member.shutdown_within(Duration::from_secs(2)).await;
    say(&format!("ended {}", outcome.into_result().expect_err("the calls were cut off")));
}

/// A handler stops its own arbiter, so the member ends by itself.
pub async fn arbiter_stopped(told: Told) {
    let subscription = Subscription::topic(told.topic.clone()).handle_async(async |_| {
        Arbiter::current().stop();
        HandlerResult::Ok(())
    });
    let member = builder(&told).subscription(subscription).spawn().await.expect("it starts");

    let error = member.run_until_terminated().await.expect_err("nobody has asked the member to end");
    say(&format!("ended {error}"));
}
