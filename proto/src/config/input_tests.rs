//! Properties written for the Java consumer, saved by other editors, or not properties at all.

use super::*;

/// Reads a file that starts with `text`, and asserts that `check_file` comes to the same verdict.
fn read(text: &str) -> Result<Parsed, String> {
    let text = format!("{text}\nzookeeper.connect=zk\ngroup.id=g");
    let parsed = ConsumerConfig::from_properties_bytes(text.as_bytes());
    assert_eq!(check_file(&text).iter().all(|it| it.treatment.starts()), parsed.is_ok(), "{text}");
    parsed.map_err(|errors| errors.to_string())
}

fn warnings(text: &str) -> Vec<String> {
    read(text).unwrap().report.iter().map(ToString::to_string).collect()
}

#[test]
fn a_request_for_tls_or_sasl_never_ends_in_plain_text() {
    for text in [
        "\u{feff}security.protocol : sasl_ssl ",
        "security.protocol=PLAINTEXT\nsecurity.protocol=SSL",
        "consumer.security.protocol=SSL\nsecurity.protocol=SSL",
        "bootstrap.servers=SSL://a:1,OUTSIDE://b:2\nsecurity.protocol=SSL",
    ] {
        assert!(read(text).unwrap().config.security.tls.is_some(), "{text}");
    }
    for text in [
        "security.protocol=",
        "security.protocol=PLAINTEXTSASL",
        "security.protocol=${PROTOCOL}",
        "KAFKA_SECURITY_PROTOCOL=SSL",
        "consumer.security.protocol=SSL",
        "securty.protocol=SASL_PLAINTEXT",
        "bootstrap.servers=a:1,SASL_SSL://b:2",
        "bootstrap.servers=SASL_SSL://b:2\nsecurity.protocol=SASL_PLAINTEXT",
    ] {
        assert!(read(text).expect_err(text).contains("security.protocol"), "{text}");
    }
}

#[test]
fn plain_text_is_accepted_quietly_and_unused_credentials_with_a_warning() {
    let plain = "security.protocol=SSL\nsecurity.protocol=plaintext\nzookeeper.client.secure=false";
    assert_eq!(warnings(plain), [""; 0]);
    assert!(warnings("security.protocol=PLAINTEXT\nssl.truststore.location=/a")[0].contains("unencrypted"));
    assert_eq!(warnings("producer.security.protocol=SSL").len(), 1, "it configures another client");
}

#[test]
fn the_java_name_of_auto_commit_applies_unless_the_old_name_is_set() {
    for (text, enabled, warning) in [
        ("enable.auto.commit=false", false, "is applied as auto.commit.enable"),
        ("enable.auto.commit=false\nauto.commit.enable=true", true, "is ignored"),
        ("auto.commit.enable=false\nenable.auto.commit=yes", false, "is ignored"),
    ] {
        assert_eq!(read(text).unwrap().config.auto_commit_enable, enabled, "{text}");
        assert!(warnings(text)[0].contains(warning), "{text}");
    }
    let strict = ConsumerConfig::builder().zookeeper_connect("zk").group_id("g").strict();
    assert!(strict.property("enable.auto.commit", "false").build().is_ok(), "it has an effect");
}

#[test]
fn letter_case_of_keywords_and_invisible_characters_do_not_matter() {
    let text = "auto.commit.enable=False\n\u{feff}auto.offset.reset=By_Duration:PT1H\n\
                \u{a0}partition.assignment.strategy\u{a0}=RoundRobin";
    let clean = text.to_lowercase().replace(['\u{feff}', '\u{a0}'], "");
    assert_eq!(read(text).unwrap().config, read(&clean).unwrap().config);
}

/// Reads a file that ends with `bytes`, which begin in line 2.
fn read_bytes(bytes: &[u8]) -> Result<Parsed, String> {
    let file = [b"bootstrap.servers=b:1\n", bytes].concat();
    ConsumerConfig::from_properties_bytes(&file).map_err(|errors| errors.to_string())
}

