//! The security properties of the Java client, librdkafka and ZooKeeper. There are three kinds:
//!
//! - An applied property is read into the settings.
//! - A restricted property is an error while its protocol or mechanism is in use, unless its value asks for
//!   what Troupe does anyway.
//! - A harmless property is ignored, with a warning only if it would replace a part of the login or of TLS.

use std::sync::LazyLock;

use crate::config::coordination::keys::{is_listed, lookup};
use crate::config::nearest::unprefixed;
use crate::config::{Effect, Property};

pub(super) const PROTOCOL: &str = "security.protocol";
pub(super) const JAAS_FILE: &str = "java.security.auth.login.config";
pub(super) const LOGIN_HANDLER: &str = "sasl.login.callback.handler.class";
pub(super) const STRIMZI_HANDLER: &str = ".JaasClientOauthLoginCallbackHandler";
pub(super) const ZOOKEEPER_TLS: &str = "zookeeper.ssl.client.enable";
pub(super) const ZOOKEEPER_SASL: &str = "zookeeper.sasl.client";

/// Declares the applied properties, and generates `APPLIED` and `ALIASES`.
///
/// An entry is `"key" | "alias", "unit", default "text"; "Description."`, where the alias is optional. The
/// default is only shown to users; the readers in `read/` apply it.
macro_rules! applied {
    ($($key:literal $(| $alias:literal)?, $unit:literal, default $default:literal; $about:literal)+) => {
        const APPLIED: &[Property] = &[$(Property {
            key: $key, unit: $unit, default: $default, effect: Effect::Full,
            about: concat!($about $(, " Also named `", $alias, "`.")?),
            set: |builder, text| {
                builder.security.set($key, text);
                Ok(())
            },
        }),+];
        /// Kafka's name of a property, and its name in librdkafka or ZooKeeper.
        const ALIASES: &[(&str, &str)] = &[$($(($key, $alias),)?)+];
    };
}

