//! The testkit's view of the group `g`, with cheaper waits.

use std::ops::Deref;

use futures_util::FutureExt as _;
use futures_util::future::LocalBoxFuture;

use super::*;

/// A [`TestGroup`] whose waits check only every 100 ms after their first second.
pub struct GroupView(TestGroup);

pub fn group(cluster: &TestCluster) -> GroupView {
    GroupView(cluster.group("g"))
}

impl GroupView {
    #[track_caller]
    pub fn until_owned(&self, topic: &str) -> LocalBoxFuture<'static, ()> {
        slowed(Box::pin(self.0.until_owned(topic)))
    }

    #[track_caller]
    pub fn until_settled(&self, topic: &str, members: usize) -> LocalBoxFuture<'static, ()> {
        slowed(Box::pin(self.0.until_settled(topic, members)))
    }

    #[track_caller]
    pub fn until_handled(&self, topic: &str) -> LocalBoxFuture<'static, ()> {
        slowed(Box::pin(self.0.until_handled(topic)))
    }

    #[track_caller]
    pub fn until_committed(&self, topic: &str) -> LocalBoxFuture<'static, ()> {
        slowed(Box::pin(self.0.until_committed(topic)))
    }
}

impl Deref for GroupView {
    type Target = TestGroup;

    fn deref(&self) -> &TestGroup {
        &self.0
    }
}

/// A wait of the testkit checks its condition at most once in each poll, so rarer polls slow it down.
fn slowed(mut wait: LocalBoxFuture<'static, ()>) -> LocalBoxFuture<'static, ()> {
    Box::pin(async move {
        if timeout(secs(1), &mut wait).await.is_ok() {
            return;
        }

        while (&mut wait).now_or_never().is_none() {
            sleep(millis(100)).await;
        }
    })
}