fn utf16(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

#[test]
fn a_comment_in_another_encoding_changes_no_value() {
    let file = [&b"# f\xfcr\n"[..], "group.id=bücher".as_bytes()].concat();
    assert_eq!(read_bytes(&file).unwrap().config.group_id, "bücher");
}

#[test]
fn a_value_in_another_encoding_is_refused_and_not_shown() {
    let windows_1251 = b"group.id=\xe7\xe0\xea\xe0\xe7\xfb";
    let latin_1 = b"sasl.password=hunter\xe9\ngroup.id=g";

    for file in [&windows_1251[..], latin_1] {
        let error = read_bytes(file).unwrap_err();
        assert!(error.starts_with("line 2 is not valid UTF-8") && error.ends_with("as UTF-8"), "{error}");
        assert!(!error.contains("hunter"), "{error}");
    }
}

#[test]
fn utf_16_needs_its_byte_order_mark() {
    let text = "group.id=заказы\r\nbootstrap.servers=b:1\r\n";

    let marked = ConsumerConfig::from_properties_bytes(&utf16(&format!("\u{feff}{text}")));
    assert_eq!(marked.unwrap().config.group_id, "заказы");

    let error = ConsumerConfig::from_properties_bytes(&utf16(text)).unwrap_err().to_string();
    assert!(error.starts_with("line 1 is not valid UTF-8"), "{error}");
}

#[test]
fn an_8_bit_line_that_was_appended_to_utf_16_is_refused() {
    let start = utf16("\u{feff}zookeeper.connect=zk\r\ngroup.id=g\r\n");

    // An even number of bytes is valid UTF-16, and an odd number is not.
    for line in ["security.protocol=SSL\n", "security.protocol=SSL\r\n", "security.protocol=SASL_SSL"] {
        let file = [&start, line.as_bytes()].concat();
        let error = ConsumerConfig::from_properties_bytes(&file).expect_err(line).to_string();
        assert!(error.contains("line 3") && error.contains("UTF-16"), "{error}");
    }
    assert!(read("größe=\ntitle=Größe\nflag").is_ok());
}

#[test]
fn a_secret_in_another_file_is_refused_only_if_its_own_encoding_is_wrong() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().display().to_string().replace('\\', "/");
    let login = "security.protocol=SASL_SSL\nsasl.mechanism=PLAIN";
    let jaas = "KafkaClient { org.apache.kafka.common.security.plain.PlainLoginModule required \
                username=u password=\"%\"; };";

    for (setting, content) in [
        (format!("sasl.username=u\nsasl.password=${{file:{path}/secret:key}}"), "# §\nkey=%"),
        (format!("sasl.username=u\nsasl.password=${{directory:{path}:secret}}"), "%\n"),
        (format!("java.security.auth.login.config={path}/secret"), &format!("// §\n{jaas}")),
    ] {
        let password_of = |bytes: Vec<u8>| {
            std::fs::write(folder.path().join("secret"), bytes).unwrap();
            let sasl = read(&format!("{login}\n{setting}"))?.config.security.sasl;
            let Some(SaslConfig::Plain(user)) = sasl else { panic!("{setting}") };
            Ok::<_, String>(user.password.expose().to_owned())
        };
        let with = |password| content.replace('%', password);
        let latin_1 = |text: String| text.chars().map(|c| c as u8).collect();

        assert_eq!(password_of(latin_1(with("hunter"))).unwrap(), "hunter");
        assert_eq!(password_of(utf16(&format!("\u{feff}{}", with("hunteré")))).unwrap(), "hunteré");
        for bytes in [latin_1(with("hunteré")), utf16(&with("hunter"))] {
            let error = password_of(bytes).expect_err(&setting);
            assert!(error.contains("save it as UTF-8") && !error.contains("hunter"), "{error}");
        }
    }
}

