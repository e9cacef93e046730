//! The actors of Troupe: mailboxes, sockets and timers around the pure decisions of `kafka-troupe-proto`.
//!
//! **This crate is internal, and has no public API.** Any release may change any of it. Applications use the
//! crate `kafka-troupe`, whose `docs/architecture.md` describes this one. To read about the actors, pass
//! `--document-private-items` to `cargo doc`.
#![deny(missing_docs)]
#![allow(rustdoc::private_intra_doc_links, reason = ".ci/reference checks the pages that users read")]
#![cfg_attr(
    not(feature = "share"),
    allow(dead_code, unused_imports, reason = "lower layers have items that only a share group uses")
)]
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

/// The interface of a ZooKeeper client, which the tests and the demo implement, and its errors.
#[doc(hidden)]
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

pub use broker_connection::ConnectOptions;
#[doc(hidden)]
pub use broker_connection::Transport;
pub use consumer_system::{
    ConsumerHandle, ConsumerSystem, Offsets, ShutdownOutcome, SkipOutcome, StartError,
};
pub use data::record::{
    ConsumeError, Gathered, HandlerError, HandlerResult, Header, MarkError, MarkedError, Record, RecordId,
    TimestampType,
};
pub use decoder::DecodeError;
pub use offset_committer::{CommitError, CommitOutcome, CommittedOffset, ToCommit};
pub use record_batch::RecordBatch;
pub use services::dead_letters::{DeadLetterError, DeadLetterProblem};
pub use services::writer::{
    Delivery, Output, OutputError, OutputStatus, TransactionStatus, Undelivered, Written,
};
pub use stream_queue::{
    AckToken, AckTokenError, Attach, BlockingStream, DecodedStream, Flush, KafkaStream, PartitionClaim,
    PullError, ReadOptions, Receipt,
};
pub use system::group_view::GroupViewError;
pub use system::producer::{Producer, ProducerStatus};
pub use system::shared_actor::SharedActor;
pub use system::stream_runtime::StreamRuntime;
pub use system::subscription::{Reply, ReplyStream, Subscription, on_runtime, on_runtime_cloned};
pub use system::table::{Table, TableBuilder, TableError, TableProblem};

#[doc(hidden)]
pub use base::platform::{Signals, terminal};
#[cfg(feature = "http-client")]
#[doc(hidden)]
pub use clients::http::dashboard::RemoteDashboard;

// The actors and their parts, which tests start on their own.
#[doc(hidden)]
pub use {
    actors::{fetcher_manager, offset_committer, stream_queue, zk_session},
    base::supervise,
    clients::broker_connection,
    data::{lease, registry},
    services::topic_metadata,
};
