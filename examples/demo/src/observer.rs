//! Reads each partition's owner and committed offset from the servers, without joining the group.

use std::sync::Arc;

use kafka_troupe::TopicPartition;
use kafka_troupe::admin::KafkaAdmin;
use kafka_troupe::testkit::TestGroup;
use kafka_troupe_actors::zookeeper::{
    ConnectSpec, SessionConfig, SessionEpoch, ZkClient, ZkConnector, ZkError, ZooKeeperAsync,
};

use crate::Result;
use crate::member::{GROUP, TOPIC};

/// The audit's own view of the group.
pub enum Observer {
    Zookeeper(Arc<dyn ZkClient>),
    Brokers(KafkaAdmin),
    InMemory(TestGroup),
}

impl Observer {
    pub async fn of_zookeeper(zookeeper: &str) -> Result<Self> {
        let config = SessionConfig::new(zookeeper.parse()?);
        let spec = ConnectSpec::new(SessionEpoch(1), &config);

        let client = ZooKeeperAsync.connect(spec, Arc::new(|_| {})).await?;
        Ok(Self::Zookeeper(client))
    }

    /// The owner's name, such as `a`, if the partition is owned.
    pub async fn owner(&self, partition: i32) -> Result<Option<String>> {
        match self {
            Self::Zookeeper(client) => {
                let path = format!("/consumers/{GROUP}/owners/{TOPIC}/{partition}");
                let thread = read_node(&**client, &path).await?;
                Ok(thread.as_deref().map(name_of))
            }
            Self::Brokers(admin) => {
                let key = TopicPartition::new(TOPIC, partition);
                let members = admin.describe(GROUP).await?.members;

                let owner = members.into_iter().find(|member| member.partitions.contains(&key));
                Ok(owner.map(|member| member.client_id))
            }
            Self::InMemory(group) => Ok(group.owner(TOPIC, partition).as_deref().map(name_of)),
        }
    }

    /// The committed offset, if there is one.
    pub async fn committed(&self, partition: i32) -> Result<Option<i64>> {
        match self {
            Self::Zookeeper(client) => {
                let path = format!("/consumers/{GROUP}/offsets/{TOPIC}/{partition}");
                let Some(text) = read_node(&**client, &path).await? else { return Ok(None) };

                let offset: i64 = text.parse()?;
                Ok((offset >= 0).then_some(offset))
            }
            Self::Brokers(admin) => {
                let key = TopicPartition::new(TOPIC, partition);
                let commits = admin.committed(GROUP, None).await?;
                Ok(commits.get(&key).map(|commit| commit.offset))
            }
            Self::InMemory(group) => Ok(group.committed(TOPIC, partition)),
        }
    }

    pub async fn close(&self) {
        if let Self::Zookeeper(client) = self {
            // the session ends with this process at the latest
            let _ = client.close().await;
        }
    }
}

async fn read_node(client: &dyn ZkClient, path: &str) -> Result<Option<String>> {
    match client.data(path, false).await {
        Ok((data, _)) => Ok(Some(String::from_utf8(data)?)),
        Err(ZkError::NoNode(_)) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// `demo_a-0` is thread 0 of member `a`.
fn name_of(thread: &str) -> String {
    let member = thread.rsplit_once('-').map_or(thread, |(member, _)| member);
    let prefix = format!("{GROUP}_");
    member.strip_prefix(prefix.as_str()).unwrap_or(member).to_owned()
}
