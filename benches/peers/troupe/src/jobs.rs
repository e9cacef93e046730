//! Several members of a share group, whose jobs take a fixed time.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use actix::clock::sleep;
use futures_util::future::{join_all, try_join_all};
use kafka_troupe::{ConsumerSystem, HandlerResult, InFlight, Subscription};
use tally::{Course, Figures};

use crate::{Result, config};

pub async fn run(course: &'static Course) -> Result {
    let job = &course.job;
    let finished = &*Vec::from_iter((0..job.members).map(|_| AtomicU64::new(0))).leak();
    let members = try_join_all(finished.iter().map(|finished| async move {
        let mut subscription = Subscription::topic(&job.topic);
        if job.window > 1 {
            subscription = subscription.in_flight(InFlight::window(job.window));
        }
        let subscription = subscription.handle_async(async move |record| {
            sleep(job.work).await;
            course.counter().add(record.offset(), record.value());
            finished.fetch_add(1, Relaxed);
            HandlerResult::Ok(())
        });
        Result::Ok(ConsumerSystem::builder(config(job)?).subscription(subscription).start().await?)
    }))
    .await?;
    while finished.iter().any(|it| it.load(Relaxed) == 0) {
        sleep(Duration::from_millis(10)).await;
    }
    sleep(job.warmup).await;
    let total = || finished.iter().map(|it| it.load(Relaxed)).sum::<u64>();
    let (before, began) = (total(), Instant::now());
    sleep(job.millis).await;
    let mut figures = Figures::default();
    figures.add("rate", (total() - before) as f64 / began.elapsed().as_secs_f64());
    join_all(members.iter().map(|member| member.shutdown())).await;
    course.finish(figures)
}
