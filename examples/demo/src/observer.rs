//! Reads each partition's owner and committed offset from the servers, without joining the group.

use std::sync::Arc;

use kafka_troupe::TopicPartition;
use kafka_troupe::actors::zookeeper::{
    ConnectSpec, SessionConfig, SessionEpoch, ZkClient, ZkConnector, ZkError, ZooKeeperAsync,
};
use kafka_troupe::admin::KafkaAdmin;
use kafka_troupe::testkit::TestGroup;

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
        let spec = ConnectSpec::new(SessionEpoch(1), &SessionConfig::new(zookeeper.parse()?));
        Ok(Self::Zookeeper(ZooKeeperAsync.connect(spec, Arc::new(|_| {})).await?))
    }

    /// The owner's name, such as `a`, if the partition is owned.
    pub async fn owner(&self, partition: i32) -> Result<Option<String>> {
        let key = TopicPartition::new(TOPIC, partition);
        Ok(match self {
            Self::Zookeeper(client) => {
                let data = data(&**client, &format!("/consumers/{GROUP}/owners/{TOPIC}/{partition}")).await?;
                data.as_deref().map(name_of)
            }
            Self::Brokers(admin) => {
                let mut members = admin.describe(GROUP).await?.members.into_iter();
                members.find(|member| member.partitions.contains(&key)).map(|member| member.client_id)
            }
            Self::InMemory(group) => group.owner(TOPIC, partition).as_deref().map(name_of),
        })
    }

    /// The committed offset, if there is one.
    pub async fn committed(&self, partition: i32) -> Result<Option<i64>> {
        let key = TopicPartition::new(TOPIC, partition);
        Ok(match self {
            Self::Zookeeper(client) => {
                let data =
                    data(&**client, &format!("/consumers/{GROUP}/offsets/{TOPIC}/{partition}")).await?;
                data.map(|text| text.parse()).transpose()?.filter(|offset: &i64| *offset >= 0)
            }
            Self::Brokers(admin) => admin.committed(GROUP, None).await?.get(&key).map(|it| it.offset),
            Self::InMemory(group) => group.committed(TOPIC, partition),
        })
    }

    pub async fn close(&self) {
        if let Self::Zookeeper(client) = self {
            // the session ends with this process at the latest
            let _ = client.close().await;
        }
    }
}

async fn data(client: &dyn ZkClient, path: &str) -> Result<Option<String>> {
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
