//! The targets of log lines whose code has moved since their release.
//!
//! A line's target is its module's path by default, and applications filter by it, as with
//! `RUST_LOG=kafka_troupe_actors::system::consumer_system::stalls=off`. A line that moves therefore names its
//! old target.

#[cfg(feature = "registry")]
pub(crate) const AVRO_QUERY: &str = "kafka_troupe_actors::services::avro::query";
#[cfg(feature = "registry")]
pub(crate) const AVRO_REGISTRY: &str = "kafka_troupe_actors::services::avro::registry";
pub(crate) const WRITER_BUFFER: &str = "kafka_troupe_actors::services::writer::buffer";

pub(crate) const ENDED_ACTOR: &str = "kafka_troupe_actors::actors::stream_queue::failure::ended_actor";
pub(crate) const FAILING: &str = "kafka_troupe_actors::actors::stream_queue::failure::failing";
pub(crate) const HOSTED: &str = "kafka_troupe_actors::actors::stream_queue::delivery::sequential::hosted";
pub(crate) const PARTITION_ACTORS: &str =
    "kafka_troupe_actors::actors::stream_queue::delivery::partition_actors";
pub(crate) const PARTITION_ACTOR_LOADING: &str =
    "kafka_troupe_actors::actors::stream_queue::delivery::partition_actors::loading";
pub(crate) const SEQUENTIAL_FAILED: &str =
    "kafka_troupe_actors::actors::stream_queue::delivery::sequential::failed";
#[cfg(feature = "state")]
pub(crate) const STATEFUL: &str = "kafka_troupe_actors::actors::stream_queue::delivery::sequential::stateful";
#[cfg(feature = "state")]
pub(crate) const STATEFUL_TIMERS: &str =
    "kafka_troupe_actors::actors::stream_queue::delivery::sequential::stateful::timers";
pub(crate) const UNREADABLE: &str = "kafka_troupe_actors::actors::stream_queue::failure::unreadable";

pub(crate) const ACTIONS: &str = "kafka_troupe_actors::system::consumer_system::actions";
pub(crate) const BUILDER: &str = "kafka_troupe_actors::system::consumer_system::builder";
pub(crate) const FIRST_JOIN: &str = "kafka_troupe_actors::system::consumer_system::first_join";
pub(crate) const GIVEN_UP: &str = "kafka_troupe_actors::system::consumer_system::given_up";
pub(crate) const LAG: &str = "kafka_troupe_actors::system::consumer_system::lag";
pub(crate) const NAMED_TOPICS: &str = "kafka_troupe_actors::system::consumer_system::named_topics";
pub(crate) const PAUSING: &str = "kafka_troupe_actors::system::consumer_system::pausing";
pub(crate) const REJECTIONS: &str = "kafka_troupe_actors::system::consumer_system::rejections";
pub(crate) const REWINDING: &str = "kafka_troupe_actors::system::consumer_system::rewinding";
pub(crate) const SEEKING: &str = "kafka_troupe_actors::system::consumer_system::seeking";
pub(crate) const SETTLING: &str = "kafka_troupe_actors::system::consumer_system::settling";
pub(crate) const SKIPPING: &str = "kafka_troupe_actors::system::consumer_system::skipping";
pub(crate) const STALLS: &str = "kafka_troupe_actors::system::consumer_system::stalls";
pub(crate) const STUCK: &str = "kafka_troupe_actors::system::consumer_system::stuck";
