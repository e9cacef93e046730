//! Complete subscriptions and their validation.

use std::any::Any;
use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::collections::CollectTree;
use kafka_troupe_proto::producer::{TOPIC_NAME_RULE, is_topic_name};
use kafka_troupe_proto::zk::registration::Subscription;
use kafka_troupe_proto::zk::topic_filter::TopicFilter;
use kafka_troupe_proto::{LetterFormat, Then};

#[cfg(feature = "share")]
use crate::actors::share::Launch;
use crate::actors::stream_queue::{ExistingActor, HandlerFactory, Handling, Mode, RecordHost, Supervision};
use crate::base::actor_meter::NamedMeter;
#[cfg(feature = "state")]
use crate::services::state::StateSetup;

/// The longest delay that a subscription or a retry topic may have.
pub(super) const LONGEST_DELAY: Duration = Duration::from_secs(365 * 24 * 3_600);

/// A complete [`Subscription`](crate::Subscription), which has a handler or is pulled.
#[derive(Debug)]
#[must_use = "pass the subscription to Builder::subscription"]
pub struct Subscribed {
    pub(crate) topics: Topics,
    /// The number of streams.
    pub(crate) streams: u32,
    /// `None` if the streams are pulled.
    pub(crate) handler: Option<HandlerFactory>,
    /// For pulled streams, an `Arc<dyn Decoder<Output = T>>` and the name of `T`.
    pub(crate) decoder: Option<(Box<dyn Any + Send + Sync>, &'static str)>,
    /// Only `ack()` or a token acknowledges a pulled record.
    pub(crate) needs_acks: bool,
    /// Why the start must refuse the pulled streams.
    pub(super) refusal: Option<&'static str>,
    /// Set if the handler can serve a share group.
    #[cfg(feature = "share")]
    pub(crate) share: Option<Launch>,
    /// Set if the partitions have durable state.
    #[cfg(feature = "state")]
    pub(crate) state: Option<Arc<StateSetup>>,
}

impl Subscribed {
    pub(super) fn new(topics: Topics, streams: u32) -> Self {
        Self {
            topics,
            streams,
            handler: None,
            decoder: None,
            needs_acks: false,
            refusal: None,
            #[cfg(feature = "share")]
            share: None,
            #[cfg(feature = "state")]
            state: None,
        }
    }

    /// Adds a handler that needs whole partitions.
    pub(super) fn handled_by(self, handler: HandlerFactory) -> Self {
        Self { handler: Some(handler), ..self }
    }

    /// Adds a handler of single records, which can also serve a share group.
    pub(super) fn one_by_one(self, host: RecordHost, handling: Handling) -> Self {
        Self {
            #[cfg(feature = "share")]
            share: Some(Launch::creating(host.clone())),
            handler: Some(HandlerFactory::one_by_one(host, handling)),
            ..self
        }
    }

    /// Adds a supervised or attached actor, which can also serve a share group.
    pub(super) fn attached(self, actor: Arc<dyn ExistingActor>, handling: Handling) -> Self {
        Self {
            #[cfg(feature = "share")]
            share: Some(Launch::attaching(Arc::clone(&actor))),
            handler: Some(HandlerFactory::attached(actor, handling)),
            ..self
        }
    }
}

#[derive(Debug)]
pub(crate) enum Topics {
    Named(Vec<String>),
    Matching(TopicFilter),
}

impl Topics {
    /// The topic after which the streams are named; `None` for a filter.
    pub(crate) fn name(&self) -> Option<&str> {
        self.names().first().map(String::as_str)
    }

    /// The topics' names; empty for a filter.
    pub(crate) fn names(&self) -> &[String] {
        match self {
            Self::Named(topics) => topics,
            Self::Matching(_) => &[],
        }
    }
}

impl fmt::Display for Topics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Named(topics) if topics.len() == 1 => write!(f, "topic {}", topics[0]),
            Self::Named(topics) => write!(f, "topics {}", topics.join(", ")),
            Self::Matching(filter) if filter.is_white_list() => write!(f, "white list {}", filter.pattern()),
            Self::Matching(filter) => write!(f, "black list {}", filter.pattern()),
        }
    }
}

/// Checks that the subscriptions are valid, and that one member can have them all.
pub(crate) fn check(all: &[Subscribed], uses_zookeeper: bool) -> Result<(), String> {
    if all.is_empty() {
        return Err("no topic is subscribed to; add a subscription before calling start".to_owned());
    }
    check_topics(all, uses_zookeeper)?;

    for Subscribed { topics, streams, handler, refusal, .. } in all {
        if let Some(why) = refusal {
            return Err(format!("{topics}: {why}"));
        }
        if let Some(handler) = handler {
            check_handling(topics, handler.handling())?;
        }
        if *streams == 0 {
            return Err(format!("{topics}: at least one stream is needed"));
        }
    }

    // other members normalize the filter again, and none can rebalance if the result does not compile
    if let Some(Err(error)) = registered(all).topic_filter() {
        return Err(error.to_string());
    }
    Ok(())
}

