//! The settings of members and producers, and those of TLS and SASL.
//!
//! Each setting is a property with Kafka's own name. Set it with a typed method, as text, from a file or from
//! the environment:
//!
//! ```
//! use kafka_troupe::ConsumerConfig;
//! use kafka_troupe::config::GroupProtocol;
//!
//! let config = ConsumerConfig::builder()
//!     .bootstrap_servers("kafka1:9093,kafka2:9093")
//!     .group_id("billing")
//!     .group_protocol(GroupProtocol::Consumer)
//!     .property("client.rack", "eu-west-1a")
//!     .env("KAFKA") // KAFKA_CLIENT_ID sets client.id, and so on
//!     .build()?;
//! # Ok::<(), kafka_troupe::config::ConfigErrors>(())
//! ```
//!
//! The guides list [every property](crate::guide::configuration), and explain
//! [security](crate::guide::security) and the [syntax of files](crate::guide::input_files).

pub use kafka_troupe_proto::ConnectString;
pub use kafka_troupe_proto::config::{
    AssignmentStrategy, Assignor, BootstrapServers, ConsumerConfigBuilder, Coordination, Credentials,
    GroupIds, GroupProtocol, InternalTopicsPeers, IsolationLevel, KerberosConfig, OAuthConfig, OAuthToken,
    OffsetReset, OffsetsStorage, Parsed, ProducerConfig, ProducerConfigBuilder, Properties, PropertyNotice,
    RoundRobinPeers, SaslConfig, Secret, SecurityConfig, SecurityProtocol, ServerAddress, Store, StoreSource,
    TlsConfig, TlsVersion, TokenCallback, TokenEndpoint, TokenSource, TopicPartitioners, ZooKeeperSasl,
    ZooKeeperSecurity,
};

#[doc(no_inline)]
pub use crate::ConsumerConfig;
#[doc(no_inline)]
pub use crate::error::ConfigErrors;
