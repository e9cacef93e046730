//! The check at startup that brokers accept the security settings.
//!
//! Only evidence of a wrong setting fails the check. A broker that is down or slow may recover, and a proxy in front of
//! it accepts connections and then closes them, so a closed connection alone is no evidence.

use std::sync::Mutex;
use std::time::Duration;

use kafka_troupe_proto::kafka::metadata::MetadataRequest;
use kafka_troupe_proto::kafka::wire::{WireError, WireProblem};

use super::BrokerAddress;
use crate::base::retry::{SHORT_WAIT, first_success};
use crate::base::sync::lock;
use crate::clients::broker_connection::{BrokerConnection, ConnectOptions, ConnectionProblem, Transport};

/// The longest that the check delays a start.
const LIMIT: Duration = Duration::from_millis(3500);
/// The check fails after this many refusals. Each may count towards locking the account.
const MAX_REFUSALS: usize = 3;
/// How many connections in a row must be closed in the same way, to rule out a broker that is starting or stopping.
const ATTEMPTS: usize = 3;

enum Verdict {
    Accepted,
    Refused(String),
    Unreachable,
}

/// Fails if a broker refuses the settings and no broker accepts them. Without TLS and SASL, all brokers must refuse.
pub(crate) async fn check_security(
    brokers: &[BrokerAddress],
    options: &ConnectOptions,
) -> Result<(), String> {
    if options.is_plain() && !matches!(options.transport, Transport::Tcp) {
        return Ok(());
    }
    let refusals = Mutex::new(Vec::new());
    let accepted = first_success(brokers.to_vec(), SHORT_WAIT, |broker| async {
        let broker = broker;
        match Box::pin(judge(&broker, options)).await {
            Verdict::Accepted => Ok(true),
            Verdict::Unreachable => Err(()),
            Verdict::Refused(why) => {
                let mut refusals = lock(&refusals);
                refusals.push(format!("broker at {}: {why}", broker.address()));
                if refusals.len() < MAX_REFUSALS || options.is_plain() { Err(()) } else { Ok(false) }
            }
        }
    });
    let is_accepted = matches!(tokio::time::timeout(LIMIT, accepted).await, Ok(Ok(true)));
    let refusals = lock(&refusals);
    if is_accepted || options.is_plain() && refusals.len() < brokers.len() {
        return Ok(());
    }
    refusals.first().cloned().map_or(Ok(()), Err)
}

async fn judge(broker: &BrokerAddress, options: &ConnectOptions) -> Verdict {
    let (security, protocol) = (&options.security, options.security.protocol());
    let wrong_port = |what: &str| {
        Verdict::Refused(format!("{what}, but security.protocol is {protocol}; correct it or the port"))
    };
    let (mut needs_sasl, mut lacks_tls) = (0, 0);
    for _ in 0..ATTEMPTS {
        let (error, negotiated) =
            match BrokerConnection::connect(&broker.host, broker.port, options.clone()).await {
                Ok(mut connection) => {
                    match connection.call(&MetadataRequest { topics: Some(Vec::new()) }).await {
                        Ok(_) => return Verdict::Accepted,
                        Err(error) => (error, true),
                    }
                }
                Err(error) => (error, false),
            };
        match error.problem {
            ConnectionProblem::Security(why) => return Verdict::Refused(why),
            ConnectionProblem::Wire(WireError { problem: WireProblem::FrameSize { hint, .. }, .. })
                if hint.contains("TLS") =>
            {
                return wrong_port("the port requires TLS");
            }
            problem if !problem.is_hang_up() => return Verdict::Unreachable,
            // a SASL listener responds to ApiVersions, and closes the connection on any other request
            _ if negotiated => needs_sasl += usize::from(security.sasl.is_none()),
            _ => lacks_tls += usize::from(security.tls.is_some() && responds_without_tls(broker).await),
        }
    }
    match (needs_sasl, lacks_tls) {
        (ATTEMPTS, _) => wrong_port("the port requires SASL"),
        (_, ATTEMPTS) => wrong_port("the port does not use TLS"),
        _ => Verdict::Unreachable,
    }
}

/// Negotiates API versions in plain text and disconnects. Nothing of the configuration is sent, not even `client.id`.
async fn responds_without_tls(broker: &BrokerAddress) -> bool {
    BrokerConnection::connect(&broker.host, broker.port, ConnectOptions::new("", LIMIT)).await.is_ok()
}
