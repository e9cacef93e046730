//! Security properties as users write them.

use std::panic::{RefUnwindSafe, UnwindSafe};

use super::*;
use crate::config::{ConsumerConfig, Parsed, Treatment, check_file};

const BASE: &str = "zookeeper.connect=zk\ngroup.id=g\n";

/// Expands the abbreviations of the cases below. `|` separates lines.
fn file(case: &str) -> String {
    [
        ("<tls>", "security.protocol=SSL|"),
        ("<plain>", "<sasl>PLAIN|sasl.jaas.config=<kafka>.plain.PlainLoginModule required "),
        (
            "<oauth>",
            "<sasl>OAUTHBEARER|sasl.jaas.config=<kafka>.oauthbearer.OAuthBearerLoginModule required ",
        ),
        ("<strimzi>", "sasl.login.callback.handler.class=io.strimzi.kafka.oauth.client.JaasClientOauthLoginCallbackHandler"),
        ("<password>", "<sasl>PLAIN|sasl.username=u|sasl.password="),
        ("<sasl>", "security.protocol=SASL_SSL|sasl.mechanism="),
        ("<kafka>", "org.apache.kafka.common.security"),
        ("<krb5>", "com.sun.security.auth.module.Krb5LoginModule required "),
        ("<url>", "sasl.oauthbearer.token.endpoint.url="),
        ("<data>", concat!(env!("CARGO_MANIFEST_DIR"), "/src/config/security/test_files")),
        ("|", "\r\n"),
    ]
    .iter()
    .fold(format!("{BASE}{case}"), |text, (short, long)| text.replace(short, long))
}

/// Reads a case, and asserts that nothing printable contains the secret `hunter2`.
fn read(case: &str) -> Result<Parsed, String> {
    let text = file(case);
    let builder = ConsumerConfig::builder().properties(&text);
    let (parsed, checked) = (builder.clone().build_with_report(), check_file(&text));
    assert_eq!(checked.iter().all(|it| it.treatment.starts()), parsed.is_ok(), "{case}");
    let shown = format!("{builder:?} {parsed:?} {checked:?}");
    assert!(!shown.contains("hunter2"), "{shown}");
    parsed.map_err(|errors| errors.to_string())
}

/// Reads a case in which every property has an effect.
fn security(case: &str) -> SecurityConfig {
    let Parsed { config, report } = read(case).unwrap_or_else(|why| panic!("{case}: {why}"));
    assert_eq!(report, [], "{case}");
    assert_eq!(SecurityConfig::from_properties(&file(case)[BASE.len()..]).unwrap(), config.security);
    config.security
}

fn password(case: &str) -> String {
    let Some(SaslConfig::Plain(credentials)) = security(case).sasl else { panic!("{case}") };
    credentials.password.expose().to_owned()
}

fn oauth(case: &str) -> OAuthConfig {
    let Some(SaslConfig::OAuthBearer(oauth)) = security(case).sasl else { panic!("{case}") };
    oauth
}

fn named(setting: &'static str, store: Store) -> Option<Store> {
    Some(Store { setting, ..store })
}

#[test]
fn stores_are_read_under_the_names_of_java_and_librdkafka() {
    assert_eq!(security("<tls>ssl.ca.location=probe").tls, Some(TlsConfig::default()));
    let java = "<tls>ssl.truststore.location=/t.jks |ssl.truststore.password=hunter2t|ssl.keystore.type=pkcs12|\
                ssl.keystore.location=/k.p12|ssl.keystore.password=hunter2s|ssl.key.password=hunter2k|\
                ssl.endpoint.identification.algorithm=|ssl.keymanager.algorithm=SunX509";
    let expected = TlsConfig {
        truststore: named("ssl.truststore.location", Store::file("/t.jks").password("hunter2t")),
        keystore: named("ssl.keystore.location", Store::file("/k.p12").password("hunter2s")),
        ..TlsConfig::default().key_password("hunter2k").verify_hostname(false)
    };
    assert_eq!(security(java).tls, Some(expected));

    let key = "-----BEGIN PRIVATE KEY----- hunter2 -----END PRIVATE KEY-----";
    let expected = TlsConfig {
        truststore: named("ssl.ca.location", Store::file("/ca")),
        keystore: named("ssl.key.pem", Store::pem(key)),
        certificate_chain: named("ssl.certificate.location", Store::file("/c")),
        ..TlsConfig::default()
    };
    let key = key.replace("- ", "- \\|");
    let librdkafka = format!("<tls>ssl.key.pem={key}|ssl.ca.location=/ca|ssl.certificate.location=/c");
    assert_eq!(security(&librdkafka).tls, Some(expected));
}