applied! {
    // The protocol and TLS for brokers.
    "security.protocol", "PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL", default "PLAINTEXT";
        "The protocol for brokers. As in Java, `ssl.*` and `sasl.*` properties apply only if this turns them \
         on. A store or a credential is refused if this is not set."
    "ssl.truststore.location" | "ssl.ca.location", "path", default "the system's roots";
        "The trusted certificates, in PEM, PKCS12 or JKS."
    "ssl.truststore.certificates" | "ssl.ca.pem", "PEM", default "none";
        "The trusted certificates, instead of a file."
    "ssl.truststore.password", "secret", default "none";
        "The password of the trust store."
    "ssl.truststore.type", "JKS, PKCS12 or PEM", default "detected";
        "The format is detected from the content. Other types are refused."
    "ssl.keystore.location" | "ssl.key.location", "path", default "none";
        "The client's private key and certificates, in PEM, PKCS12 or JKS."
    "ssl.keystore.key" | "ssl.key.pem", "PEM", default "none";
        "The client's private key, instead of a file."
    "ssl.keystore.certificate.chain" | "ssl.certificate.pem", "PEM", default "none";
        "The client's certificates, if they are separate from the key."
    "ssl.certificate.location", "path", default "none";
        "A PEM file with the client's certificates, if they are separate from the key."
    "ssl.keystore.password", "secret", default "none";
        "The password of the key store."
    "ssl.key.password", "secret", default "ssl.keystore.password";
        "The password of the private key."
    "ssl.keystore.type", "JKS, PKCS12 or PEM", default "detected";
        "The format is detected from the content. Other types are refused."
    "ssl.endpoint.identification.algorithm", "https, none or empty", default "https";
        "`https` checks the broker's host name against its certificate. The certificate chain is always \
         verified."
    "ssl.enabled.protocols", "list", default "TLSv1.2,TLSv1.3";
        "The allowed TLS versions. Versions before 1.2 are never used."
    "ssl.protocol", "TLS, TLSv1.2 or TLSv1.3", default "TLSv1.3";
        "The highest TLS version."
    "ssl.cipher.suites", "list", default "all supported";
        "The allowed cipher suites, by IANA or OpenSSL names. As in OpenSSL, a list of OpenSSL names does \
         not restrict TLS 1.3."

    // SASL for brokers: the mechanism, JAAS, passwords and Kerberos.
    "sasl.mechanism" | "sasl.mechanisms", "PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER or GSSAPI",
    default "GSSAPI";
        "The SASL mechanism for brokers."
    "sasl.jaas.config", "JAAS entry", default "none";
        "The credentials, as options of `PlainLoginModule`, `ScramLoginModule`, `OAuthBearerLoginModule` or \
         `Krb5LoginModule`."
    "java.security.auth.login.config", "path", default "none";
        "A JAAS file, which Java takes as a system property, often from `KAFKA_OPTS`. Its `KafkaClient` \
         section applies unless `sasl.jaas.config` is set, and its `Client` section turns on SASL for \
         ZooKeeper."
    "sasl.username", "name", default "none";
        "The user for PLAIN and SCRAM. Overrides the JAAS option `username`."
    "sasl.password", "secret", default "none";
        "The password for PLAIN and SCRAM. Overrides the JAAS option `password`."
    "sasl.kerberos.service.name", "name", default "kafka";
        "The first part of the brokers' principals. Overrides the JAAS option `serviceName`."
    "sasl.kerberos.principal", "name", default "none";
        "The client's principal. Overrides the JAAS option `principal`."
    "sasl.kerberos.keytab", "path", default "none";
        "The client's keytab. Without a keytab or a JAAS entry, the default ticket cache is used."

    // OAUTHBEARER and its token endpoint.
    "sasl.oauthbearer.token.endpoint.url", "URL", default "none";
        "The endpoint for the client credentials grant, or the `file:` URL of a token. The `ssl.*` options \
         of the JAAS entry configure TLS for the endpoint."
    "sasl.oauthbearer.client.credentials.client.id" | "sasl.oauthbearer.client.id", "name", default "none";
        "The OAuth client id. Overrides the JAAS option `clientId`."
    "sasl.oauthbearer.client.credentials.client.secret" | "sasl.oauthbearer.client.secret", "secret",
    default "none";
        "The OAuth client secret. Overrides the JAAS option `clientSecret`."
    "sasl.oauthbearer.scope", "text", default "none";
        "The scope to request. Overrides the JAAS option `scope`."
    "sasl.oauthbearer.extensions", "name=value,name=value", default "none";
        "SASL extensions, in addition to the JAAS options `extension_<name>`."
    "sasl.oauthbearer.header.urlencode", "true or false", default "false";
        "URL-encodes the client id and secret in the request for a token."
    "sasl.login.connect.timeout.ms", "milliseconds", default "10000";
        "The connect timeout for the token endpoint."
    "sasl.login.read.timeout.ms", "milliseconds", default "10000";
        "The read timeout for the token endpoint."
    "troupe.sasl.oauthbearer.proxy", "URL or env", default "none";
        "The HTTP proxy for the token endpoint, as `http://user:password@host:port` with optional \
         credentials. `env` applies `HTTPS_PROXY`, `HTTP_PROXY`, `ALL_PROXY` and `NO_PROXY`."
    "https.ca.location", "path", default "the system's roots";
        "The trusted certificates for the token endpoint."
    "https.ca.pem", "PEM", default "none";
        "The trusted certificates for the token endpoint, instead of a file."

    // ZooKeeper: digest authentication, ACLs, TLS and SASL.
    "zookeeper.digest.username", "name", default "none";
        "The user for ZooKeeper's `digest` scheme."
    "zookeeper.digest.password", "secret", default "none";
        "The password for ZooKeeper's `digest` scheme, which is sent unencrypted unless TLS is on."
    "zookeeper.set.acl", "true or false", default "false";
        "Lets only this client's identity change the nodes that it creates. Everyone may read them. All \
         members of the group then need that identity."
    "zookeeper.ssl.client.enable" | "zookeeper.client.secure", "true or false", default "false";
        "Connects to ZooKeeper over TLS. The `ssl.*` properties for brokers are not inherited. Needs the \
         `zookeeper-secure` feature."
    "zookeeper.ssl.truststore.location" | "zookeeper.ssl.trustStore.location", "path",
    default "the system's roots";
        "Like `ssl.truststore.location`, for ZooKeeper."
    "zookeeper.ssl.truststore.password" | "zookeeper.ssl.trustStore.password", "secret", default "none";
        "Like `ssl.truststore.password`, for ZooKeeper."
    "zookeeper.ssl.truststore.type" | "zookeeper.ssl.trustStore.type", "JKS, PKCS12 or PEM",
    default "detected";
        "Like `ssl.truststore.type`, for ZooKeeper."
    "zookeeper.ssl.keystore.location" | "zookeeper.ssl.keyStore.location", "path", default "none";
        "Like `ssl.keystore.location`, for ZooKeeper."
    "zookeeper.ssl.keystore.password" | "zookeeper.ssl.keyStore.password", "secret", default "none";
        "Like `ssl.keystore.password`, for ZooKeeper."
    "zookeeper.ssl.keystore.type" | "zookeeper.ssl.keyStore.type", "JKS, PKCS12 or PEM", default "detected";
        "Like `ssl.keystore.type`, for ZooKeeper."
    "zookeeper.ssl.endpoint.identification.algorithm" | "zookeeper.ssl.hostnameVerification", "https",
    default "https";
        "The host name check cannot be turned off for ZooKeeper."
    "zookeeper.ssl.enabled.protocols" | "zookeeper.ssl.enabledProtocols", "list", default "TLSv1.2,TLSv1.3";
        "Must contain TLSv1.2. The client always offers TLSv1.3 as well."
    "zookeeper.ssl.cipher.suites" | "zookeeper.ssl.ciphersuites", "list", default "all supported";
        "Must be empty: the cipher suites for ZooKeeper cannot be restricted."
    "zookeeper.ssl.protocol", "TLS, TLSv1.2 or TLSv1.3", default "TLS";
        "TLSv1.2 is a minimum. TLSv1.3 stops the start, unless `zookeeper.ssl.enabled.protocols` contains \
         TLSv1.2."
    "zookeeper.sasl.jaas.config", "JAAS entry", default "none";
        "Turns on SASL for ZooKeeper, with the options of `DigestLoginModule` or `PlainLoginModule`. \
         Kerberos is not supported. Needs the `zookeeper-secure` feature."
    "zookeeper.sasl.client", "true or false", default "true if there is a JAAS entry";
        "Whether to use SASL for ZooKeeper."
    "zookeeper.sasl.clientconfig", "name", default "Client";
        "The section of the JAAS file for ZooKeeper."
}

