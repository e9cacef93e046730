use super::*;
use crate::config::old_consumer::{NEVER_ACTED_ON, SAME};

const BASE: &str = "zookeeper.connect=zk/kafka\ngroup.id=g\n";

fn found(text: &str, key: &str) -> CheckedProperty {
    let mut found: Vec<_> = check_file(text).into_iter().filter(|property| property.key == key).collect();
    assert_eq!(found.len(), 1, "{found:#?}");
    found.remove(0)
}

fn treatment(line: &str) -> (Treatment, String) {
    let found = check_file(&format!("{BASE}{line}"));
    assert_eq!(found.len(), 3, "{found:#?}");
    (found[2].treatment, found[2].note.clone())
}

fn starts(text: &str) -> bool {
    check_file(text).iter().all(|property| property.treatment.starts())
}

#[test]
fn each_property_has_its_line_and_its_treatment() {
    let text = "# a comment\nzookeeper.connect = zk:2181,\\\n    zk2:2181/kafka\n\n! another\ngroup.id:g\nsocket.timeout.ms 30000\n\
                fetch.max.bytes=1\nclient.rack=a\nexternal.key=1\nno.such.thing=1\n\\u0063lient.id=\\u0063\n";
    let seen = check_file(text);
    let seen: Vec<_> = seen
        .iter()
        .map(|it| (it.line.unwrap(), it.key.as_str(), it.value.as_deref().unwrap(), it.treatment))
        .collect();
    assert_eq!(
        seen,
        [
            (2, "zookeeper.connect", "zk:2181,zk2:2181/kafka", Treatment::ActedOnDifferently),
            (6, "group.id", "g", Treatment::ActedOn),
            (7, "socket.timeout.ms", "30000", Treatment::ActedOn),
            (8, "fetch.max.bytes", "1", Treatment::NotNeeded),
            (9, "client.rack", "a", Treatment::New),
            (10, "external.key", HIDDEN, Treatment::PassedOver),
            (11, "no.such.thing", HIDDEN, Treatment::Unknown),
            (12, "client.id", "c", Treatment::ActedOn),
        ]
    );
    assert!(starts(text));
}

#[test]
fn unknown_keys_get_advice() {
    for (line, note) in [
        ("zookeper.connect=z", "did you mean zookeeper.connect?"),
        ("kafka.Auto_Commit_Enable=true", "did you mean auto.commit.enable?"),
        ("fetch.max.wait.ms=1", "Java consumer property; use fetch.wait.max.ms"),
        ("zk.connect=z", "obsolete Kafka 0.7 property; use zookeeper.connect"),
        ("fetcher.backoff.ms=1", "obsolete Kafka 0.7 property with no replacement"),
        ("mirror.topics.whitelist=a", "MirrorMaker property; the old consumer ignores it too"),
        ("what.ever.it.is=1", "not a property of Troupe or the old consumer"),
    ] {
        assert_eq!(treatment(line), (Treatment::Unknown, note.to_owned()), "{line}");
        assert!(starts(&format!("{BASE}{line}")), "{line}");
    }
}

#[test]
fn errors_are_reported_at_their_line() {
    for (line, note) in [
        ("auto.commit.enable=yes", "\"yes\" is neither true nor false"),
        ("fetch.wait.max.ms=40000", "40000 ms is more than the 30000 ms of socket.timeout.ms"),
        ("rebalance.max.retries=0", "0 is less than 1"),
        ("socket.receive.buffer.bytes=big", "\"big\" is not a whole number"),
    ] {
        let (treatment, why) = treatment(line);
        assert_eq!(treatment, Treatment::Refused, "{line}");
        assert!(why.starts_with(note), "{line}: {why}");
        assert!(!starts(&format!("{BASE}{line}")), "{line}");
    }
    let broken = check_file(&format!("{BASE}a=\\u12\nclient.id=c"));
    assert_eq!((broken[2].line, broken[2].treatment), (Some(3), Treatment::Refused));
    assert!(broken[2].note.contains("escape needs"), "{}", broken[2].note);
    assert_eq!(broken[3].treatment, Treatment::ActedOn, "the following lines are still checked");
    assert_eq!(broken.len(), 4, "{broken:#?}");
}

