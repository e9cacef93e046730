//! GSSAPI (RFC 4752) with the system's Kerberos library. rsasl's GSSAPI client cannot select a principal, and
//! asks to delegate the user's ticket to the server, so this module uses libgssapi directly.
//!
//! The library's safe interface reads only the process's default ticket cache. A keytab is therefore used as
//! in librdkafka: `kinit` fills that cache. A valid ticket of another principal is never overwritten.

use std::env;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::config::KerberosConfig;
use libgssapi::context::{ClientCtx, CtxFlags, SecurityContext};
use libgssapi::credential::{Cred, CredUsage};
use libgssapi::error::Error;
use libgssapi::name::Name;
use libgssapi::oid::{GSS_MECH_KRB5, GSS_NT_HOSTBASED_SERVICE, GSS_NT_KRB5_PRINCIPAL, OidSet};
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::LoginError::{self, Rejected, Unavailable};
use super::{MAX_BACKOFF, Mechanism, Step, blocking};

/// Kafka supports no SASL security layer; TLS protects the connection.
const NO_SECURITY_LAYER: u8 = 1;

/// The source of the client's tickets.
pub(super) struct Tickets {
    config: KerberosConfig,
    /// When to run `kinit` again. Locked while a login talks to the KDC, so a silent KDC ties up only one
    /// thread.
    renew_at: Arc<Mutex<Option<Instant>>>,
}

/// The client's credentials from the ticket cache.
struct Ticket {
    credentials: Cred,
    /// The remaining lifetime.
    lifetime: Duration,
}

impl Tickets {
    pub(super) fn new(config: &KerberosConfig) -> Result<Self, String> {
        if let Some(cache) = &config.ticket_cache
            && !is_in_environment("KRB5CCNAME", cache.as_ref())
        {
            return Err(format!(
                "the JAAS option ticketCache needs the environment variable KRB5CCNAME={cache}"
            ));
        }
        if config.use_keytab && config.principal.is_none() {
            return Err("a keytab needs the JAAS option principal, or sasl.kerberos.principal".to_owned());
        }

        Ok(Self { config: config.clone(), renew_at: Arc::default() })
    }

    /// Obtains a ticket for the broker at `host`.
    pub(super) async fn begin(self: &Arc<Self>, host: &str) -> Result<Box<dyn Mechanism>, LoginError> {
        let this = Arc::clone(self);
        let service = format!("{}@{host}", self.config.service_name);

        let mut renew_at = Arc::clone(&self.renew_at).lock_owned().await;
        blocking(move || {
            let credentials = this.credentials(&mut renew_at)?;
            let exchange = Gssapi::begin(credentials, &service)?;
            Ok(Box::new(exchange) as Box<dyn Mechanism>)
        })
        .await
    }

    /// Returns the client's credentials from the ticket cache, after running `kinit` if that is due.
    fn credentials(&self, renew_at: &mut Option<Instant>) -> Result<Cred, LoginError> {
        let KerberosConfig { principal, keytab, use_keytab, use_ticket_cache, .. } = &self.config;
        let cached = acquire(principal.as_deref());

        // The library itself obtains and renews tickets with the keytab in this variable.
        let is_automatic = keytab.as_ref().is_some_and(|path| is_in_environment("KRB5_CLIENT_KTNAME", path));
        // Before the first `kinit`, a cached ticket counts only if the settings allow the ticket cache.
        let is_due = cached.is_err() || renew_at.map_or(!use_ticket_cache, |due| due <= Instant::now());
        let needs_kinit = *use_keytab && !is_automatic && is_due;
        let principal = match principal.as_deref() {
            Some(principal) if needs_kinit => principal,
            _ => return cached.map(|ticket| ticket.credentials),
        };

        // `kinit` would overwrite the valid ticket of another principal.
        if cached.is_err() && acquire(None).is_ok() {
            return Err(Rejected(format!(
                "the Kerberos ticket cache belongs to another principal than {principal}; set the \
                 environment variable KRB5CCNAME to a file for this program"
            )));
        }

        let renewed = match kinit(principal, keytab.as_deref()) {
            Ok(()) => acquire(Some(principal)),
            Err(error) => Err(error),
        };
        match (renewed, cached) {
            (Ok(Ticket { credentials, lifetime }), _) => {
                *renew_at = Some(Instant::now() + lifetime * 4 / 5);
                Ok(credentials)
            }
            (Err(error), Ok(Ticket { credentials, lifetime })) if renew_at.is_some() => {
                tracing::warn!(
                    %error,
                    "cannot renew the Kerberos ticket; using the current one until it expires"
                );
                *renew_at = Some(Instant::now() + MAX_BACKOFF.max(lifetime / 4));
                Ok(credentials)
            }
            (Err(error), _) => Err(error),
        }
    }
}

/// Whether the environment variable names `file`. Either may have the prefix `FILE:`.
fn is_in_environment(variable: &str, file: &Path) -> bool {
    let file = file.to_string_lossy();
    env::var(variable)
        .is_ok_and(|value| value.trim_start_matches("FILE:") == file.trim_start_matches("FILE:"))
}