fn check_handling(topics: &Topics, handling: &Handling) -> Result<(), String> {
    if let Some(why) = handling.refusal {
        return Err(format!("{topics}: {why}"));
    }

    if handling.supervision.as_ref().is_some_and(|supervision| supervision.is_stopped()) {
        return Err(format!("{topics}: its SharedActor has been stopped; start another"));
    }

    if handling.delay.is_some_and(|delay| delay > LONGEST_DELAY) {
        return Err(format!("{topics}: its delay exceeds 365 days; set a shorter one"));
    }

    if handling.timeout.is_some_and(|limit| limit.is_zero()) {
        return Err(format!("{topics}: a timeout of zero fails every call; set a positive timeout, or none"));
    }
    if handling.timeout.is_some() && handling.uncancellable {
        return Err(format!(
            "{topics}: a timeout cannot cancel this handler's calls; remove timeout, or use an async \
             closure, or use handle, handle_shared or attach_to with an actor that returns ResponseFuture or \
             ResponseActFuture"
        ));
    }

    if *handling.on_failure.on_rejection() == Then::StopStream {
        return Err(format!(
            "{topics}: rejected output stops only its own partition; pass Then::StopPartition, Skip or \
             DeadLetter to rejected_output"
        ));
    }
    if let Some((records, of)) = handling.on_failure.limit()
        && !(1..of).contains(&records)
    {
        return Err(format!(
            "{topics}: give_up_at_most({records}, {of}) is no share of the records; pass at least 1, and \
             fewer than the second number"
        ));
    }

    Ok(())
}

fn check_topics(all: &[Subscribed], uses_zookeeper: bool) -> Result<(), String> {
    let mut named = BTreeSet::new();
    let mut has_filter = false;

    for Subscribed { topics, .. } in all {
        match topics {
            Topics::Named(names) if names.is_empty() => {
                return Err("Subscription::topics has an empty list; name at least one topic".to_owned());
            }
            Topics::Named(names) => {
                for name in names {
                    check_name(name)?;

                    let is_new = named.insert(name);
                    if !is_new {
                        return Err(format!("topic {name} is subscribed to twice"));
                    }
                }
            }
            // Only the comma of a repetition is left in a filter's pattern.
            Topics::Matching(filter) if uses_zookeeper && filter.pattern().contains(',') => {
                return Err(format!(
                    "{topics}: in ZooKeeper, other members take each comma for `|`, and cannot read this \
                     filter; write a repetition without one, such as `aa?` for `a{{1,2}}`"
                ));
            }
            Topics::Matching(_) if uses_zookeeper && all.len() > 1 => {
                return Err(format!(
                    "{topics} cannot be combined with other subscriptions: a registration in ZooKeeper holds \
                     either named topics or one filter; add the others with ConsumerHandle::subscribe"
                ));
            }
            Topics::Matching(_) if has_filter => {
                return Err(format!(
                    "{topics}: a member has at most one filter; add this one with ConsumerHandle::subscribe"
                ));
            }
            Topics::Matching(_) => has_filter = true,
        }
    }

    Ok(())
}

/// Refuses a name that no topic can have, for which the member would wait for ever.
fn check_name(name: &str) -> Result<(), String> {
    let why = match name {
        "." | ".." => "Kafka allows no topic of this name",
        _ if !is_topic_name(name) => TOPIC_NAME_RULE,
        _ => return Ok(()),
    };

    Err(format!(
        "topic {name:?}: {why}; pass a pattern for whole names, such as feed-.*, to \
         Subscription::matching, and several names to Subscription::topics"
    ))
}

/// Checks that the subscriptions work with `troupe.exactly.once`.
///
/// Gathered batches must keep their order. Otherwise the offsets of a retried batch could enclose those of
/// another batch of the same partition, and a transaction would then take only a part of a batch's output.
pub(crate) fn check_transactional(all: &[Subscribed]) -> Result<(), String> {
    for Subscribed { topics, handler, .. } in all {
        if let Some(handler) = handler
            && let Mode::Gathered(gather) = handler.handling().mode
            && gather.allows_reordering()
        {
            return Err(format!(
                "{topics}: troupe.exactly.once commits a partition's batches in order; remove \
                 Gather::allow_reordering"
            ));
        }
    }
    Ok(())
}

/// Which subscription needs record headers when a record fails, and what to do if the brokers have none.
pub(crate) fn need_for_headers(all: &[Subscribed]) -> Option<String> {
    all.iter().find_map(|Subscribed { topics, handler, .. }| {
        let policy = &handler.as_ref()?.handling().on_failure;
        let has_spring_letters =
            policy.letter_format() == LetterFormat::Spring && policy.dead_letter_topics().next().is_some();

        let why = if !policy.stages().is_empty() {
            "remove the retry topics, which need the record headers of Kafka 0.11"
        } else if has_spring_letters {
            "use LetterFormat::Envelope, because Spring's letters need the record headers of Kafka 0.11"
        } else {
            return None;
        };
        Some(format!("{topics}: {why}"))
    })
}