#[test]
fn required_properties_that_are_missing_come_last() {
    let found = check_file("client.id=c\n");
    let missing: Vec<_> = found[1..].iter().map(|it| (it.line, it.key.as_str(), it.treatment)).collect();
    assert_eq!(
        missing,
        [(None, "zookeeper.connect", Treatment::Missing), (None, "group.id", Treatment::Missing)]
    );
    assert!(check_file("").len() == 2 && !starts(""));
}

#[test]
fn the_last_duplicate_key_applies() {
    let found = check_file(&format!("fetch.min.bytes=x\n{BASE}fetch.min.bytes=2\n"));
    let seen: Vec<_> = found.iter().map(|it| (it.line.unwrap(), it.treatment)).collect();
    assert_eq!(seen[0], (1, Treatment::Overridden));
    assert_eq!(seen[3], (4, Treatment::ActedOn));
    assert_eq!(found[0].note, "overridden by line 4");
    assert!(found.iter().all(|it| it.treatment.starts()));
}

#[test]
fn secrets_are_hidden() {
    let text = "zookeeper.connect=me:hunter2@zk/kafka\ngroup.id=g\nsasl.jaas.config=x hunter2;\nssl.key.password=hunter2\n\
                password=hunter2\nbootstrap.servers=me:hunter2@b:1,SASL://me:hunter2@b:1\n";
    let shown = format!("{:?}", check_file(text));
    assert!(!shown.contains("hunter2"), "{shown}");
    assert!(shown.contains("[hidden]@zk/kafka"), "{shown}");
}

/// A JAAS configuration over several lines, with a backslash missing at the end of one or another.
#[test]
fn secrets_of_a_broken_jaas_configuration_are_hidden() {
    let lines = [
        "sasl.jaas.config=",
        "  org.x.PlainLoginModule required",
        "  username=\"u\"",
        "  password=\"hunter2\";",
    ];
    for missing in 0..lines.len() {
        let ends = (0..lines.len()).map(|at| if at == missing { "\n" } else { " \\\n" });
        let text: String = lines.iter().zip(ends).map(|(line, end)| format!("{line}{end}")).collect();
        let checked = check_file(&format!("{BASE}{text}"));
        let shown = format!("{checked:?}");
        assert!(!shown.contains("hunter2") && shown.contains(HIDDEN), "{text}\n{shown}");
    }
    let shown =
        format!("{:?}", check_file("password\\=\"hunter2\";\nfetch.min.bytes=1 password=\"hunter2\"\n"));
    assert!(!shown.contains("hunter2"), "{shown}");
}

/// Everything that the check, the errors and the warnings say about a file.
fn everything_shown(text: &str) -> String {
    let builder = ConsumerConfig::builder().properties(text);
    let said = [builder.clone(), builder.clone().strict()].map(|builder| match builder.build_with_report() {
        Ok(parsed) => parsed.report.iter().map(ToString::to_string).collect(),
        Err(errors) => errors.to_string(),
    });
    format!("{:?} {said:?} {builder:?}", check_file(text))
}

