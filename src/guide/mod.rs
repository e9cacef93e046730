//! The manual. These modules hold no code.
//!
//! # A first path
//!
//! Read these in order.
//!
//! 1. [Tutorial](self::tutorial)
//! 2. [Handlers](self::handlers)
//! 3. [Actors](self::actors)
//! 4. [Failures, retries and dead letters](self::failures)
//! 5. [Delivery guarantees](self::guarantees)
//! 6. [Deployment](self::deployment)
//!
//! # Recipes
//!
//! | To | Read |
//! |---|---|
//! | Write results | [Writing to a database](self::database) · [Producing](self::producing) · [Exactly once](self::exactly_once) |
//! | Keep state | [Durable state](self::durable_state) · [Joins](self::joins) · [State per partition](self::state) |
//! | Read a topic as a table, a job or a queue | [Reading without a group, tables and jobs](self::tables) · [Share groups](self::share_groups) |
//! | Use a schema registry | [The schema registry](self::schema_registry) · [Protobuf](self::protobuf) · [JSON Schema](self::json_schema) · [Avro](self::avro) |
//! | Test, secure and trace a service | [Testing](self::testing) · [Security](self::security) · [Tracing](self::tracing) |
//! | Replace another client | [Migration](self::migration) · [For users of rdkafka](self::rdkafka) |
//! | Copy a whole program | [Examples](self::examples) |
//!
//! # Reference
//!
//! | For | Read |
//! |---|---|
//! | Handlers | [Ways to consume](self::ways_to_consume) · [Compiler errors](self::compiler_errors) |
//! | Groups | [Kinds of group](self::kinds_of_group) · [ZooKeeper groups](self::zookeeper_groups) · [Broker groups](self::broker_groups) |
//! | Settings | [Configuration](self::configuration) · [Input files](self::input_files) |
//! | Production | [Operations](self::operations) · [Metrics](self::metrics) · [Tools](self::tools) · [Replacing Kafka's scripts](self::old_scripts) |
//! | Terms | [Glossary](self::glossary) |
//!
//! # Only in the repository
//!
//! Some links in the guides lead here, because their targets are files of Troupe's repository:
//!
//! | Path | Contains |
//! |---|---|
//! | `README.md` | The first programs with their dependencies, and when to choose Troupe |
//! | `examples/` | Whole programs, and in `postgres` a service with a database |
//! | `benches/RESULTS.md` | The measured speed and memory, with their methods |
//! | `proto/schemas/` | The Protobuf schemas of dead letters and of the status |
//! | `docs/architecture.md` | How Troupe works inside |
//! | `docs/contributing.md` | How to run a local cluster and the tests |

/// Makes each page of `docs` a module, and its code a doctest.
///
/// A page links to another as `[text][page.md#heading]`, and ends with definitions that lead to the files.
/// The first definition of a link wins, so those of `links.md` replace them here. `docs/contributing.md` says
/// how both are generated.
macro_rules! guides {
    ($($(#[$attribute:meta])* $module:ident: $file:literal,)*) => {$(
        $(#[$attribute])*
        #[doc = ""]
        #[doc = include_str!("links.md")]
        #[doc = include_str!(concat!("../../docs/", $file))]
        pub mod $module {}
    )*};
}

guides! {
    /// Handlers as actix actors: supervision, actix-web, and finding the slow one.
    ///
    #[doc = include_str!("images.md")]
    actors: "actors.md",
    /// Avro keys and values, with a schema registry.
    avro: "avro.md",
    /// Groups that the brokers coordinate: the protocols, the lease and the limits of the guarantees.
    broker_groups: "broker-groups.md",
    /// Common slips that do not compile, with their messages and fixes.
    compiler_errors: "compiler-errors.md",
    /// Every property, with its default.
    configuration: "configuration.md",
    /// Writing records to PostgreSQL, so that a repeat is harmless.
    // Its code needs sqlx. A test compares it with that of the example `postgres` instead.
    #[cfg(not(doctest))]
    database: "database.md",
    /// Running a service in production: a checklist, containers, macOS and Windows.
    deployment: "deployment.md",
    /// Maps and timers that survive crashes and follow their partition.
    durable_state: "durable-state.md",
    /// Output and offsets in one transaction.
    exactly_once: "exactly-once.md",
    /// The programs that you can copy.
    examples: "examples.md",
    /// What happens to a record whose handler fails: retries, skips and dead letters.
    failures: "failures.md",
    /// The terms of this manual.
    glossary: "glossary.md",
    /// When offsets are committed, and which records a failure repeats.
    guarantees: "guarantees.md",
    /// The ways to consume: closures, actors, batches, concurrency and pulled streams.
    handlers: "handlers.md",
    /// Several topics in one actor with durable state.
    joins: "joins.md",
    /// The formats and limits of the files that you supply.
    input_files: "input-files.md",
    /// JSON keys and values that are checked against the schemas of a registry.
    json_schema: "json-schema.md",
    /// Which kind of group to choose, with the features of each and the brokers that it needs.
    kinds_of_group: "kinds-of-group.md",
    /// Every Prometheus series.
    metrics: "metrics.md",
    /// Moving a group between consumers, offset stores and clusters.
    migration: "migration.md",
    /// The commands that replace Kafka's scripts.
    old_scripts: "old-scripts.md",
    /// Health, status, routes, logs, alerts and troubleshooting.
    operations: "operations.md",
    /// Writing records, from a handler or with a producer.
    producing: "producing.md",
    /// Protobuf keys and values, with a schema registry.
    protobuf: "protobuf.md",
    /// What replaces each call of the crate rdkafka.
    rdkafka: "rdkafka.md",
    /// What Avro, Protobuf and JSON Schema share: connecting to a registry, encoders, and failures.
    schema_registry: "schema-registry.md",
    /// TLS, SASL and ACLs, for brokers and ZooKeeper.
    security: "security.md",
    /// A topic as a queue.
    share_groups: "share-groups.md",
    /// An actor with state for each partition.
    state: "state.md",
    /// Reading without a group, looking up keys in a topic, and jobs that end.
    tables: "tables.md",
    /// Testing an application without a broker.
    testing: "testing.md",
    /// The program `troupe`.
    tools: "tools.md",
    /// Traces across topics with OpenTelemetry: spans, links, propagators and baggage.
    tracing: "tracing.md",
    /// Builds a whole service, step by step.
    tutorial: "tutorial.md",
    /// Every way to consume, with its cost and features.
    ways_to_consume: "ways-to-consume.md",
    /// Groups that ZooKeeper coordinates, beside or instead of Kafka's Scala consumer.
    zookeeper_groups: "zookeeper-groups.md",
}

#[cfg(doctest)]
#[doc = include_str!("../../README.md")]
mod readme {}