#[test]
fn errors_name_their_cause() {
    for (text, cause) in [
        ("enable.auto.commit=no", "`enable.auto.commit`: \"no\""),
        ("auto.offset.reset=\"smallest\"", "remove the quotes"),
        ("fetch.min.bytes=1 # low", "a line of its own"),
        ("client.id=c\nk\0=\0v\0", "line 2 is not valid UTF-8"),
        ("socket.timeout.ms=50", "fetch.wait.max.ms"),
    ] {
        assert!(read(text).expect_err(text).contains(cause), "{text}");
    }
}

#[test]
fn other_kinds_of_file_are_refused_but_an_applications_own_keys_are_not() {
    let file =
        |line: &str| (0..100).map(|n| format!("{}\n", line.replace('%', &n.to_string()))).collect::<String>();
    for line in ["2026-01-01T10:00:% started", "INFO: step %", "ts=% level=info", "{\"n\":%}", "a.b,%,5"] {
        let error = decode(&(file(line) + "group.id = g")).expect_err(line);
        assert!(error.starts_with("this is not a properties file") && error.contains("with line"), "{error}");
    }
    for line in ["db.pool.% 5", "key%: v", "%=v", "group.id=g%", "# %"] {
        assert!(decode(&file(line)).is_ok(), "{line}");
    }
    for secret in ["{\"password\": \"hunter2\"}", "hunter2\n"] {
        assert!(!decode(secret).unwrap_err().contains("hunter2"));
    }
    assert!(decode(&"a.b=1\n".repeat(10_001)).unwrap_err().contains("limit of 10000 properties"));
}

#[test]
fn a_backslash_that_librdkafka_would_keep_causes_a_warning() {
    let login = "security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\nsasl.username=u\nsasl.password=p\n";
    for line in [
        r"sasl.username=CORP\app",
        r"sasl.username=CORP\tom",
        r"sasl.password=a\\\$b",
        r"ssl.ca.location=C:\ca.pem",
    ] {
        let (text, key) = (format!("{login}{line}"), line.split_once('=').unwrap().0);
        assert_eq!(warnings(&text), [format!("Property {key} lost a backslash: {}", errors::BACKSLASH)]);
        assert!(check_file(&text)[4].note.ends_with(r"write \\"), "{line}");
        let strict = ConsumerConfig::builder().bootstrap_servers("b:1").group_id("g").strict();
        assert!(strict.properties(&text).build().is_ok(), "the property has an effect");
    }
    let note = &check_file("ssl.truststore.location=C:\\ca.pem\nsecurity.protocol=PLAINTEXT")[0].note;
    assert!(note.contains("unencrypted") && note.ends_with(r"write \\"), "{note}");
    assert!(read(&format!(r"{login}sasl.username=CORP\user")).unwrap_err().contains(r"write \\"));
    let advised =
        read(&format!("{login}sasl.username=CORP\\\\app\nsasl.password=\\u00e9\\=\\:\\\n  a")).unwrap();
    let Some(SaslConfig::Plain(user)) = advised.config.security.sasl else { panic!() };
    assert_eq!((&*user.username, user.password.expose(), advised.report), (r"CORP\app", "é=:a", vec![]));
}

#[test]
fn a_frameworks_prefix_gets_the_name_to_write() {
    assert!(warnings("kafka.sasl.jaas.config=a")[0].ends_with("did you mean sasl.jaas.config?"));
    assert!(warnings("spring.kafka.consumer.group-id=a")[0].ends_with("did you mean group.id?"));
    assert_eq!(
        warnings("client.dns.lookup=resolve_canonical_bootstrap_servers_only"),
        [
            "Property client.dns.lookup is not valid: all addresses of a name are tried, and a bootstrap server is \
             never replaced by its canonical name"
        ]
    );
}

fn decode(text: &str) -> Result<String, String> {
    java_properties::decode(text.as_bytes()).map_err(|error| error.to_string())
}