/// Each secret is made of the pieces `qqq` and `zzz`. Lines break at every subset of the places that `|` marks.
#[test]
fn no_piece_of_a_secret_is_shown_wherever_its_line_breaks() {
    let secrets = [
        "qqqzzz",
        "qqq=zzz",
        "qqq:zzz",
        "qqq zzz",
        "qqq.zzz",
        "qqq.zzz=qqq",
        "Qqq.2/zzz==",
        "qqq@zzz",
        "zk.qqq",
        "external-qqq",
        r"qqq\uzzz",
        "qqq|zzz=qqq",
        "qqq |zzz qqq",
        "qqq|zzz.qqq",
    ];
    let settings = [
        "sasl.password=|%",
        "ssl.key.password|%",
        "db.password=|%",
        "sasl.jaas.config=a.PlainLoginModule required |username=\"u\" |password=|\"|%\";",
        "sasl.jaas.config=a.LoginModule required password|=|%;",
    ];
    for (setting, secret) in settings.iter().flat_map(|setting| secrets.map(|secret| (setting, secret))) {
        let whole = setting.replace("password|%", "password |%").replace('%', secret);
        let pieces: Vec<_> = whole.split('|').collect();
        for (breaks, end) in
            (0..1 << (pieces.len() - 1)).zip(["\n", "\\ \n", "\r\n\n# note\n  "].into_iter().cycle())
        {
            let ends = (0..).map(|at| if breaks >> at & 1 == 1 { end } else { "" });
            let text: String = pieces.iter().zip(ends).flat_map(|(piece, end)| [*piece, end]).collect();
            let shown =
                everything_shown(&format!("bootstrap.servers=b:1\ngroup.id=g\n{text}")).to_lowercase();
            assert!(!shown.contains("qqq") && !shown.contains("zzz"), "{text}\n{shown}");
        }
    }
}

#[test]
fn a_secret_is_hidden_without_its_key_and_in_the_value_of_another() {
    for text in [
        "#sasl.password=\nhunter2",
        "#sasl.password=\nhunter2=x",
        "#sasl.password=\nhunter=x",
        "! sasl.password = \n\nhunter x",
        "#sasl.password=\n# a remark\nhunter.a:x",
        "#sasl.jaas.config=a.B required password=\\\n\"hunter2\";",
        "registry.login=hunter2",
        "group.id=g\\\nsasl.password=hunter2",
        "client.id=c\\\nsasl.password=hunter2",
        "consumer.id=c/\\\nsasl.password=hunter2",
    ] {
        let shown = everything_shown(&format!("{BASE}{text}"));
        // a builder's `Debug` shows the names that it was given
        assert!(!shown.split("ConsumerConfigBuilder").next().unwrap().contains("hunter"), "{shown}");
    }
}

#[test]
fn unknown_keys_beside_a_secret_keep_their_names() {
    let text = "topic=a\nssl.key.password=\nsesion.timeout.ms=1\nsasl.password=p\nschema.registry.url=u\nacks=all\n\
         ssl.keystore.password=\nconfig.providers=env";
    let keys: Vec<_> = check_file(&format!("{BASE}{text}")).into_iter().skip(2).map(|it| it.key).collect();
    assert_eq!(keys, text.lines().map(|line| line.split_once('=').unwrap().0).collect::<Vec<_>>());
    let stray = found(&format!("{BASE}sasl.password=\nhunter2"), HIDDEN);
    assert!(stray.line == Some(4) && stray.note.contains("join it to the line before it"), "{stray:?}");
}

#[test]
fn an_invalid_setting_of_the_registry_is_noted_but_does_not_stop_a_consumer() {
    let url =
        found(&format!("{BASE}schema.registry.url=https://me:hunter2,@registry"), "schema.registry.url");
    assert!(url.treatment.starts() && url.note.contains("expected URLs such as"), "{url:?}");
    assert!(!format!("{url:?}").contains("hunter2"));
}

#[test]
fn both_defaults_are_reported() {
    let text = format!("{BASE}fetch.max.bytes=1\nclient.rack=a\nfetch.min.bytes=1\nno=1");
    let defaults = |key| {
        let found = found(&text, key);
        (found.default, found.old_default)
    };
    assert_eq!(defaults("fetch.min.bytes"), (Some("1"), Some("1")));
    assert_eq!(defaults("fetch.max.bytes"), (None, Some("52428800")));
    assert_eq!(defaults("client.rack"), (Some("none"), None));
    assert_eq!(defaults("no"), (None, None));
}