/// The topics to which the subscriptions' failure policies may write dead letters, each once.
pub(crate) fn dead_letter_topics(all: &[Subscribed]) -> Vec<String> {
    let handlers = all.iter().filter_map(|subscribed| subscribed.handler.as_ref());
    let topics = handlers.flat_map(|handler| handler.handling().on_failure.dead_letter_topics());

    let distinct: BTreeSet<_> = topics.map(ToString::to_string).collect_tree();
    distinct.into_iter().collect()
}

/// The meter of the application's actor for one stream, if `subscribed` has such an actor. It is named after
/// the first of `all` that has this actor.
pub(crate) fn shared_actor_of(
    all: &[Subscribed],
    subscribed: &Subscribed,
    stream: u32,
) -> Option<NamedMeter> {
    let meter_of = |subscribed: &Subscribed| {
        let actor = subscribed.handler.as_ref()?.handling().shared_actor()?;
        Some(Arc::clone(&actor.meter))
    };
    let meter = meter_of(subscribed)?;

    let has_actor =
        |other: &&Subscribed| meter_of(other).is_some_and(|of_other| Arc::ptr_eq(&of_other, &meter));
    let first = all.iter().find(has_actor)?;

    // No topic has this name.
    let topic = first.topics.name().unwrap_or("*");
    let reports_restarts = std::ptr::eq(first, subscribed) && stream == 0;
    Some(NamedMeter { name: format!("actor/{topic}"), meter, reports_restarts })
}

/// The supervised actors of these handlers, each once.
pub(crate) fn supervised_actors<'a>(
    handlers: impl Iterator<Item = &'a HandlerFactory>,
) -> Vec<Arc<Supervision>> {
    let mut actors = Vec::new();
    for actor in handlers.filter_map(|handler| handler.handling().supervision.as_ref()) {
        if !actors.iter().any(|known| Arc::ptr_eq(known, actor)) {
            actors.push(Arc::clone(actor));
        }
    }
    actors
}

/// The subscription as it is registered in ZooKeeper. Named topics beside a filter are known only to the
/// streams.
pub(crate) fn registered(all: &[Subscribed]) -> Subscription {
    let mut stream_counts = Vec::new();
    for Subscribed { topics, streams, .. } in all {
        match topics {
            Topics::Named(names) => stream_counts.extend(names.iter().map(|name| (name.clone(), *streams))),
            Topics::Matching(filter) => return Subscription::matching(filter, *streams),
        }
    }

    Subscription::Static(stream_counts)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(topic: &str, streams: u32) -> Subscribed {
        Subscribed::new(Topics::Named(vec![topic.to_owned()]), streams)
    }

    fn matching(filter: TopicFilter, streams: u32) -> Subscribed {
        Subscribed::new(Topics::Matching(filter), streams)
    }

    fn white(filter: &str) -> TopicFilter {
        TopicFilter::white_list(filter).unwrap()
    }

    #[test]
    fn topics_by_name_or_one_filter() {
        let topics = [named("b", 1), named("a", 12)];
        check(&topics, true).unwrap();
        assert_eq!(registered(&topics), Subscription::Static(vec![("b".into(), 1), ("a".into(), 12)]));
        let filter = [matching(TopicFilter::black_list("a,b").unwrap(), 2)];
        check(&filter, true).unwrap();
        let black = Subscription::BlackList { filter: "a|b".into(), streams: 2 };
        assert_eq!(registered(&filter), black);
    }

    #[test]
    fn invalid_subscriptions_are_rejected_with_a_reason() {
        let refused = |all: &[Subscribed]| check(all, true).unwrap_err();
        assert_eq!(refused(&[]), "no topic is subscribed to; add a subscription before calling start");
        assert_eq!(refused(&[named("a", 0)]), "topic a: at least one stream is needed");
        assert_eq!(refused(&[matching(white("a.*"), 0)]), "white list a.*: at least one stream is needed");
        assert_eq!(refused(&[named("a", 1), named("a", 1)]), "topic a is subscribed to twice");
        for all in [
            [named("b", 1), matching(white("a.*"), 1)],
            [matching(white("a.*"), 1), named("b", 1)],
            [matching(white("a.*"), 1), matching(white("a.*"), 1)],
        ] {
            let why = refused(&all);
            assert!(why.starts_with("white list a.* cannot be combined with other subscriptions: "), "{why}");
        }
    }

    /// The pattern is valid until normalization trims the tab before the asterisk.
    #[test]
    fn a_filter_that_peers_could_not_read_is_refused() {
        let filter = [matching(white("'\t*'"), 1)];
        assert!(check(&filter, true).unwrap_err().contains("is not a regular expression"));
    }
}
