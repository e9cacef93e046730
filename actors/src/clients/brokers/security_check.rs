//! The check at startup that brokers accept the security settings.
//!
//! Only evidence of a wrong setting fails the check. A broker that is down or slow may recover, and a proxy
//! in front of it accepts connections and then closes them, so a closed connection alone is no evidence.

use std::sync::Mutex;
use std::time::Duration;

use kafka_troupe_proto::kafka::metadata::MetadataRequest;
use kafka_troupe_proto::kafka::wire::{ForeignPrefix, WireError, WireProblem};

use super::BrokerAddress;
use crate::base::retry::{SHORT_WAIT, first_success};
use crate::base::sync::lock;
use crate::clients::broker_connection::{BrokerConnection, ConnectOptions, ConnectionProblem, Transport};

/// The longest that the check delays a start.
const LIMIT: Duration = Duration::from_millis(3500);
/// With TLS or SASL, the check fails after this many refusals. Each may count towards locking the account.
const MAX_REFUSALS: usize = 3;
/// How many connections in a row must be closed in the same way, to rule out a broker that is starting or
/// stopping.
const ATTEMPTS: usize = 3;

/// What one broker says about the settings.
enum Verdict {
    Accepted,
    Refused(String),
    /// There is no evidence either way.
    Unreachable,
}

/// Why the check ends before all brokers have been tried.
enum EarlyEnd {
    Accepted,
    TooManyRefusals,
}

/// Fails if a broker refuses the settings and no broker accepts them. Without TLS and SASL, all brokers must
/// refuse.
pub(crate) async fn check_security(
    brokers: &[BrokerAddress],
    options: &ConnectOptions,
) -> Result<(), String> {
    if options.is_plain() && !matches!(options.transport, Transport::Tcp) {
        return Ok(());
    }

    let refusals = Mutex::new(Vec::new());
    // An attempt that returns an error lets the check go on with the other brokers.
    let attempts = first_success(brokers.to_vec(), SHORT_WAIT, |broker| async {
        // The block must own the broker, but only borrow the rest.
        let broker = broker;
        match Box::pin(judge(&broker, options)).await {
            Verdict::Accepted => Ok(EarlyEnd::Accepted),
            Verdict::Unreachable => Err(()),
            Verdict::Refused(why) => {
                let mut refusals = lock(&refusals);
                refusals.push(format!("broker at {}: {why}", broker.address()));

                let may_try_more = refusals.len() < MAX_REFUSALS || options.is_plain();
                if may_try_more { Err(()) } else { Ok(EarlyEnd::TooManyRefusals) }
            }
        }
    });
    let end_in_time = tokio::time::timeout(LIMIT, attempts).await.ok();
    let is_accepted = matches!(end_in_time, Some(Ok(EarlyEnd::Accepted)));

    let refusals = lock(&refusals);
    let may_accept_plain_text = options.is_plain() && refusals.len() < brokers.len();
    if is_accepted || may_accept_plain_text {
        return Ok(());
    }
    match refusals.first() {
        Some(refusal) => Err(refusal.clone()),
        None => Ok(()),
    }
}

/// Tries the settings at one broker. A closed connection counts only if it recurs [`ATTEMPTS`] times.
async fn judge(broker: &BrokerAddress, options: &ConnectOptions) -> Verdict {
    let security = &options.security;
    let protocol = security.protocol();
    let wrong_port = |what: &str| {
        Verdict::Refused(format!("{what}, but security.protocol is {protocol}; correct it or the port"))
    };

    let mut signs_of_sasl = 0;
    let mut signs_of_plain_text = 0;
    for _ in 0..ATTEMPTS {
        let mut has_negotiated = false;
        let error = match BrokerConnection::connect(&broker.host, broker.port, options.clone()).await {
            Ok(mut connection) => {
                has_negotiated = true;
                match connection.call(&MetadataRequest { topics: Some(Vec::new()) }).await {
                    Ok(_) => return Verdict::Accepted,
                    Err(error) => error,
                }
            }
            Err(error) => error,
        };

        match error.problem {
            ConnectionProblem::Security(why) => return Verdict::Refused(why),
            ConnectionProblem::Wire(WireError {
                problem: WireProblem::FrameSize { looks_like: ForeignPrefix::Tls, .. },
                ..
            }) => return wrong_port("the port requires TLS"),
            problem if !problem.is_hang_up() => return Verdict::Unreachable,
            // A SASL listener responds to ApiVersions, and closes the connection on any other request.
            _ if has_negotiated => {
                if security.sasl.is_none() {
                    signs_of_sasl += 1;
                }
            }
            _ => {
                if security.tls.is_some() && responds_without_tls(broker).await {
                    signs_of_plain_text += 1;
                }
            }
        }
    }

    if signs_of_sasl == ATTEMPTS {
        wrong_port("the port requires SASL")
    } else if signs_of_plain_text == ATTEMPTS {
        wrong_port("the port does not use TLS")
    } else {
        Verdict::Unreachable
    }
}

/// Negotiates API versions in plain text and disconnects. Nothing of the configuration is sent, not even
/// `client.id`.
async fn responds_without_tls(broker: &BrokerAddress) -> bool {
    BrokerConnection::connect(&broker.host, broker.port, ConnectOptions::new("", LIMIT)).await.is_ok()
}
