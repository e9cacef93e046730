//! PLAIN, SCRAM and OAUTHBEARER, by rsasl.
//!
//! Like Kafka, rsasl uses the UTF-8 bytes of a password without SASLprep. For SCRAM it escapes the user name
//! and verifies the broker's nonce and signature, but it does not bound the iteration count.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex};

use kafka_troupe_proto::config::{Credentials, Secret};
use rsasl::callback::{Context, Request, SessionCallback, SessionData};
use rsasl::mechanisms::scram::properties::{Iterations, Salt, SaltedPassword};
use rsasl::mechanisms::scram::tools::hash_password;
use rsasl::mechanisms::{oauthbearer, plain, scram};
use rsasl::prelude::{Mechname, Registry, SASLClient, SASLConfig, Session, SessionError};
use rsasl::property::{AuthId, OAuthBearerKV, OAuthBearerToken, Password};

use super::{LoginError, Mechanism, Step};
use crate::base::sync::lock;

/// The iteration counts that a broker may ask for in SCRAM. The lowest is Kafka's minimum: fewer would help
/// an impostor to guess the password. More than the highest would tie up a thread.
const ITERATIONS: RangeInclusive<u32> = 4096..=1_000_000;

static MECHANISMS: &[rsasl::prelude::Mechanism] =
    &[plain::PLAIN, scram::SCRAM_SHA256, scram::SCRAM_SHA512, oauthbearer::OAUTHBEARER];

/// The key of the last SCRAM login. All brokers use the same salt, so further logins derive nothing.
pub(super) type ScramKeys = Mutex<Option<DerivedKey>>;

pub(super) struct DerivedKey {
    salt: Vec<u8>,
    iterations: u32,
    key: Vec<u8>,
}

/// The credentials for one exchange.
pub(super) enum Login {
    Password(Credentials, Arc<ScramKeys>),
    /// A bearer token and the SASL extensions.
    Token(Secret, BTreeMap<String, String>),
}

impl Login {
    /// Starts an exchange of the mechanism with this name.
    pub(super) fn begin(self, mechanism: &str) -> Result<Box<dyn Mechanism>, LoginError> {
        let name = Mechname::parse(mechanism.as_bytes()).map_err(invalid)?;
        let registry = Registry::with_mechanisms(MECHANISMS);
        let config = SASLConfig::builder().with_registry(registry).with_callback(self).map_err(invalid)?;

        let session = SASLClient::new(config).start_suggested(&[name]).map_err(invalid)?;
        Ok(Box::new(session))
    }
}

impl SessionCallback for Login {
    fn callback(
        &self,
        session: &SessionData,
        context: &Context,
        request: &mut Request,
    ) -> Result<(), SessionError> {
        match self {
            Self::Password(Credentials { username, password, .. }, keys) => {
                let password = password.expose().as_bytes();
                request.satisfy::<AuthId>(username)?.satisfy::<Password>(password)?;

                // The context has these only once the broker's first SCRAM message has arrived.
                let Some(salt) = context.get_ref::<Salt>() else { return Ok(()) };
                let Some(&iterations) = context.get_ref::<Iterations>() else { return Ok(()) };

                let mut cache = lock(keys);
                let is_stale =
                    cache.as_ref().is_some_and(|last| last.salt != salt || last.iterations != iterations);
                if is_stale {
                    *cache = None;
                }

                let mechanism = session.mechanism().mechanism.as_str();
                let derived = cache.get_or_insert_with(|| derive(mechanism, password, salt, iterations));
                request.satisfy::<SaltedPassword>(&derived.key)?;
            }
            Self::Token(token, extensions) => {
                let pairs: Vec<_> =
                    extensions.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
                request.satisfy::<OAuthBearerToken>(token.expose())?.satisfy::<OAuthBearerKV>(&pairs)?;
            }
        }
        Ok(())
    }
}

fn derive(mechanism: &str, password: &[u8], salt: &[u8], iterations: u32) -> DerivedKey {
    let key = if mechanism == "SCRAM-SHA-256" {
        let mut key = Default::default();
        hash_password::<sha2::Sha256>(password, iterations, salt, &mut key);
        key.to_vec()
    } else {
        let mut key = Default::default();
        hash_password::<sha2::Sha512>(password, iterations, salt, &mut key);
        key.to_vec()
    };
    DerivedKey { salt: salt.to_vec(), iterations, key }
}

impl Mechanism for Session {
    fn step(&mut self, reply: Option<&[u8]>) -> Result<Step, LoginError> {
        match reply {
            None => {}
            Some(reply) if self.get_mechname().as_str().starts_with("SCRAM") => check_scram(reply)?,
            // PLAIN and OAUTHBEARER have one message, which a broker accepts with an empty reply.
            Some([]) => return Ok(Step::Done),
            // rsasl would report the error reply of OAUTHBEARER as a finished exchange.
            Some(reason) => return Ok(Step::Rejected(String::from_utf8_lossy(reason).into_owned())),
        }

        let mut message = Vec::new();
        match Session::step(self, reply, &mut message) {
            Ok(state) if state.has_sent_message() => Ok(Step::Send(message)),
            Ok(_) => Ok(Step::Done),
            Err(SessionError::MutualAuthenticationFailed) => {
                Err(invalid("the broker's SCRAM signature is wrong"))
            }
            Err(error) => Err(invalid(error)),
        }
    }
}

/// Refuses a SCRAM message that is malformed, or whose iteration count is outside [`ITERATIONS`].
fn check_scram(reply: &[u8]) -> Result<(), LoginError> {
    for attribute in reply.split(|byte| *byte == b',') {
        match attribute {
            [b'i', b'=', count @ ..] => {
                let count = String::from_utf8_lossy(count).parse();
                if !count.is_ok_and(|count| ITERATIONS.contains(&count)) {
                    let why = format!("the broker's SCRAM iteration count is not in {ITERATIONS:?}");
                    return Err(invalid(why));
                }
            }
            [_, b'=', ..] => {}
            // rsasl panics on an attribute of less than two bytes.
            _ => return Err(invalid("the broker's SCRAM message is malformed")),
        }
    }
    Ok(())
}

fn invalid(why: impl Display) -> LoginError {
    LoginError::Rejected(format!(
        "SASL authentication failed: {why}; check sasl.mechanism and the broker's address"
    ))
}