/// Returns the cached credentials of `principal`, or of the default principal.
fn acquire(principal: Option<&str>) -> Result<Ticket, LoginError> {
    let acquire = || -> Result<_, Error> {
        let name =
            principal.map(|name| Name::new(name.as_bytes(), Some(GSS_NT_KRB5_PRINCIPAL))).transpose()?;
        let mechanisms = OidSet::singleton(GSS_MECH_KRB5)?;
        let credentials = Cred::acquire(name.as_ref(), None, CredUsage::Initiate, Some(&mechanisms))?;
        let lifetime = credentials.lifetime()?;
        Ok(Ticket { credentials, lifetime })
    };

    let why = match acquire() {
        Ok(ticket) if ticket.lifetime.is_zero() => "the ticket has expired".to_owned(),
        Ok(ticket) => return Ok(ticket),
        Err(error) => error.to_string(),
    };
    Err(classify(format!(
        "there is no valid Kerberos ticket for {}: {why}; run kinit, or check KRB5CCNAME and the keytab in \
         sasl.jaas.config",
        principal.unwrap_or("the current user")
    )))
}

/// Fills the ticket cache from `keytab`, or from the default keytab.
fn kinit(principal: &str, keytab: Option<&Path>) -> Result<(), LoginError> {
    let mut command = Command::new("kinit");
    command.arg("-k").env("LC_ALL", "C").stdin(Stdio::null());
    if let Some(keytab) = keytab {
        command.arg("-t").arg(keytab);
    }

    match command.args(["--", principal]).output() {
        Ok(output) if output.status.success() => Ok(()),
        Ok(output) => Err(classify(format!(
            "cannot log in to Kerberos as {principal}: {}; check the JAAS options keyTab and principal, or \
             sasl.kerberos.keytab and sasl.kerberos.principal",
            String::from_utf8_lossy(&output.stderr).trim()
        ))),
        Err(error) => Err(Rejected(format!(
            "cannot run kinit: {error}; install it, or set the environment variable KRB5_CLIENT_KTNAME to \
             the keytab"
        ))),
    }
}

/// Recognises an outage of the KDC by MIT's and Heimdal's messages, because `kinit` has one exit code for all
/// errors.
fn classify(why: String) -> LoginError {
    let why = why.split_whitespace().collect::<Vec<_>>().join(" ");
    let signs = ["Cannot contact any KDC", "Resource temporarily unavailable", "unable to reach any KDC"];
    if signs.iter().any(|sign| why.contains(sign)) { Unavailable(why) } else { Rejected(why) }
}

struct Gssapi {
    context: ClientCtx,
    /// The first message, which contains the ticket.
    first: Vec<u8>,
}

impl Mechanism for Gssapi {
    fn step(&mut self, reply: Option<&[u8]>) -> Result<Step, LoginError> {
        let Some(reply) = reply else { return Ok(Step::Send(std::mem::take(&mut self.first))) };
        Ok(self.respond(reply).unwrap_or_else(|error| Step::Rejected(error.to_string())))
    }
}

impl Gssapi {
    /// Obtains a ticket for `service`, which has the form `name@host`. This may wait for the KDC.
    fn begin(credentials: Cred, service: &str) -> Result<Self, LoginError> {
        let failed = |error: Error| {
            classify(format!(
                "cannot obtain a Kerberos ticket for {}: {error}; check sasl.kerberos.service.name and the \
                 broker's host name",
                service.replace('@', "/")
            ))
        };

        let target = Name::new(service.as_bytes(), Some(GSS_NT_HOSTBASED_SERVICE)).map_err(failed)?;
        let flags = CtxFlags::GSS_C_MUTUAL_FLAG | CtxFlags::GSS_C_SEQUENCE_FLAG | CtxFlags::GSS_C_INTEG_FLAG;
        let mut context = ClientCtx::new(Some(credentials), target, flags, Some(GSS_MECH_KRB5));

        let token = context.step(None, None).map_err(failed)?;
        let first = token.map(|token| token.to_vec()).unwrap_or_default();
        Ok(Self { context, first })
    }

    /// Answers the broker's tokens until the context is complete, and then its offer of security layers.
    fn respond(&mut self, reply: &[u8]) -> Result<Step, Error> {
        if !self.context.is_complete() {
            let token = self.context.step(Some(reply), None)?;
            return Ok(Step::Send(token.map(|token| token.to_vec()).unwrap_or_default()));
        }

        // The offer and the choice consist of a bit mask of layers and a three-byte buffer size.
        let offer = self.context.unwrap(reply)?;
        match *offer {
            [layers, _, _, _] if layers & NO_SECURITY_LAYER != 0 => {
                let choice = self.context.wrap(false, &[NO_SECURITY_LAYER, 0, 0, 0])?;
                Ok(Step::SendLast(choice.to_vec()))
            }
            _ => Ok(Step::Rejected("the broker requires a SASL security layer".to_owned())),
        }
    }
}
