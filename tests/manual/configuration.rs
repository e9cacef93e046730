//! Generates the tables of the configuration page from the properties, and from a configuration of each kind of group.

use std::collections::{BTreeMap, BTreeSet};

use kafka_troupe_proto::config::{
    ConsumerConfig, Effect, Parsed, Property, PropertyNotice, Treatment, check_file, producer_properties,
    properties, registry_properties, security_properties,
};

use super::{assert_generated, read};

/// The sections of the page, each with its keys.
const SUBJECTS: &[(&str, &str)] = &[
    (
        "Cluster and group",
        "bootstrap.servers zookeeper.connect troupe.coordination group.id troupe.former.group.ids client.id \
         consumer.id partition.assignment.strategy socket.timeout.ms",
    ),
    (
        "Offsets",
        "auto.offset.reset troupe.new.partitions.reset auto.commit.enable auto.commit.interval.ms \
         offsets.commit.max.retries offsets.channel.backoff.ms offsets.channel.socket.timeout.ms",
    ),
    (
        "Handlers and shutdown",
        "troupe.drain.timeout.ms troupe.shutdown.timeout.ms troupe.handler.stuck.ms troupe.actions.dead.letter.topic \
         enable.auto.offset.store troupe.pull.max.open.records consumer.timeout.ms \
         troupe.share.max.records",
    ),
    (
        "Output",
        "compression.type partitioner troupe.output.linger.ms troupe.output.max.bytes troupe.output.batch.max.bytes \
         troupe.output.record.max.bytes",
    ),
    (
        "Transactions",
        "troupe.exactly.once isolation.level troupe.transaction.interval.ms transaction.timeout.ms \
         troupe.transactional.id.prefix",
    ),
    (
        "Broker groups",
        "group.protocol session.timeout.ms heartbeat.interval.ms max.poll.interval.ms group.instance.id \
         group.remote.assignor",
    ),
    (
        "ZooKeeper groups",
        "zookeeper.session.timeout.ms zookeeper.connection.timeout.ms zookeeper.sync.time.ms offsets.storage \
         dual.commit.enabled rebalance.max.retries rebalance.backoff.ms troupe.roundrobin.peers \
         troupe.internal.topics.peers",
    ),
    (
        "Topics and metadata",
        "troupe.allow.missing.topics troupe.input.partitioners exclude.internal.topics metadata.max.age.ms \
         troupe.filter.max.age.ms refresh.leader.backoff.ms",
    ),
    (
        "Fetching",
        "troupe.queued.max.bytes queued.max.message.chunks fetch.message.max.bytes troupe.fetch.response.max.bytes \
         troupe.fetch.adaptive.max.bytes num.consumer.fetchers fetch.min.bytes \
         fetch.wait.max.ms client.rack check.crcs troupe.decompressed.batch.max.bytes",
    ),
];

/// The values of `troupe.coordination`.
const KINDS: [&str; 5] = ["kafka", "zookeeper", "bridge", "share", "none"];

/// The properties that a kind of group may require, each with a value.
const ADDRESSES: [(&str, &str); 3] =
    [("bootstrap.servers", "broker:9092"), ("zookeeper.connect", "zookeeper:2181"), ("group.id", "billing")];

/// A property, the field that holds it, and its value in a configuration.
type Varying = (&'static str, &'static str, fn(&ConsumerConfig) -> String);

/// The properties whose default depends on the kind of group.
const VARYING: [Varying; 9] = [
    ("client.id", "client_id", |it| it.client_id.replace("billing", "group.id")),
    ("partition.assignment.strategy", "assignors", |it| match it.zookeeper() {
        Some(_) => it.partition_assignment_strategy.to_string(),
        None => it.assignors[0].to_string(),
    }),
    ("auto.offset.reset", "auto_offset_reset", |it| it.auto_offset_reset.to_string()),
    ("isolation.level", "isolation_level", |it| it.isolation_level.to_string()),
    ("auto.commit.interval.ms", "auto_commit_interval", |it| it.auto_commit_interval.as_millis().to_string()),
    ("troupe.drain.timeout.ms", "drain_timeout", |it| it.drain_timeout.as_millis().to_string()),
    ("offsets.storage", "offsets_storage", |it| it.offsets_storage.to_string()),
    ("dual.commit.enabled", "dual_commit_enabled", |it| it.dual_commit_enabled.to_string()),
    ("troupe.filter.max.age.ms", "filter_max_age", |it| it.filter_max_age.as_millis().to_string()),
];

/// The formats that a property's name or default already shows.
const EVIDENT: &[&str] = &[
    "milliseconds",
    "bytes",
    "count",
    "true or false",
    "name",
    "secret",
    "path",
    "text",
    "URL",
    "host",
    "port",
];

/// A configuration of this kind with all addresses, in which `key` has this value, or none.
fn configured(kind: &str, key: &str, value: Option<&str>) -> Option<Parsed> {
    let others =
        ADDRESSES.into_iter().chain([("troupe.coordination", kind)]).filter(|(other, _)| *other != key);
    ConsumerConfig::from_pairs(others.chain(value.map(|value| (key, value)))).ok()
}

fn defaults(kind: &str) -> ConsumerConfig {
    configured(kind, "", None).unwrap().config
}

fn is_ignored(kind: &str, key: &str, value: &str) -> bool {
    configured(kind, key, Some(value)).expect(key).report.iter().any(|notice| match notice {
        PropertyNotice::NotActedOn { key: ignored, .. } => *ignored == key,
        PropertyNotice::NotValid { key: unknown } => unknown == key,
        _ => false,
    })
}

