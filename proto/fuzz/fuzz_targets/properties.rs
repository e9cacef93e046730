#![no_main]
//! Properties files. No bytes cause a panic, `check_file` agrees with the parser, and TLS is never dropped.

use kafka_troupe_proto::config::{
    ConsumerConfig, check_file, java_properties, properties, security_properties,
};
use libfuzzer_sys::fuzz_target;

const STARTS: [&str; 4] = [
    "",
    "security.protocol=SASL_SSL\nzookeeper.client.secure=true",
    "security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\nsasl.username=u\nsasl.password=p",
    "security.protocol=SASL_SSL\nsasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url=https://a\n\
     sasl.oauthbearer.client.id=c\nsasl.oauthbearer.client.secret=s",
];

/// Keeps the input from reading files or the environment.
const END: &str = "config.providers=v\nconfig.providers.v.class=None\njava.security.auth.login.config=";

fuzz_target!(|data: &[u8]| {
    let [start, data @ ..] = data else { return };
    let _ = java_properties::decode(data);
    // Each byte that is not UTF-8 stands for a known key, which a fuzzer would rarely find.
    let keys: Vec<_> = properties().chain(security_properties()).map(|it| it.key).collect();
    let mut text =
        format!("zookeeper.connect=z\ngroup.id=g\n{}\n", STARTS[usize::from(*start) % STARTS.len()]);
    for chunk in data.utf8_chunks() {
        text += chunk.valid();
        text.extend(
            chunk.invalid().iter().flat_map(|byte| ["\n", keys[usize::from(*byte) % keys.len()], "="]),
        );
    }
    let text = format!("{text}\n\n\n{END}");

    let parsed = ConsumerConfig::from_properties(&text);
    assert_eq!(check_file(&text).iter().all(|it| it.treatment.starts()), parsed.is_ok(), "{text:?}");
    let Ok(parsed) = parsed else { return };
    let protocol =
        java_properties::parse(&text).unwrap().into_iter().rfind(|(key, _)| key == "security.protocol");
    let protocol = protocol.map_or("PLAINTEXT".to_owned(), |(_, value)| value.trim().to_ascii_uppercase());
    assert_eq!(parsed.config.security.protocol().to_string(), protocol);
});
