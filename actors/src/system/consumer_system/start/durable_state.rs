//! Checks the subscriptions with durable state, and connects them to their member.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use actix::ArbiterHandle;
use futures_util::FutureExt as _;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::config::ConsumerConfig;
use kafka_troupe_proto::producer::{TOPIC_NAME_RULE, is_topic_name};
use tokio::time::sleep;

use super::builder::{Builder, OnOutage};
use crate::base::failure_log::{FailureLog, log_failure};
use crate::clients::brokers::ClusterClient;
use crate::services::joins::FedTopics;
use crate::services::joins::source_offsets::{Join, Objection, SourceTopic};
use crate::services::joins::source_wait::SourceWait;
use crate::services::log_ends::Requests;
use crate::services::state::{Changelog, Member};
#[cfg(feature = "state-disk")]
use crate::services::state::{Disk, Files};
use crate::system::consumer_system::StartError;
use crate::system::consumer_system::catching_up::Scope;
#[cfg(feature = "state-disk")]
use crate::system::consumer_system::{life::Life, parts::ports::Ports};
use crate::system::subscription::subscribed::{Subscribed, Topics, dead_letter_topics};

/// The time until the check of a join is repeated during an outage.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Refuses a member whose state could differ from its offsets.
pub(super) fn check(all: &[Subscribed], config: &ConsumerConfig, has_listener: bool) -> Result<(), String> {
    let mut used_topics = BTreeSet::from_iter(dead_letter_topics(all));
    used_topics.extend(all.iter().flat_map(|subscribed| subscribed.topics.names()).cloned());

    for Subscribed { topics, state, .. } in all {
        let Some(setup) = state else { continue };
        let Changelog { topic: changelog, max_bytes, disk_path, .. } = &setup.changelog;

        let why = if !config.exactly_once {
            "durable state needs transactions, or a crash would count records twice; set \
             troupe.exactly.once=true in a group that brokers coordinate. In any other group, use \
             handle_partitions, store the offset with the state, and pass it to start_at; a ZooKeeper group \
             can also move to the brokers with troupe.coordination=bridge"
                .to_owned()
        } else if !matches!(topics, Topics::Named(names) if names.len() == 1) {
            "a changelog belongs to one input topic; use Subscription::topic".to_owned()
        } else if has_listener {
            "a rebalance listener could move a partition away from its durable state; remove the listener \
             and the rebalance closures, and use the actor's factory and Actor::stopped"
                .to_owned()
        } else if !is_topic_name(changelog) {
            format!("changelog {changelog:?}: {TOPIC_NAME_RULE}")
        } else if !used_topics.insert(changelog.to_string()) {
            format!("the member already uses topic {changelog}; give the changelog a topic of its own")
        } else if *max_bytes == 0 {
            "Changelog::max_bytes is 0, which holds nothing; set a positive limit".to_owned()
        } else if disk_path.as_ref().is_some_and(|path| path.as_os_str().is_empty()) {
            "the path of Changelog::on_disk is empty; name a folder".to_owned()
        } else {
            continue;
        };
        return Err(format!("{topics}: {why}"));
    }
    Ok(())
}

/// Waits until the brokers have confirmed that no join would forward its sources a second time.
pub(super) async fn check_joins(
    all: &[Subscribed],
    client: &ClusterClient,
    config: &ConsumerConfig,
    on_outage: OnOutage,
) -> Result<(), StartError> {
    for join in Vec::from_iter(all.iter().filter_map(|fed| join_of(fed, all))) {
        let log = FailureLog::default();

        while let Err(objection) = join.check(client, config).await {
            let why = match objection {
                Objection::Refusal(why) => {
                    return Err(StartError::Subscription(format!("topic {}: {why}", join.fed_topic)));
                }
                Objection::Outage(why) if on_outage == OnOutage::Fail => return Err(StartError::Group(why)),
                Objection::Outage(why) => why,
            };

            let message = "the member has not checked the offsets of its sources yet, and keeps trying";
            log_failure!(log, error, message, &why, topic = %join.fed_topic, why);
            sleep(RETRY_DELAY).await;
        }
    }
    Ok(())
}

/// `None` if the subscription has no `fed_by`.
fn join_of(fed: &Subscribed, all: &[Subscribed]) -> Option<Join> {
    let changelog_of = |topic: &str| {
        let subscribed = all.iter().find(|subscribed| subscribed.topics.name() == Some(topic))?;
        subscribed.handler.as_ref()?.handling().changelog.clone()
    };
    let source = |topic: &Arc<str>| SourceTopic { topic: Arc::clone(topic), changelog: changelog_of(topic) };

    let handling = fed.handler.as_ref()?.handling();
    Some(Join {
        fed_topic: fed.topics.name()?.into(),
        changelog: handling.changelog.clone()?,
        sources: handling.sources.as_ref()?.iter().map(source).collect(),
    })
}

/// Gives each subscription with durable state what it needs of its member.
pub(super) fn connect(
    builder: &Builder,
    all: &[Subscribed],
    fed_topics: &FedTopics,
    config: &ConsumerConfig,
    client: &ClusterClient,
) {
    for setup in all.iter().filter_map(|subscribed| subscribed.state.as_ref()) {
        let pending = builder.pending_handle();
        let sources = setup.fed_topic.as_ref().map(|topic| SourceWait::new(fed_topics, topic));

        let catch_up = move |key: TopicPartition| {
            let pending = pending.clone();
            let sources = sources.clone();

            let caught_up = async move {
                let Ok(member) = pending.get() else { return false };

                // Only afterwards does the partition's log have all that the timer must wait for.
                if let Some(sources) = sources
                    && !member.until_forwarded(&sources, &key).await
                {
                    return false;
                }
                member.reach(Scope::Partition(key, Requests::Shared)).await.is_ok()
            };
            caught_up.boxed_local()
        };

        setup.connect(Member {
            config: Arc::new(config.clone()),
            client: client.clone(),
            output: builder.output(),
            catch_up: Box::new(catch_up),
        });
    }
}

/// Gives each subscription with durable state and several streams one thread for its restores. `start` gets
/// the thread's name.
pub(super) fn start_threads(
    all: &[Subscribed],
    start: impl Fn(String) -> io::Result<ArbiterHandle>,
) -> io::Result<()> {
    for Subscribed { topics, streams, state, .. } in all {
        if let Some(setup) = state.as_ref().filter(|_| *streams > 1) {
            setup.set_restore_thread(start(format!("restores of {topics}"))?);
        }
    }
    Ok(())
}

/// Gives each subscription with `Changelog::on_disk` its disk, and a thread for that.
#[cfg(feature = "state-disk")]
pub(super) fn start_disks(all: &[Subscribed], ports: &Ports, life: &Arc<Life>) -> io::Result<()> {
    let setups = all.iter().filter_map(|subscribed| subscribed.state.as_ref());

    for setup in setups.filter(|setup| setup.changelog.disk_path.is_some()) {
        let files = || Arc::new(Files::new(setup.changelog.block_cache_bytes())) as Arc<dyn Disk>;
        let disk = ports.disk.clone().unwrap_or_else(files);
        let thread = ports.arbiter_for_disk(life)?;

        let life = Arc::clone(life);
        let ended = async move { drop(life.over().await) };
        ports.in_process(|| setup.start_disk(disk, &thread, ended.boxed()));
    }
    Ok(())
}
