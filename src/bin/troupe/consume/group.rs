//! Prepares the group before the member joins, and deletes a temporary group afterwards.

use std::hash::{BuildHasher, Hasher, RandomState};
use std::time::{Duration, Instant};

use kafka_troupe::ConsumerConfig;
use kafka_troupe::admin::{AdminError, ZooKeeperAdmin};
use tokio::time::sleep;

use super::args::Args;
use super::kafka_offsets::KafkaOffsets;
use crate::exit::Failure;
use crate::servers::CHROOT_HINT;

/// How long the deletion of a temporary group is retried.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(10);

/// The pause between two attempts to delete a temporary group.
const REMOVAL_BACKOFF: Duration = Duration::from_millis(100);

/// Whether the member may join its group.
pub enum Readiness {
    Ready,
    /// The member must not join, for this reason.
    Refused(String),
}

/// A random group name in the style of Kafka's console consumer.
pub fn temporary_name() -> String {
    // A hasher's random keys save a dependency.
    let random = RandomState::new().build_hasher().finish();
    format!("console-consumer-{}", random % 100_000)
}

/// Checks that brokers are registered and that stored offsets do not conflict with the flags. A temporary
/// group is renamed if its name is taken, because the existing group would be deleted on exit.
pub async fn prepare(
    config: &mut ConsumerConfig,
    is_temporary: bool,
    args: &Args,
) -> Result<Readiness, Failure> {
    if config.zookeeper().is_some() {
        let admin = connect(config).await?;
        let readiness = prepare_in_zookeeper(&admin, config, is_temporary, args).await;
        admin.close().await;
        return readiness;
    }

    if is_temporary {
        return Err(Failure::usage("troupe.coordination=kafka requires --group"));
    }

    // As in Kafka's tool, `--from-beginning` does not conflict with the offsets of a broker group.
    if args.delete_consumer_offsets {
        let offsets = KafkaOffsets::at_bootstrap_servers(config).await?;
        offsets.delete_on_request().await?;
    }
    Ok(Readiness::Ready)
}

/// Renames the group until its name is unused.
async fn take_free(
    admin: &ZooKeeperAdmin,
    config: &mut ConsumerConfig,
    mut new_name: impl FnMut() -> String,
) -> Result<(), AdminError> {
    while admin.group_exists(&config.group_id).await? || has_offsets(admin, config).await? {
        config.group_id = new_name();
    }
    Ok(())
}

async fn prepare_in_zookeeper(
    admin: &ZooKeeperAdmin,
    config: &mut ConsumerConfig,
    is_temporary: bool,
    args: &Args,
) -> Result<Readiness, Failure> {
    if is_temporary {
        take_free(admin, config, temporary_name).await?;
    }

    if config.bootstrap_servers.is_empty() && !admin.knows_brokers().await? {
        return Ok(Readiness::Refused(format!("No brokers found in ZK.\n{CHROOT_HINT}")));
    }

    if args.delete_consumer_offsets {
        delete_stored(admin, config).await?;
    } else if args.from_beginning && has_offsets(admin, config).await? {
        let group = &config.group_id;
        return Ok(Readiness::Refused(format!(
            "Found previous offset information for this group {group}. Please use --delete-consumer-offsets \
             to delete previous offsets metadata"
        )));
    }

    Ok(Readiness::Ready)
}

/// Whether the group has offsets in either store.
async fn has_offsets(admin: &ZooKeeperAdmin, config: &ConsumerConfig) -> Result<bool, AdminError> {
    if !admin.offsets(&config.group_id).await?.is_empty() {
        return Ok(true);
    }

    match KafkaOffsets::of(config, admin).await? {
        Some(kafka) => kafka.any().await,
        None => Ok(false),
    }
}

/// Deletes the group from both stores, for `--delete-consumer-offsets`.
///
/// Kafka comes first, so that nothing is deleted if Kafka refuses. Only the deletion in ZooKeeper is fenced
/// against members, so the deletion in Kafka checks for them beforehand.
async fn delete_stored(admin: &ZooKeeperAdmin, config: &ConsumerConfig) -> Result<(), Failure> {
    let group = &config.group_id;
    if admin.is_moved(group).await? {
        return Err(AdminError::Moved { group: group.clone() }.into());
    }

    if let Some(kafka) = KafkaOffsets::of(config, admin).await? {
        let members = admin.members(group).await?;
        if !members.is_empty() {
            return Err(AdminError::Active { group: group.clone(), members }.into());
        }
        kafka.delete_on_request().await?;
    }

    Ok(delete_nodes(admin, group).await?)
}

/// Deletes the group's znodes, if it has any.
async fn delete_nodes(admin: &ZooKeeperAdmin, group: &str) -> Result<(), AdminError> {
    match admin.delete_group(group).await {
        Err(AdminError::NoSuchGroup { .. }) => Ok(()),
        deleted => deleted,
    }
}

/// Deletes a temporary group. Retries, because a member whose shutdown timed out may still be registered or
/// commit.
pub async fn remove(config: &ConsumerConfig) {
    let begun = Instant::now();

    loop {
        match remove_once(config).await {
            // Old brokers cannot delete a group. Its offsets expire after `offsets.retention.minutes`.
            Ok(()) | Err(AdminError::Unsupported { .. }) => return,
            Err(_) if begun.elapsed() < REMOVAL_TIMEOUT => sleep(REMOVAL_BACKOFF).await,
            Err(why) => {
                say!("could not delete the temporary group {}: {why}", config.group_id);
                return;
            }
        }
    }
}

/// Makes one attempt to delete a temporary group, in a session of its own.
async fn remove_once(config: &ConsumerConfig) -> Result<(), AdminError> {
    let admin = connect(config).await?;
    let removed = remove_from_both_stores(&admin, config).await;
    admin.close().await;
    removed
}

/// Deletes the group's znodes and its offsets in Kafka.
async fn remove_from_both_stores(admin: &ZooKeeperAdmin, config: &ConsumerConfig) -> Result<(), AdminError> {
    delete_nodes(admin, &config.group_id).await?;

    match KafkaOffsets::of(config, admin).await? {
        Some(kafka) => kafka.delete().await,
        None => Ok(()),
    }
}

async fn connect(config: &ConsumerConfig) -> Result<ZooKeeperAdmin, AdminError> {
    let servers = config.zookeeper_connect.clone();
    let timeout = config.zookeeper_connection_timeout;
    ZooKeeperAdmin::connect_with(servers, timeout, &config.security.zookeeper).await
}

#[cfg(test)]
mod tests {
    use kafka_troupe_actors::testkit::MemoryZooKeeper;

    use super::*;

    #[actix::test]
    async fn a_temporary_group_gets_an_unused_name() {
        let zookeeper = MemoryZooKeeper::default();
        for taken in ["1", "2"] {
            zookeeper.put(&format!("/consumers/console-consumer-{taken}/ids"), b"");
        }
        let servers = "memory".parse().unwrap();
        let admin = ZooKeeperAdmin::over(&zookeeper, servers, Duration::from_secs(9)).await.unwrap();
        let config = ConsumerConfig::builder().zookeeper_connect("memory").group_id("console-consumer-1");
        let mut config = config.build().unwrap();
        let mut names = ["console-consumer-2", "console-consumer-3"].map(str::to_owned).into_iter();
        take_free(&admin, &mut config, || names.next().unwrap()).await.unwrap();
        assert_eq!(config.group_id, "console-consumer-3");
    }
}
