//! `flush_and_commit` is refused where commits do not wait for it.

use kafka_troupe::Offsets;

use crate::harness::*;

/// What makes a member commit without a request.
#[derive(Clone, Copy)]
enum Commits {
    Periodic,
    Counted,
    Transactions,
}

impl Commits {
    const ALL: [Self; 3] = [Self::Periodic, Self::Counted, Self::Transactions];

    fn builder(self, cluster: &TestCluster) -> Builder {
        match self {
            Self::Periodic => builder(cluster, "a", &[QUICK_COMMIT]),
            Self::Counted => builder(cluster, "a", &[NO_AUTO_COMMIT]).commit_after(1),
            Self::Transactions => builder(cluster, "a", &[EXACTLY_ONCE]),
        }
    }

    fn advice(self) -> &'static str {
        match self {
            Self::Periodic | Self::Counted => "set enable.auto.commit=false and remove commit_after",
            Self::Transactions => "handle_gathered",
        }
    }
}

async fn flush_through(
    offsets: Offsets,
    has_own_handle: bool,
    flush: impl AsyncFnOnce() -> anyhow::Result<()>,
) -> String {
    let result = if has_own_handle {
        offsets.for_buffer().flush_and_commit(|| flush()).await
    } else {
        offsets.flush_and_commit(|| flush()).await
    };
    result.unwrap_err().to_string()
}

async fn assert_ends(cluster: &TestCluster, member: &ConsumerHandle, advice: &str) {
    until("the member has left", || group(cluster).members().is_empty()).await;
    assert_mentions(&member.shutdown().await.into_result().unwrap_err().to_string(), &[advice]);
}

#[test]
fn a_buffer_from_before_the_start_makes_the_start_fail() {
    for commits in Commits::ALL {
        on_brokers(async |cluster| {
            let builder = commits.builder(cluster);
            let _buffer = builder.offsets().for_buffer();

            let error = builder.subscription(topic().handle(recording().1)).start().await.unwrap_err();
            assert_mentions(&error.to_string(), &["flush_and_commit", commits.advice()]);
        });
    }
}

#[test]
fn a_share_group_refuses_a_buffer() {
    run_in(Group::Share, async |cluster| {
        let builder = builder(cluster, "a", &[]);
        let _buffer = builder.offsets().for_buffer();

        let error = builder.subscription(topic().handle(recording().1)).start().await.unwrap_err();
        assert_mentions(&error.to_string(), &["share group", "for_buffer"]);
    });
}

#[test]
fn a_flush_stores_its_buffer_and_ends_the_member_without_a_further_commit() {
    for (commits, has_own_handle) in Commits::ALL.into_iter().flat_map(|it| [(it, false), (it, true)]) {
        on_brokers(async |cluster| {
            let (seen, factory) = recording();
            let member = commits.builder(cluster).subscription(topic().handle(factory));
            let member = member.start().await.unwrap();
            produce(cluster, &["stored"]);
            group(cluster).until_committed("orders").await;

            let flush = async || {
                produce(cluster, &["buffered"]);
                seen.reaches(2).await;
                sleep(secs(1)).await;
                Ok(())
            };
            let error = flush_through(member.offsets(), has_own_handle, flush).await;
            assert_mentions(&error, &[commits.advice()]);

            assert_ends(cluster, &member, commits.advice()).await;
            assert_eq!((seen.count(), committed(cluster, 0)), (2, Some(1)));
        });
    }
}

#[test]
fn a_flush_that_fails_or_is_cancelled_ends_the_member_too() {
    for limit in [secs(1), secs(3)] {
        run(async |cluster| {
            let (seen, factory) = recording();
            let member = start(cluster, &[DAILY_COMMIT], topic().handle(factory)).await;
            produce(cluster, &["buffered"]);
            seen.reaches(1).await;

            let flush = async || {
                sleep(secs(2)).await;
                anyhow::bail!("the store is down")
            };
            let _ = timeout(limit, flush_through(member.offsets(), false, flush)).await;

            assert_ends(cluster, &member, Commits::Periodic.advice()).await;
            assert_eq!(committed(cluster, 0), Some(0));
        });
    }
}

#[test]
fn a_member_without_a_group_may_flush() {
    run_in(Group::None, async |cluster| {
        let builder = builder(cluster, "a", &[]);
        let buffer = builder.offsets().for_buffer();
        let member = builder.subscription(topic().handle(recording().1)).start().await.unwrap();

        buffer.flush_and_commit(async || anyhow::Ok(())).await.unwrap().all().unwrap();
        member.shutdown().await.into_result().unwrap();
    });
}