fn table_of_kinds() -> String {
    let mut table =
        format!("| `troupe.coordination` | `{}` |\n|---{}|\n", KINDS.join("` | `"), "|---".repeat(5));
    let mut row = |key: &str, cells: [String; 5]| table += &format!("| `{key}` | {} |\n", cells.join(" | "));
    for (key, value) in ADDRESSES {
        let need = |kind| match configured(kind, key, None) {
            None => "required",
            // It is ignored only beside `bootstrap.servers`, which this kind does not require.
            Some(_) if kind == "none" && key == "zookeeper.connect" => "optional",
            Some(_) if is_ignored(kind, key, value) => "ignored",
            Some(_) => "optional",
        };
        row(key, KINDS.map(|kind| need(kind).to_owned()));
    }
    for (key, _, value_in) in VARYING {
        let default = |kind| Some(value_in(&defaults(kind))).filter(|value| !is_ignored(kind, key, value));
        row(key, KINDS.map(|kind| default(kind).unwrap_or_else(|| "ignored".to_owned())));
    }
    table
}

/// Drops a last sentence that states a default. The API reference needs it, but this page has the table of kinds.
fn without_default(about: &str) -> &str {
    let last_sentence = about.rfind(". ").map_or(0, |end| end + 1);
    let (others, last) = about.split_at(last_sentence);

    if last.contains("the default is") { others } else { about }
}

fn section<'a>(title: &str, properties: impl Iterator<Item = &'a Property>) -> String {
    let mut section = format!("\n## {title}\n\n| Property | Default | Description |\n|---|---|---|\n");
    for Property { key, unit, default, about, .. } in properties {
        let varies = ADDRESSES.iter().any(|it| it.0 == *key) || VARYING.iter().any(|it| it.0 == *key);
        // the table of properties has the defaults of a ZooKeeper group
        let default = match (varies && !default.contains("ZooKeeper"), default.contains(' ')) {
            (false, _) => (*default).to_owned(),
            (true, false) => "by kind".to_owned(),
            (true, true) => format!("by kind; with ZooKeeper, {default}"),
        };
        let about = if varies { without_default(about) } else { about };
        let unit = if EVIDENT.contains(unit) { String::new() } else { format!(" ({unit})") };
        section += &format!("| `{key}`{unit} | {default} | {about} |\n");
    }
    section
}

fn tables_of_members() -> String {
    let mut applied =
        BTreeMap::from_iter(properties().filter(|it| it.effect == Effect::Full).map(|it| (it.key, it)));
    let mut text = format!("\n## Defaults by kind of group\n\n{}", table_of_kinds());
    for (title, keys) in SUBJECTS {
        text += &section(title, keys.split_whitespace().map(|key| applied.remove(key).expect(key)));
    }
    assert!(applied.is_empty(), "add {:?} to SUBJECTS", applied.keys());
    text += &section("Security", security_properties());
    text += &section("Schema registry", registry_properties());
    text += "\n## Ignored properties of the Scala consumer\n\n| Property | Reason |\n|---|---|\n";
    let ignored = Vec::from_iter(properties().filter(|it| it.effect == Effect::None));
    for alike in ignored.chunk_by(|one, other| one.about == other.about) {
        let keys = Vec::from_iter(alike.iter().map(|it| it.key)).join("`, `");
        let in_broker_group =
            check_file(&format!("{}={}\nbootstrap.servers=b", alike[0].key, alike[0].default));
        let scope =
            if in_broker_group[0].treatment == Treatment::NotNeeded { "" } else { ", only with ZooKeeper" };
        text += &format!("| `{keys}`{scope} | {} |\n", alike[0].about);
    }
    text
}

/// The keys that a producer applies or refuses. Its warnings explain the others.
fn table_of_producers() -> String {
    let rows =
        Vec::from_iter(producer_properties().filter(|(_, treatment)| !treatment.starts_with("Warning")));
    let mut table = "\n| Property | Treatment |\n|---|---|\n".to_owned();
    for alike in rows.chunk_by(|one, other| one.1 == other.1) {
        let keys = Vec::from_iter(alike.iter().flat_map(|(keys, _)| keys.split_whitespace())).join("`, `");
        table += &format!("| `{keys}` | {} |\n", alike[0].1);
    }
    table
}

#[test]
fn the_configuration_page_lists_the_property_table() {
    let mut page = read("docs/configuration.md");
    for (source, text) in [("property table", tables_of_members()), ("producer's keys", table_of_producers())]
    {
        let mark = format!("<!-- generated from the {source} -->\n");
        let start = page.find(&mark).unwrap() + mark.len();
        let end = start + page[start..].find("<!-- end of the generated part -->").unwrap();
        page.replace_range(start..end, &(text + "\n"));
    }
    assert_generated("docs/configuration.md", &page);
}

#[test]
fn no_other_default_depends_on_the_kind_of_group() {
    let fields = |kind| {
        let text = format!("{:#?}", defaults(kind)).replace("\n        ", "").replace("\n    ]", "");
        Vec::from_iter(
            text.lines()
                .filter_map(|line| line.split_once(": "))
                .map(|(field, value)| (field.trim().to_owned(), value.to_owned())),
        )
    };
    let of_brokers = fields("kafka");
    let differing = KINDS.into_iter().flat_map(fields).filter(|field| !of_brokers.contains(field));
    let mut unlisted = BTreeSet::from_iter(differing.map(|(field, _)| field));
    unlisted.retain(|field| VARYING.iter().all(|it| it.1 != field));
    let expected = ["coordination", "group_id", "has_default_assignors", "zookeeper_connect"];
    assert_eq!(Vec::from_iter(unlisted), expected);
}
