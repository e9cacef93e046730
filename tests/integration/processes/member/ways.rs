//! Every way to end.

use std::panic::{AssertUnwindSafe, catch_unwind};

use actix::prelude::*;
use actix_web::{App, HttpServer};
use futures_util::{FutureExt as _, StreamExt as _};
use kafka_troupe::ShutdownOutcome;
use kafka_troupe::StreamRuntime;
use kafka_troupe::error::ShutdownError;
use kafka_troupe::web::{self, Dashboard};

use super::{Told, pooling, producing, say};

pub fn end(how: &str, told: &Told) {
    match how {
        "terminated" => System::new().block_on(terminated(told)),
        "hung" => System::new().block_on(terminated(&Told { hangs: true, ..told.clone() })),
        "stopped" => stopped(told),
        "returned" => System::new().block_on(async { start_and_wait(told).await }),
        "exits" => exits(told),
        "panicked" => panicked(told),
        "pulled" => System::new().block_on(pulled(told, &["m"])),
        "both" => System::new().block_on(pulled(told, &["one", "two"])),
        "blocking" => blocking(told),
        "two" => System::new().block_on(two(told)),
        "apart" => apart(told),
        "arbiter" => System::new().block_on(arbiter(told)),
        "served" => System::new().block_on(served(told)),
        "shutdown" => System::new().block_on(shutdown(told)),
        "without" => without(told),
        "tokio-returned" => under_tokio(told, |told| async move { start_and_wait(&told).await }),
        "tokio-terminated" => under_tokio(told, |told| async move { terminated(&told).await }),
        "tokio-pulled" => under_tokio(told, |told| async move { pulled(&told, &["m"]).await }),
        "producer-dropped" => System::new().block_on(producing::dropped(told.clone())),
        "producer-kept" => System::new().block_on(producing::kept(told.clone())),
        "tokio-producer-dropped" => under_tokio(told, producing::dropped),
        "tokio-producer-kept" => under_tokio(told, producing::kept),
        "handler-producer-kept" => under_tokio(told, producing::kept_by_handler),
        "pool-10-members" => under_tokio(told, |told| pooling::members_in_turn(told, 10, None)),
        "pool-10-members-shared" => {
            under_tokio(told, |told| pooling::members_in_turn(told, 10, Some(StreamRuntime::new())));
        }
        "pool-1000-members" => under_tokio(told, |told| pooling::members_in_turn(told, 1_000, None)),
        "blocked-runtimes" => under_tokio(told, pooling::after_blocked_runtimes),
        "pool-blocked" => under_tokio(told, pooling::beside_a_blocked_stream),
        "pool-cut-off" => under_tokio(told, |told| pooling::cut_off(told, None)),
        "pool-cut-off-shared" => under_tokio(told, |told| pooling::cut_off(told, Some(StreamRuntime::new()))),
        "handler-arbiter" => under_tokio(told, pooling::arbiter_stopped),
        unknown => panic!("{unknown} is no way to end"),
    }
}

async fn start_and_wait(told: &Told) {
    told.start("m").await.expect("it starts");
    told.wait_for_enough().await;
}

/// The outcome in a result of `run_until_terminated`, which is an error unless the member has ended cleanly.
pub(super) fn outcome_of(ended: std::io::Result<ShutdownOutcome>) -> ShutdownOutcome {
    match ended {
        Ok(outcome) => {
            assert_eq!(outcome.clone().into_result(), Ok(()));
            outcome
        }
        Err(error) => *error.downcast::<ShutdownError>().expect("signals can be waited for").outcome,
    }
}

async fn terminated(told: &Told) {
    let member = told.start("m").await.expect("it starts");
    let outcome = outcome_of(member.run_until_terminated().await);
    say(&format!("complete {}", outcome.is_complete()));
    outcome.cut_off.iter().for_each(|what| say(what));
}

/// A task stops the `System`, and nobody waits for the members.
fn stopped(told: &Told) {
    let runner = System::new();
    let told = told.clone();
    runner.runtime().spawn(async move {
        start_and_wait(&told).await;
        System::current().stop();
    });
    runner.run().expect("it ends well");
    say("returned");
}

