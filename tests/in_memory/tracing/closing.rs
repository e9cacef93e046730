//! What the application's layer may do while a `send` span closes.

use std::pin::pin;
use std::sync::{Mutex, mpsc};
use std::task::Waker;

use kafka_troupe::producer::{Outgoing, Producer};
use opentelemetry::trace::TracerProvider as _;
use tracing::span::Id;
use tracing::subscriber::DefaultGuard;
use tracing_subscriber::filter::Targets;

use super::exported::*;
use super::*;

/// A layer that calls its function whenever a span closes.
struct OnClose<F>(F);

impl<S: tracing::Subscriber, F: Fn() + 'static> Layer<S> for OnClose<F> {
    fn on_close(&self, _: Id, _: tracing_subscriber::layer::Context<'_, S>) {
        (self.0)();
    }
}

fn on_close_of_send(action: impl Fn() + Send + Sync + 'static) -> DefaultGuard {
    let provider = SdkTracerProvider::builder().build();
    let layers =
        tracing_opentelemetry::layer().with_tracer(provider.tracer("test")).and_then(OnClose(action));
    let sends = Targets::new().with_target(PRODUCER_SPANS, LevelFilter::DEBUG);

    set_subscriber(tracing_subscriber::registry().with(layers.with_filter(sends)))
}

/// Whether `call` returns. It runs on another thread, so that a held lock fails the test instead of hanging it.
fn returns(call: impl FnOnce() + Send + 'static) -> bool {
    let (done, result) = mpsc::channel();
    std::thread::spawn(move || {
        call();
        done.send(())
    });

    result.recv_timeout(secs(10)).is_ok()
}

fn is_ready(future: impl Future) -> bool {
    pin!(future).poll(&mut std::task::Context::from_waker(Waker::noop())).is_ready()
}

/// Asserts that a layer can read the producer's status when the span of the one record of `produce` closes.
fn assert_status_is_readable(produce: impl AsyncFnOnce(&TestCluster, &Producer)) {
    run_traced(async |cluster, _| {
        let producer = Arc::new(cluster.producer().await);

        let (has_returned, sink) = Recorder::pair();
        let of_layer = Arc::downgrade(&producer);
        let _subscriber = on_close_of_send(move || {
            let producer = of_layer.upgrade().unwrap();
            sink.push(returns(move || drop(producer.status())));
        });

        produce(cluster, &producer).await;
        assert_eq!(has_returned.all(), [true]);
    });
}

#[test]
fn a_layer_can_read_the_status_when_a_record_is_stored() {
    assert_status_is_readable(async |_, producer| {
        producer.send(Outgoing::to(OUT)).await.unwrap();
    });
}

#[test]
fn a_layer_can_read_the_status_when_a_record_fails() {
    assert_status_is_readable(async |_, producer| {
        producer.send(Outgoing::to("missing")).await.unwrap_err();
    });
}

#[test]
fn a_layer_can_read_the_status_when_a_close_gives_up_a_record() {
    assert_status_is_readable(async |cluster, producer| {
        cluster.brokers().refuse_produce(OUT, Some(ErrorCode::NotEnoughReplicas));
        drop(producer.try_enqueue(Outgoing::to(OUT)).unwrap());
        producer.close(secs(1)).await.unwrap_err();
    });
}

/// A program may shut its exporter down as soon as it has the outcome, also on another thread.
#[test]
fn no_caller_learns_an_outcome_before_its_span_has_closed() {
    for topic in [OUT, "missing"] {
        run_traced(async |cluster, _| {
            let producer = Arc::new(cluster.producer().await);
            let delivery = Arc::new(Mutex::new(None));

            let (was_ready, sink) = Recorder::pair();
            let of_layer = Arc::downgrade(&producer);
            let polled = Arc::clone(&delivery);
            let _subscriber = on_close_of_send(move || {
                sink.push(is_ready(polled.lock().unwrap().as_mut().unwrap()));
                sink.push(is_ready(of_layer.upgrade().unwrap().flush()));
            });

            *delivery.lock().unwrap() = Some(producer.try_enqueue(Outgoing::to(topic)).unwrap());
            producer.flush().await.unwrap();

            assert_eq!(was_ready.all(), [false, false], "{topic}");
            assert!(is_ready(delivery.lock().unwrap().as_mut().unwrap()));
        });
    }
}