/// The strings of `kafka.consumer.ConsumerConfig`, `kafka.utils.ZKConfig`, `kafka.metrics.KafkaMetricsConfig` and
/// `KafkaCSVMetricsReporter` that are keys, of 0.8.2.2, 0.9.0.1, 0.10.2.2, 0.11.0.3 and 1.1.1: they differ by
/// `fetch.max.bytes`, which came with 0.10.1.
const OF_THE_CLASSES: &str = "auto.commit.enable auto.commit.interval.ms auto.offset.reset client.id consumer.id \
    consumer.timeout.ms dual.commit.enabled exclude.internal.topics fetch.max.bytes fetch.message.max.bytes fetch.min.bytes \
    fetch.wait.max.ms group.id kafka.csv.metrics.dir kafka.csv.metrics.reporter.enabled kafka.metrics.polling.interval.secs \
    kafka.metrics.reporters mirror.consumer.numthreads mirror.topics.blacklist mirror.topics.whitelist num.consumer.fetchers \
    offsets.channel.backoff.ms offsets.channel.socket.timeout.ms offsets.commit.max.retries offsets.storage \
    partition.assignment.strategy queued.max.message.chunks rebalance.backoff.ms rebalance.max.retries \
    refresh.leader.backoff.ms socket.receive.buffer.bytes socket.timeout.ms zookeeper.connect \
    zookeeper.connection.timeout.ms zookeeper.session.timeout.ms zookeeper.sync.time.ms";

#[test]
fn every_key_of_the_old_consumers_classes_is_explained() {
    for key in OF_THE_CLASSES.split_whitespace() {
        let (treatment, note) = treated(key, Coordination::Zookeeper);
        match key.starts_with("mirror.") {
            true => assert_eq!(treatment, Treatment::Unknown, "{key}"),
            false => assert!(is_old(key), "{key}"),
        }
        assert!(treatment == Treatment::ActedOn || !note.is_empty(), "{key}");
        assert!(
            !note.contains("not a property of Troupe") && !note.contains("did you mean"),
            "{key}: {note}"
        );
    }
    assert_eq!(SAME.split(' ').count() + DIFFERENT.len() + 3, OF_THE_CLASSES.split_whitespace().count());
}

#[test]
fn the_old_keys_and_the_table_agree() {
    assert!(SAME.split(' ').all(|key| Known::in_table(key).is_some()));
    for (key, _) in DIFFERENT {
        assert_eq!(Known::in_table(key).unwrap().effect, Effect::Full, "{key}: the note belongs in `about`");
    }
    for (key, _) in NEVER_ACTED_ON {
        assert!(matches!(Known::of(key), Known::No), "{key} is now a known property");
    }
    for (key, what) in NEVER_ACTED_ON {
        for named in what.split(|c: char| c.is_whitespace() || c == ',').filter(|word| word.contains('.')) {
            assert!(properties().any(|property| property.key == named), "{key}: {named}");
        }
    }
}

#[test]
fn each_default_is_the_one_of_the_kind_of_group() {
    for (kind, key, value, default) in [
        ("zookeeper", "offsets.storage", "kafka", Some("zookeeper")),
        ("bridge", "offsets.storage", "kafka", Some("kafka")),
        ("bridge", "bootstrap.servers", "broker:9092", Some("required")),
        ("bridge", "auto.commit.interval.ms", "1000", Some("60000")),
        ("kafka", "client.id", "app", Some("group.id")),
        ("none", "client.id", "app", Some("troupe")),
        ("none", "auto.commit.interval.ms", "1000", Some("5000")),
        ("share", "auto.commit.interval.ms", "1000", None),
        ("share", "troupe.drain.timeout.ms", "1000", Some("20000")),
    ] {
        let text = format!("{BASE}troupe.coordination={kind}\n{key}={value}");
        assert_eq!(found(&text, key).default, default, "{key} with {kind}");
    }
}