/// Keys, their accepted values, and the reason for refusing any other value.
///
/// Both lists are separated by white space. An empty value is always accepted. A value that starts with `.`
/// is the name of a class in a package of Kafka or Strimzi, which may be shaded.
pub(super) type Restricted = (&'static str, &'static str, &'static str);

const JAVA_CLASS: &str = "Troupe cannot load Java classes or security providers";
const REVOCATION: &str = "Troupe does not check certificate revocation";
pub(super) const USE_CALLBACK: &str = "Troupe implements only the client credentials grant with a secret; \
    supply other tokens with OAuthConfig::callback";

pub(super) const RESTRICTED_TLS: &[Restricted] = &[
    ("security.providers", "", JAVA_CLASS),
    ("ssl.provider", "SunJSSE", JAVA_CLASS),
    ("ssl.engine.factory.class", ".DefaultSslEngineFactory", JAVA_CLASS),
    (
        "ssl.keymanager.algorithm ssl.trustmanager.algorithm",
        "SunX509 NewSunX509 PKIX SunPKIX X509 IbmX509",
        JAVA_CLASS,
    ),
    ("ssl.crl.location", "", REVOCATION),
    ("ssl.curves.list ssl.sigalgs.list ssl.engine.location", "", "Troupe does not use OpenSSL"),
    ("ssl.providers", "default default,legacy", "Troupe does not use OpenSSL"),
    (
        "enable.ssl.certificate.verification",
        "true t 1",
        "certificates are always verified; name the CA in ssl.ca.location",
    ),
];

pub(super) const RESTRICTED_SASL: &[Restricted] = &[
    ("security.providers", "", JAVA_CLASS),
    ("sasl.login.class", ".DefaultLogin .KerberosLogin .OAuthBearerRefreshingLogin", JAVA_CLASS),
    (
        "sasl.client.callback.handler.class",
        ".SaslClientCallbackHandler .KerberosClientCallbackHandler .OAuthBearerSaslClientCallbackHandler",
        JAVA_CLASS,
    ),
    (
        LOGIN_HANDLER,
        ".OAuthBearerLoginCallbackHandler .OAuthBearerUnsecuredLoginCallbackHandler \
         .JaasClientOauthLoginCallbackHandler",
        "Troupe cannot load Java classes; tokens come from sasl.oauthbearer.token.endpoint.url or \
         OAuthConfig::callback",
    ),
];

pub(super) const RESTRICTED_OAUTH: &[Restricted] = &[
    (
        "sasl.oauthbearer.jwt.retriever.class",
        ".DefaultJwtRetriever .ClientCredentialsJwtRetriever .FileJwtRetriever",
        USE_CALLBACK,
    ),
    ("sasl.oauthbearer.jwt.validator.class", ".DefaultJwtValidator .ClientJwtValidator", JAVA_CLASS),
    ("sasl.oauthbearer.method", "default oidc", USE_CALLBACK),
    ("sasl.oauthbearer.grant.type", "client_credentials", USE_CALLBACK),
    ("sasl.oauthbearer.metadata.authentication.type", "none", USE_CALLBACK),
    (
        "enable.sasl.oauthbearer.unsecure.jwt",
        "false f 0",
        "use the JAAS option unsecuredLoginStringClaim_sub",
    ),
    (
        "sasl.oauthbearer.config sasl.oauthbearer.assertion.file sasl.oauthbearer.assertion.private.key.file
         sasl.oauthbearer.assertion.private.key.pem",
        "",
        USE_CALLBACK,
    ),
];

pub(super) const RESTRICTED_ZOOKEEPER_TLS: &[Restricted] = &[
    (
        "zookeeper.ssl.crl.enable zookeeper.ssl.ocsp.enable zookeeper.ssl.crl zookeeper.ssl.ocsp",
        "false",
        REVOCATION,
    ),
    ("zookeeper.ssl.context.supplier.class", "", JAVA_CLASS),
];

/// Properties that can be ignored without loss of security, and the reason.
const HARMLESS: &[(&str, &str)] = &[
    ("ssl.secure.random.implementation", "Troupe uses the operating system's random numbers"),
    ("zookeeper.clientCnxnSocket", "Troupe does not use the Java client"),
    (
        "sasl.kerberos.kinit.cmd sasl.kerberos.ticket.renew.window.factor sasl.kerberos.ticket.renew.jitter
         sasl.kerberos.min.time.before.relogin",
        "Troupe obtains tickets from the keytab when needed; without one, keep the ticket cache renewed",
    ),
    (
        "sasl.login.refresh.window.factor sasl.login.refresh.window.jitter \
         sasl.login.refresh.min.period.seconds
         sasl.login.refresh.buffer.seconds sasl.login.retry.backoff.ms sasl.login.retry.backoff.max.ms",
        "Troupe requests a token when a connection needs one",
    ),
    (
        "sasl.oauthbearer.scope.claim.name sasl.oauthbearer.sub.claim.name sasl.oauthbearer.clock.skew.seconds
         sasl.oauthbearer.expected.audience sasl.oauthbearer.expected.issuer \
         sasl.oauthbearer.allow.unverified.audience
         sasl.oauthbearer.allow.unverified.issuer sasl.oauthbearer.jwks.endpoint.url
         sasl.oauthbearer.jwks.endpoint.refresh.ms sasl.oauthbearer.jwks.endpoint.retry.backoff.ms
         sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms",
        "the broker validates tokens",
    ),
    (
        "sasl.oauthbearer.assertion.algorithm sasl.oauthbearer.assertion.claim.aud \
         sasl.oauthbearer.assertion.claim.iss
         sasl.oauthbearer.assertion.claim.sub sasl.oauthbearer.assertion.claim.exp.seconds
         sasl.oauthbearer.assertion.claim.nbf.seconds sasl.oauthbearer.assertion.claim.jti.include
         sasl.oauthbearer.assertion.private.key.passphrase sasl.oauthbearer.assertion.template.file",
        "Troupe sends no client assertion",
    ),
    ("ssl.client.auth sasl.enabled.mechanisms sasl.mechanism.inter.broker.protocol", "only brokers use it"),
];

/// Every security property that Troupe applies, in the order of the documentation.
pub fn security_properties() -> impl Iterator<Item = &'static Property> {
    APPLIED.iter()
}