/// The process exits as soon as the `System` has stopped.
fn exits(told: &Told) {
    System::new().block_on(start_and_wait(told));
    std::process::exit(0);
}

fn panicked(told: &Told) {
    let ended = catch_unwind(AssertUnwindSafe(|| {
        System::new().block_on(async {
            start_and_wait(told).await;
            panic!("the application fails");
        });
    }));
    assert!(ended.is_err(), "it has panicked");
}

/// A task pulls, and ends with an unacknowledged record.
async fn pulled(told: &Told, members: &[&str]) {
    for name in members {
        let mut stream = told.start_pulling(name).await.streams(&told.topic).remove(0);
        let pulling = told.clone();
        let pull = async move {
            while let Some(Ok(record)) = stream.next().await {
                tokio::time::sleep(super::TAKES).await;
                pulling.handled(&record);
                stream.ack();
            }
        };
        if System::is_registered() {
            actix::spawn(pull)
        } else {
            tokio::spawn(pull)
        };
    }
    told.wait_for_enough().await;
}

/// A thread pulls, and ends by the end of its stream.
fn blocking(told: &Told) {
    let puller = System::new().block_on(async {
        let member = told.start_pulling("m").await;
        let stream = member.streams(&told.topic).remove(0).blocking();
        let pulling = told.clone();
        let puller = std::thread::spawn(move || {
            for record in stream {
                std::thread::sleep(super::TAKES);
                pulling.handled(&record.expect("it can be read"));
            }
        });
        told.wait_for_enough().await;
        puller
    });
    puller.join().expect("the stream has ended");
}

async fn two(told: &Told) {
    told.start("one").await.expect("it starts");
    start_and_wait(told).await;
}

/// Each in a `System` of its own: one is shut down, the other ends with its `System`.
fn apart(told: &Told) {
    let (one, two) = (told.clone(), told.clone());
    let first = std::thread::spawn(move || System::new().block_on(shutdown(&one)));
    let second = std::thread::spawn(move || System::new().block_on(start_and_wait(&two)));
    first.join().expect("it ends well");
    second.join().expect("it ends well");
}

/// The `System` is stopped, and the main future goes on.
async fn arbiter(told: &Told) {
    let member = told.start("m").await.expect("it starts");
    told.wait_for_enough().await;
    System::current().stop();
    // no signal is sent
    let outcome = outcome_of(member.run_until_terminated().await);
    say(&format!("complete {}", outcome.is_complete()));
    let again = told.start("again").await.err();
    say(&format!("again {}", again.map(|error| error.to_string()).unwrap_or_default()));
}

/// `main` ends with a web server that handles signals itself.
async fn served(told: &Told) {
    let member = told.start("m").await.expect("it starts");
    let dashboard = Dashboard::new([member]);
    let app = move || App::new().service(web::scope("/troupe", &dashboard));
    let server = HttpServer::new(app).workers(1).bind("127.0.0.1:0").expect("a free port");
    say(&format!("serving {}", server.addrs()[0]));
    server.run().await.expect("it serves");
    say("served");
}

/// Twice at once, and once more.
async fn shutdown(told: &Told) {
    let member = told.start("one").await.expect("it starts");
    told.wait_for_enough().await;
    let (first, second) = tokio::join!(member.shutdown(), member.shutdown());
    let third = member.shutdown().await;
    assert_eq!((&first, &second), (&second, &third));
    assert!(first.is_complete(), "{first:?}");
    say(&super::left::describe());
}

/// As under `#[tokio::main]`, in a task that may move between threads.
fn under_tokio<F: Future<Output = ()> + Send + 'static>(told: &Told, main: impl FnOnce(Told) -> F) {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    runtime.block_on(runtime.spawn(main(told.clone()))).expect("it ends well");
}

fn without(told: &Told) {
    let refused = told.start("m").now_or_never().and_then(Result::err);
    say(&format!("refused {}", refused.map(|error| error.to_string()).unwrap_or_default()));
}