#[test]
fn versions_and_cipher_suites_can_be_restricted() {
    use TlsVersion::{Tls12, Tls13};
    let tls = |line: &str| security(&format!("<tls>{line}")).tls.unwrap();
    assert_eq!(tls("ssl.enabled.protocols=TLSv1, TLSv1.2,TLSv1.1").versions, [Tls12]);
    assert_eq!(tls("ssl.enabled.protocols=TLSv1.3|ssl.protocol=TLS").versions, [Tls13]);
    assert_eq!(tls("ssl.protocol=TLSv1.2").versions, [Tls12]);
    assert_eq!(tls("ssl.protocol=TLSv1.3").versions, [Tls12, Tls13]);
    assert_eq!(tls("ssl.cipher.suites=TLS_AES_128_GCM_SHA256, ").cipher_suites, ["TLS_AES_128_GCM_SHA256"]);
    assert_eq!(
        tls("ssl.cipher.suites=ECDHE-RSA-AES256-GCM-SHA384:ECDHE-ECDSA-CHACHA20-POLY1305").cipher_suites[..3],
        [
            "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384",
            "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256",
            "TLS_AES_256_GCM_SHA384"
        ]
    );
}

#[test]
fn jaas_values_are_tokenized_as_in_kafka() {
    for (option, expected) in [
        (r#"password="a b;c=d//e'""#, "a b;c=d//e'"),
        (r#"password = 'a"b'"#, "a\"b"),
        ("password=1a-b_c$d.e*é", "1a-b_c$d.e*é"),
        (r#"password="\\"\\\\\\t\\q\\101\\477""#, "\"\\\tqA'7"),
        (r"/* password=a **/ password=b // password=c\n", "b"),
        ("password=a \\|  password=b", "b"),
    ] {
        assert_eq!(password(&format!("<plain>username=u {option};")), expected, "{option}");
    }
    let scram = "<sasl>SCRAM-SHA-512|sasl.jaas.config=<kafka>.scram.ScramLoginModule REQUIRED username=id password=hunter2;";
    let credentials = Credentials::new("sasl.jaas.config", "id", "hunter2");
    assert_eq!(security(scram).sasl, Some(SaslConfig::ScramSha512(credentials)));
}

#[test]
fn a_token_endpoint_is_read_as_kafka_3_kafka_4_and_librdkafka_name_it() {
    let expected = OAuthConfig::endpoint(
        TokenEndpoint::new("https://idp/token", "c", "hunter2")
            .scope("s")
            .tls(TlsConfig { prefix: "the JAAS option ssl.", ..TlsConfig::default() }),
    );
    for case in [
        "<oauth>clientId=c clientSecret=hunter2 scope=s extension_pool=p;|\
         sasl.login.callback.handler.class=<kafka>.oauthbearer.secured.OAuthBearerLoginCallbackHandler",
        "<oauth>clientId=old extension_pool=p;|sasl.oauthbearer.scope=s|sasl.oauthbearer.client.credentials.client.id=c|\
         sasl.oauthbearer.client.credentials.client.secret=hunter2",
        "<sasl>OAUTHBEARER|sasl.oauthbearer.method=oidc|sasl.oauthbearer.client.id=c|sasl.oauthbearer.scope=s|\
         sasl.oauthbearer.client.secret=hunter2|sasl.oauthbearer.extensions=pool=p",
    ] {
        assert_eq!(oauth(&format!("{case}|<url>https://idp/token")), expected.clone().extension("pool", "p"));
    }
    let private_ca =
        oauth("<oauth>clientId=c clientSecret=hunter2 ssl.truststore.location='/ca';|<url>https://idp");
    let TokenSource::Endpoint(endpoint) = private_ca.source else { panic!() };
    assert_eq!(endpoint.tls.truststore.unwrap().source, StoreSource::File("/ca".into()));
}

#[test]
fn the_options_of_strimzis_login_handler_are_read() {
    let options = "oauth.client.id=c oauth.client.secret=hunter2 oauth.token.endpoint.uri='https://idp' oauth.scope=s \
                   oauth.audience=a oauth.sasl.extension.pool=p oauth.ssl.truststore.location='/ca'";
    let kafka = "<oauth>clientId=c clientSecret=hunter2 scope=s extension_pool=p ssl.truststore.location='/ca';|\
                 <url>https://idp|sasl.oauthbearer.header.urlencode=true";
    let mut expected = oauth(kafka);
    assert_eq!(
        oauth(&kafka.replace(';', " oauth.scope=t oauth.audience=a;")),
        expected,
        "they need the handler"
    );
    let TokenSource::Endpoint(endpoint) = &mut expected.source else { panic!() };
    endpoint.audience = Some("a".into());
    assert_eq!(oauth(&format!("<oauth>{options};|<strimzi>")), expected);
    let file = oauth(&format!("<oauth>{options} oauth.access.token.location='/jwt';|<strimzi>"));
    assert_eq!(file.source, TokenSource::File("/jwt".into()));
}

#[test]
fn kafkas_own_classes_may_be_shaded() {
    let case = "<oauth>;|<url>file:/t|ssl.engine.factory.class=<kafka>.ssl.DefaultSslEngineFactory|\
                sasl.login.callback.handler.class=<kafka>.oauthbearer.OAuthBearerLoginCallbackHandler";
    assert_eq!(security(&file(case).replace("org.apache", "kafkashaded.org.apache")), security(case));
}

#[test]
fn following_the_advice_of_an_error_works() {
    let error = read("<sasl>SCRAM-SHA-512").unwrap_err();
    let advised = error.split(' ').find(|word| word.ends_with("=FILE")).expect(&error);
    let line = advised.replace("FILE", "<data>/jaas.conf");
    assert!(matches!(
        security(&format!("<sasl>SCRAM-SHA-512|{line}")).sasl,
        Some(SaslConfig::ScramSha512(_))
    ));

    let working = "<oauth>;|<url>file:/t";
    let restricted = [keys::RESTRICTED_TLS, keys::RESTRICTED_SASL, keys::RESTRICTED_OAUTH];
    for key in restricted.into_iter().flatten().flat_map(|it| it.0.split_whitespace()) {
        let error = read(&format!("{working}|{key}=com.x.Other")).unwrap_err();
        assert!(error.starts_with(&format!("property `{key}`: not supported, so remove it")), "{error}");
    }
    security(working);
}

#[test]
fn the_zookeeper_section_of_a_jaas_file_matters_only_with_zookeeper() {
    let case = "<sasl>GSSAPI|java.security.auth.login.config=<data>/kerberos.conf";
    assert!(read(case).unwrap_err().contains("set zookeeper.sasl.client=false"));
    let expected = security(&format!("{case}|zookeeper.sasl.client=false"));
    let brokers = file(case).replace("zookeeper.connect=zk", "bootstrap.servers=b:1");
    assert_eq!(ConsumerConfig::from_properties(&brokers).unwrap().config.security, expected);
    let moved = read(&format!("{case}|bootstrap.servers=b:1|troupe.coordination=kafka"));
    assert_eq!(moved.unwrap().config.security, expected);
}

#[test]
fn tokens_can_come_from_a_file_or_be_unsigned() {
    assert_eq!(oauth("<oauth>;|<url>file:///run/jwt").source, TokenSource::File("/run/jwt".into()));
    let unsigned = oauth("<oauth>unsecuredLoginStringClaim_sub=me unsecuredLoginListClaim_scope=',a,b';");
    let TokenSource::Unsecured { claims, lifetime } = unsigned.source else { panic!() };
    assert_eq!(
        claims.parse::<serde_json::Value>().unwrap(),
        serde_json::json!({"sub": "me", "scope": ["a", "b"]})
    );
    assert_eq!(lifetime.as_secs(), 3600);
}

#[test]
fn kerberos_is_the_default_mechanism() {
    let keytab = KerberosConfig::keytab("k", "me@R", "/kt");
    for (case, expected) in [
        ("", KerberosConfig::ticket_cache("kafka")),
        (
            "sasl.jaas.config=<krb5>useTicketCache=true;|sasl.kerberos.service.name=k",
            KerberosConfig::ticket_cache("k"),
        ),
        (
            "sasl.jaas.config=<krb5>useKeyTab=true storeKey=true keyTab='/kt' principal='me@R' serviceName=k;",
            keytab.clone(),
        ),
        ("sasl.kerberos.keytab=/kt|sasl.kerberos.principal=me@R|sasl.kerberos.service.name=k", keytab),
    ] {
        assert_eq!(security(&format!("security.protocol=SASL_PLAINTEXT|{case}")).sasl, Some(expected.into()));
    }
}

#[test]
fn zookeeper_has_settings_of_its_own() {
    let config = security(
        "zookeeper.digest.username=u|zookeeper.digest.password=hunter2|zookeeper.set.acl=true|zookeeper.client.secure=true|\
         zookeeper.ssl.trustStore.location=/t|zookeeper.ssl.protocol=TLSv1.3|zookeeper.sasl.client=false",
    );
    let truststore = named("zookeeper.ssl.trustStore.location", Store::file("/t"));
    let mut expected = ZooKeeperSecurity::default()
        .set_acl(true)
        .tls(TlsConfig { truststore, ..TlsConfig::default().versions([TlsVersion::Tls13]) });
    expected.digest = Some(Credentials::new("zookeeper.digest.password", "u", "hunter2"));
    assert_eq!(config, SecurityConfig::default().zookeeper_security(expected));
}

#[test]
fn a_jaas_file_configures_brokers_and_zookeeper() {
    let case = "<sasl>PLAIN|java.security.auth.login.config=<data>/jaas.conf";
    assert_eq!(password(case), "hunter2");
    let credentials = Credentials::new("java.security.auth.login.config", "z", "hunter2}");
    assert_eq!(security(case).zookeeper.sasl, Some(ZooKeeperSasl::DigestMd5(credentials)));
    assert_eq!(security(&format!("{case}|zookeeper.sasl.client=false")).zookeeper.sasl, None);
}

#[test]
fn references_are_resolved_in_any_property() {
    let path = std::env::var("PATH").unwrap();
    assert_eq!(password("<password>a${env:PATH}b${c"), format!("a{path}b${{c"));
    assert_eq!(password("<plain>username=u password='${file:<data>/values.properties:word}';"), "hunter2");
    assert_eq!(password("<plain>username=u password='${directory:<data>:word}';"), "hunter2");
    let declared = "<password>${f:<data>/values.properties:word}|config.providers=f,unused|config.providers.unused.class=a.B|\
                    config.providers.f.class=org.apache.kafka.common.config.provider.FileConfigProvider|\
                    config.providers.f.param.allowed.paths=/other, <data>";
    assert_eq!(password(declared), "hunter2");

    let builder =
        ConsumerConfig::builder().properties(file("fetch.min.bytes=${file:<data>/values.properties:n}"));
    assert_eq!(builder.clone().build().unwrap().fetch_min_bytes, 7);
    assert_eq!(builder.clone().fetch_min_bytes(8).build().unwrap().fetch_min_bytes, 8);
    assert_eq!(builder.property("fetch.min.bytes", "9").build().unwrap().fetch_min_bytes, 9);
    assert_eq!(read("client.rack=${a:b}").unwrap().config.client_rack.unwrap(), "${a:b}");
}

#[test]
fn a_setting_that_cannot_be_honoured_is_named_in_an_error() {
    let cases = "\
        <tls>ssl.engine.factory.class=com.x.DefaultSslEngineFactory => `ssl.engine.factory.class`: not supported
        <tls>ssl.crl.location=/crl => `ssl.crl.location`: not supported
        <tls>enable.ssl.certificate.verification=false => always verified
        <tls>ssl.keystore.type=PKCS11 => `ssl.keystore.type`
        <tls>ssl.enabled.protocols=TLSv1.1 => `ssl.enabled.protocols`
        <tls>ssl.protocol=TLSv1 => `ssl.protocol`
        <tls>ssl.cipher.suites=HIGH:!aNULL => `ssl.cipher.suites`
        <tls>ssl.endpoint.identification.algorithm=htps => `ssl.endpoint.identification.algorithm`
        <tls>ssl.ca.location=/a|ssl.truststore.location=/b => conflicts with ssl.truststore.location
        <tls>ssl.truststore.password=hunter2 => set ssl.truststore.location
        <tls>ssl.certificate.location=/c => the private key is missing
        <tls>ssl.key.location=-----BEGIN PRIVATE KEY----- hunter2 -----END PRIVATE KEY----- => expected a path
        <tls>ssl.keystore.key=-----BEGIN PRIVATE KEY-----|hunter2|hunter2==|-----END PRIVATE KEY----- => line 5
        <sasl>SCRAM-SHA-1 => `sasl.mechanism`: expected
        <sasl>AWS_MSK_IAM|sasl.client.callback.handler.class=a.IAMClientCallbackHandler => the package examples/msk_iam
        <oauth>oauth.refresh.token=hunter2;|<strimzi> => the option oauth.refresh.token is not supported
        <oauth>oauth.client.credentials.grant.type=other;|<strimzi> => grant.type is not supported
        <sasl>|sasl.username=u|sasl.password=hunter2 => GSSAPI (the default) does not match
        <sasl>PLAIN|sasl.jaas.config=com.x.MyLoginModule required; => com.x.MyLoginModule is not supported
        <sasl>GSSAPI|sasl.jaas.config=<krb5>; => useKeyTab
        <plain>password=hunter2; => needs the options username and password
        <plain>username=u|password=hunter2; => the final `;` is missing
        <plain>username='u password='hunter2'; => check the quotes
        <plain>username=u password=a;hunter2 required; => exactly one login module
        <oauth>; => needs a token endpoint
        <oauth>;|sasl.login.callback.handler.class=com.x.Handler => `sasl.login.callback.handler.class`
        <oauth>;|sasl.oauthbearer.assertion.file=/a => `sasl.oauthbearer.assertion.file`
        <oauth>clientId=c clientSecret=s;|<url>https://c:hunter2@idp => without credentials
        <oauth>extension_auth=a;|<url>file:/t => other than `auth`
        <password>hunter2\\u0000 => NUL
        <password>${env:TROUPE_UNSET} => `sasl.password`: the environment variable \"TROUPE_UNSET\" is not set
        <password>${env:PATH => closing brace
        <password>${vault:hunter2} => unknown provider
        <password>${hunter2} => unresolved placeholder
        <password>${env:PATH}|config.providers= => unknown provider
        <password>${v:a}|config.providers=v|config.providers.v.class=com.x.Vault => config.providers.v.class
        <password>${env:PATH}|config.providers.env.param.allowlist.pattern=PA => does not allow
        <password>${directory:<data>:../mod.rs}|config.providers.directory.param.allowed.paths=<data> => does not allow
        <password>${file:<data>/absent:a} => cannot read
        <password>${file:<data>/values.properties:absent} => has no property \"absent\"
        fetch.min.bytes=${directory:<data>:word} => resolves to an invalid value
        <plain>username=u password=hunter2 tokenauth=true; => delegation tokens
        zookeeper.sasl.jaas.config=<krb5>useTicketCache=true; => Kerberos is not supported
        zookeeper.set.acl=true => ACLs need an identity
        zookeeper.digest.password=hunter2 => set both
        zookeeper.sasl.client=True => no credentials
        zookeeper.ssl.client.enabled=true => write zookeeper.ssl.client.enable
        <sasl>PLAIN|sasl.username=u|sasl.pasword=hunter2 => sasl.password
        zookeeper.ssl.client.enable=yes => true or false
        KAFKA_ZOOKEEPER_SSL_CLIENT_ENABLE=true => write zookeeper.ssl.client.enable
        zookeeper.ssl.client.enable=true|zookeeper.ssl.ocsp.enable=true => revocation";
    for (case, cause) in cases.lines().map(|line| line.trim().split_once(" => ").unwrap()) {
        let error = read(case).expect_err(case);
        assert!(error.contains(cause), "{case}: {error}");
    }
}

#[test]
fn harmless_and_unused_settings_cause_only_a_warning() {
    for (case, warning) in [
        ("<sasl>GSSAPI|sasl.kerberos.kinit.cmd=/bin/kinit", "from the keytab"),
        ("ssl.key.password=${env:TROUPE_UNSET}", "unencrypted"),
        ("<tls>ssl.keystore.password=hunter2", "do not need it"),
        ("<tls>sasl.login.class=com.x.Login", "do not use SASL"),
    ] {
        assert!(read(case).unwrap().report[0].to_string().contains(warning), "{case}");
        assert_eq!(check_file(&file(case)).pop().unwrap().treatment, Treatment::NotNeeded);
    }

    assert_eq!(read("kafka.csv.metrics.dir=${env:TROUPE_UNSET}").unwrap().report, []);
}

#[test]
fn typed_settings_replace_properties_but_turn_nothing_off() {
    fn keeps_its_traits<T: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe>(value: T) -> T {
        value
    }
    let callback = OAuthConfig::callback(|| async { Err("no token".into()) });
    let builder = ConsumerConfig::builder()
        .sasl(callback.clone())
        .zookeeper_security(ZooKeeperSecurity::default().digest("u", "p"))
        .properties(file(
            "<oauth>;|sasl.login.callback.handler.class=com.x.Handler|zookeeper.client.secure=true",
        ));
    let security = keeps_its_traits(keeps_its_traits(builder).build().unwrap()).security;
    assert_eq!(security.protocol(), SecurityProtocol::SaslSsl);
    assert_eq!(security.sasl, Some(callback.into()));
    assert!(security.zookeeper.tls.is_some() && security.zookeeper.digest.is_some());
}