/// The name of every known security property.
pub(in crate::config) fn names<'a>() -> impl Iterator<Item = &'a str> {
    static NAMES: LazyLock<Vec<&str>> = LazyLock::new(|| {
        let restricted = [RESTRICTED_TLS, RESTRICTED_SASL, RESTRICTED_OAUTH, RESTRICTED_ZOOKEEPER_TLS];
        let restricted_lists = restricted.into_iter().flatten().map(|(keys, ..)| *keys);
        let harmless_lists = HARMLESS.iter().map(|(keys, _)| *keys);
        let not_applied = restricted_lists.chain(harmless_lists).flat_map(str::split_whitespace);

        let applied = APPLIED.iter().map(|property| property.key);
        let aliases = ALIASES.iter().map(|(_, alias)| *alias);
        applied.chain(aliases).chain(not_applied).collect()
    });

    NAMES.iter().copied()
}

/// Whether a key is a property of security or the schema registry, or another spelling of a [`switch`].
pub(in crate::config) fn is_known(key: &str) -> bool {
    names().chain(super::registry_names()).any(|name| name == key) || switch(key).is_some()
}

/// A property's name in librdkafka or ZooKeeper.
pub(in crate::config) fn alias_of(key: &str) -> Option<&'static str> {
    lookup(ALIASES, key)
}

