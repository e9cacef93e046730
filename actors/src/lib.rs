//! The actors of Troupe: mailboxes, sockets and timers around the pure decisions of `kafka-troupe-proto`.
//!
//! **This crate is internal, and has no public API.** Any release may change any of it. Applications use the
//! crate `kafka-troupe`, whose `docs/architecture.md` describes this one. To read about the actors, pass
//! `--document-private-items` to `cargo doc`.
#![deny(missing_docs)]
#![cfg_attr(docsrs, feature(doc_cfg))]

// The layers, from the bottom. Each imports only those before it, which `layer_tests` checks.
mod base;

mod data;

mod clients;

mod services;

mod actors;

mod system;

#[cfg(feature = "chaos")]
#[doc(hidden)]
pub mod chaos;
#[cfg(test)]
mod layer_tests;
#[cfg(feature = "testkit")]
pub mod testkit;

/// The interface of a ZooKeeper client, for [`Builder::connector`](consumer_system::Builder::connector), and
/// its errors.
pub mod zookeeper {
    pub use crate::zk_session::port::*;
    pub use crate::zk_session::{
        SessionConfig, SessionEpoch, ZOOKEEPER_LOG_FILTER, ZkCall, ZkError, ZooKeeperAsync,
    };
}

/// The client of a schema registry, with the decoders and encoders of Protobuf and JSON Schema.
#[cfg(feature = "registry")]
pub mod schema_registry {
    pub use crate::services::json_schema::CheckedJson;
    #[cfg(feature = "json-schema")]
    pub use crate::services::json_schema::{JsonEncoder, JsonSubject};
    #[cfg(feature = "protobuf")]
    pub use crate::services::protobuf::{CheckedProtobuf, IndexCounting, ProtobufEncoder, ProtobufSubject};
    #[cfg(any(feature = "avro", feature = "json-schema", feature = "protobuf"))]
    pub use crate::services::schema_registry::subject::Subject;
    pub use crate::services::schema_registry::{Nullable, OnEncryption, Registry, RegistryError};

    /// What the console consumer needs to print a record without generated code.
    #[doc(hidden)]
    pub mod console {
        #[cfg(feature = "avro")]
        pub use crate::services::avro::decoder::avro_decoder;
        #[cfg(feature = "protobuf-json")]
        pub use crate::services::protobuf::MessagePrinter;
        #[cfg(feature = "protobuf")]
        pub use crate::services::protobuf::{Indexing, parse_file};
        pub use crate::services::schema_registry::{Format, FormatDetector};
    }
}

pub use data::record::{batch as record_batch, decoder};
#[cfg(feature = "avro")]
pub use services::avro;
#[cfg(feature = "state")]
pub use services::state;
pub use services::{admin, rebalance_listener};
pub use system::consumer_system;
pub(crate) use system::subscription;

pub use broker_connection::{ConnectOptions, Transport};
pub use consumer_system::{ConsumerHandle, ConsumerSystem, Offsets, ShutdownOutcome, StartError};
pub use data::record::{
    ConsumeError, Gathered, HandlerError, HandlerResult, Header, MarkError, MarkedError, Record, RecordId,
    TimestampType,
};
pub use dead_letters::{DeadLetterError, DeadLetterProblem};
pub use decoder::DecodeError;
pub use fetcher_manager::BrokerAddress;
pub use group_view::GroupViewError;
pub use offset_committer::{CommitError, CommitOutcome, CommittedOffset, ToCommit};
pub use record_batch::RecordBatch;
pub use services::writer::{
    Delivery, Output, OutputError, OutputStatus, TransactionStatus, Undelivered, Written,
};
pub use stream_queue::{
    AckToken, AckTokenError, Attach, BlockingStream, DecodedStream, Flush, KafkaStream, PartitionClaim,
    PullError, ReadOptions, Receipt,
};
pub use subscription::{Reply, ReplyStream, Subscription, on_runtime, on_runtime_cloned};
pub use system::producer::{Producer, ProducerStatus};
pub use system::stream_runtime::StreamRuntime;
pub use system::table::{Table, TableBuilder, TableError, TableProblem};

#[doc(hidden)]
pub use base::platform::{Signals, terminal};
#[cfg(feature = "http-client")]
#[doc(hidden)]
pub use clients::http::dashboard::RemoteDashboard;

// The actors and their parts, which tests start on their own.
#[doc(hidden)]
pub use actors::{fetcher_manager, offset_committer, stream_queue, zk_session};
#[doc(hidden)]
pub use base::supervise;
#[doc(hidden)]
pub use clients::broker_connection;
#[doc(hidden)]
pub use data::{lease, registry};
pub(crate) use services::dead_letters;
#[doc(hidden)]
pub use services::topic_metadata;
pub(crate) use system::group_view;
