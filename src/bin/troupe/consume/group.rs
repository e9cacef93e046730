//! Prepares the group before the member joins, and deletes a temporary group afterwards.

use std::hash::{BuildHasher, Hasher, RandomState};
use std::time::{Duration, Instant};

use kafka_troupe::ConsumerConfig;
use kafka_troupe::admin::{AdminError, ZooKeeperAdmin};
use tokio::time::sleep;

use super::kafka_offsets::KafkaOffsets;
use crate::exit::Failure;
use crate::servers::CHROOT_HINT;

/// How long the deletion of a temporary group is retried.
const REMOVAL: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(100);

/// Whether the member may join.
pub enum Prepared {
    Ready,
    Refused(String),
}

/// A random group name in the style of Kafka's console consumer.
pub fn temporary_name() -> String {
    // a hasher's random keys save a dependency
    format!("console-consumer-{}", RandomState::new().build_hasher().finish() % 100_000)
}

/// Checks that brokers are registered and that stored offsets do not conflict with the flags. A temporary group is
/// renamed if its name is taken, because the existing group would be deleted on exit.
pub async fn prepare(
    config: &mut ConsumerConfig,
    temporary: bool,
    from_beginning: bool,
    delete: bool,
) -> Result<Prepared, Failure> {
    if config.zookeeper().is_none() {
        return prepare_on_brokers(config, temporary, delete).await;
    }
    let admin = connect(config).await?;
    let free = if temporary { take_free(&admin, config, temporary_name).await } else { Ok(()) };
    let prepared = match free {
        Ok(()) => prepare_with(&admin, config, from_beginning, delete).await,
        Err(error) => Err(error.into()),
    };
    admin.close().await;
    prepared
}

/// As in Kafka's tool, `--from-beginning` does not conflict with the offsets of a group that brokers coordinate.
async fn prepare_on_brokers(
    config: &ConsumerConfig,
    temporary: bool,
    delete: bool,
) -> Result<Prepared, Failure> {
    if temporary {
        return Err(Failure::usage("troupe.coordination=kafka requires --group"));
    }
    if delete {
        KafkaOffsets::at_bootstrap_servers(config).await?.delete_on_request().await?;
    }
    Ok(Prepared::Ready)
}

/// Renames the group until its name is unused.
async fn take_free(
    admin: &ZooKeeperAdmin,
    config: &mut ConsumerConfig,
    mut another: impl FnMut() -> String,
) -> Result<(), AdminError> {
    while is_taken(admin, config).await? {
        config.group_id = another();
    }
    Ok(())
}

async fn is_taken(admin: &ZooKeeperAdmin, config: &ConsumerConfig) -> Result<bool, AdminError> {
    Ok(admin.group_exists(&config.group_id).await? || has_offsets(admin, config).await?)
}

async fn prepare_with(
    admin: &ZooKeeperAdmin,
    config: &ConsumerConfig,
    from_beginning: bool,
    delete: bool,
) -> Result<Prepared, Failure> {
    let group = &config.group_id;
    if config.bootstrap_servers.is_empty() && !admin.knows_brokers().await? {
        return Ok(Prepared::Refused(format!("No brokers found in ZK.\n{CHROOT_HINT}")));
    }
    if delete {
        delete_stored(admin, config).await?;
    } else if from_beginning && has_offsets(admin, config).await? {
        return Ok(Prepared::Refused(format!(
            "Found previous offset information for this group {group}. Please use --delete-consumer-offsets to delete \
             previous offsets metadata"
        )));
    }
    Ok(Prepared::Ready)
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

/// Deletes from Kafka first, so that nothing is deleted if Kafka refuses. Only the deletion in ZooKeeper is fenced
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

async fn delete_nodes(admin: &ZooKeeperAdmin, group: &str) -> Result<(), AdminError> {
    match admin.delete_group(group).await {
        Err(AdminError::NoSuchGroup { .. }) => Ok(()),
        deleted => deleted,
    }
}

/// Deletes a temporary group. Retries, because a member whose shutdown timed out may still be registered or commit.
pub async fn remove(config: &ConsumerConfig) {
    let begun = Instant::now();
    loop {
        let removed = match connect(config).await {
            Ok(admin) => {
                let removed = removed_by(&admin, config).await;
                admin.close().await;
                removed
            }
            Err(error) => Err(error.to_string()),
        };
        match removed {
            Ok(()) => return,
            Err(_) if begun.elapsed() < REMOVAL => sleep(PAUSE).await,
            Err(why) => {
                say!("could not delete the temporary group {}: {why}", config.group_id);
                return;
            }
        }
    }
}

/// Deletes the group's znodes and its offsets in Kafka.
async fn removed_by(admin: &ZooKeeperAdmin, config: &ConsumerConfig) -> Result<(), String> {
    let removed = async {
        delete_nodes(admin, &config.group_id).await?;
        match KafkaOffsets::of(config, admin).await? {
            Some(kafka) => kafka.delete().await,
            None => Ok(()),
        }
    };
    match removed.await {
        // on old brokers the offsets expire after offsets.retention.minutes
        Ok(()) | Err(AdminError::Unsupported { .. }) => Ok(()),
        Err(error) => Err(error.to_string()),
    }
}

async fn connect(config: &ConsumerConfig) -> Result<ZooKeeperAdmin, Failure> {
    let connect = ZooKeeperAdmin::connect_with(
        config.zookeeper_connect.clone(),
        config.zookeeper_connection_timeout,
        &config.security.zookeeper,
    );
    Ok(connect.await?)
}

#[cfg(test)]
mod tests {
    use kafka_troupe::actors::testkit::MemoryZooKeeper;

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