/// Why a property is harmless, if it is.
pub(super) fn harmless(key: &str) -> Option<&'static str> {
    HARMLESS.iter().find(|(keys, _)| is_listed(keys, key)).map(|(_, why)| *why)
}

/// Whether a property is harmless, and needs no warning either.
pub(in crate::config) fn is_unneeded(key: &str) -> bool {
    harmless(key).is_some() && !matches!(key, "sasl.kerberos.kinit.cmd" | "ssl.secure.random.implementation")
}

/// The switch that a key stands for. A switch is a property that turns on TLS or SASL.
///
/// The key may have any letter case, the form of an environment variable, or a framework's prefix:
/// `KAFKA_SECURITY_PROTOCOL` and `spring.kafka.security.protocol` both stand for `security.protocol`.
pub(super) fn switch(key: &str) -> Option<&'static str> {
    let key = unprefixed(key);
    [PROTOCOL, ZOOKEEPER_TLS, "zookeeper.client.secure", ZOOKEEPER_SASL].into_iter().find(|name| *name == key)
}

/// The properties that hold or locate certificates and keys for brokers, by Kafka's names.
const TLS_STORES: &str = "ssl.truststore.location ssl.truststore.certificates ssl.keystore.location \
                          ssl.keystore.key ssl.keystore.certificate.chain ssl.certificate.location";

/// The properties that hold or locate credentials for brokers, by Kafka's names. The JAAS file is not among
/// them, because it may be meant for ZooKeeper.
const SASL_CREDENTIALS: &str = "sasl.jaas.config sasl.username sasl.password sasl.kerberos.principal \
                                sasl.kerberos.keytab sasl.oauthbearer.token.endpoint.url \
                                sasl.oauthbearer.client.credentials.client.id \
                                sasl.oauthbearer.client.credentials.client.secret";

pub(super) fn is_tls_store(key: &str) -> bool {
    is_listed_by_either_name(TLS_STORES, key)
}

pub(super) fn is_sasl_credential(key: &str) -> bool {
    is_listed_by_either_name(SASL_CREDENTIALS, key)
}

fn is_listed_by_either_name(list: &str, key: &str) -> bool {
    list.split_whitespace().any(|name| name == key || alias_of(name) == Some(key))
}
