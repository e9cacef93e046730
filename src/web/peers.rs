//! The dashboards of the service's other replicas: where they are, and how this process asks them.
//!
//! Every address comes from [`Peers`]. Nothing in a request, in a peer's response or in the group's metadata
//! can add one.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use http::header::AUTHORIZATION;
use http::{HeaderName, HeaderValue, Method, StatusCode};
use kafka_troupe_actors::RemoteDashboard;
use kafka_troupe_proto::config::{Secret, TlsConfig};
use serde_json::{Map, Value};

use super::Dashboard;
use super::access::invalid;
use super::picture::{MAX_REPORT_BYTES, Report};

/// The route at which a process reports on its own members.
pub(super) const REPORT_ROUTE: &str = "troupe-peer";
/// Marks an action that a peer has passed on, and that is therefore not passed on again.
pub(super) const PASSED_ON: HeaderName = HeaderName::from_static("troupe-passed-on");

/// The most dashboards that are asked.
const MAX_PEERS: usize = 200;
/// The timeout for a report, and its wording in an error.
const REPORT_TIMEOUT: (Duration, &str) = (Duration::from_secs(2), "after 2 s");
/// An action may wait for running calls, and for a dead letter.
const ACTION_TIMEOUT: (Duration, &str) = (Duration::from_secs(50), "after 50 s");
/// The size limit of an owner's response. It has room for a preview in which every byte is escaped.
const MAX_ACTION_BYTES: usize = 256 << 10;

/// The dashboards of all replicas of a service, for [`Dashboard::with_peers`].
///
/// Each URL leads to a dashboard's page, such as `http://billing-1:8080/troupe`. This process may be among
/// them, so all replicas can have the same setting.
///
/// Addresses come only from this setting. Redirects are not followed, and an action is passed on at most
/// once, to an owner that checks its token again.
#[derive(Clone, Debug)]
pub struct Peers {
    addresses: Addresses,
    tls: TlsConfig,
}

#[derive(Clone, Debug)]
enum Addresses {
    List(Vec<String>),
    Dns(String),
}

impl Peers {
    /// One dashboard at each URL, and at most 200.
    pub fn list(urls: impl IntoIterator<Item = impl Into<String>>) -> Self {
        let urls = urls.into_iter().map(Into::into).collect();
        Self { addresses: Addresses::List(urls), tls: TlsConfig::default() }
    }

    /// One dashboard at each address of the URL's host, such as a headless Service of Kubernetes. The name is
    /// resolved again whenever the peers are asked, and may have up to 200 addresses.
    pub fn dns(url: impl Into<String>) -> Self {
        Self { addresses: Addresses::Dns(url.into()), tls: TlsConfig::default() }
    }

    /// Sets the trust store and the client certificate for `https:` URLs. By default the system's roots are
    /// trusted.
    #[must_use]
    pub fn with_tls(self, tls: TlsConfig) -> Self {
        Self { tls, ..self }
    }
}

impl Dashboard {
    /// Shows the faults, rates and actors of the members in the `peers`' processes, and passes each preview
    /// and action on to the process that owns its partition. Use this if a load balancer spreads requests
    /// over several replicas.
    ///
    /// ```no_run
    /// use kafka_troupe::web::{Dashboard, Peers};
    ///
    /// # fn dashboard(member: kafka_troupe::ConsumerHandle) -> std::io::Result<Dashboard> {
    /// Dashboard::new([member]).with_peers(Peers::dns("http://billing-peers:8080/troupe"))
    /// # }
    /// ```
    ///
    /// All replicas need the same tokens. The reader's token is sent to every address, and an operator's
    /// token to the owner. With [`with_allowed_hosts`](Self::with_allowed_hosts), list the hosts of the URLs.
    /// Probes and metrics still describe this process alone. Call this before the routes are mounted. Clones
    /// of a dashboard share one picture, so the page of an earlier clone may show the peers too.
    ///
    /// While this process serves at least one open page, it asks each peer once in 2 s, however many pages
    /// are open. Otherwise only an action asks them. If many people watch a large group, let the load
    /// balancer send them to one replica.
    ///
    /// No peer delays the page. If one is down, takes over 2 s to respond or runs an older release, the page
    /// says so, and shows its members as it would without peers. A peer's report has at most 2 MiB. Past
    /// that, it leaves out partitions, the active ones first, and they show as unknown. The plots of handlers
    /// remain those of this process.
    ///
    /// # Errors
    /// A URL is invalid, or a list has more than 200.
    pub fn with_peers(mut self, peers: Peers) -> io::Result<Self> {
        let parse = |url: &str| {
            RemoteDashboard::new(url.trim(), &peers.tls).map_err(|why| {
                // what precedes an @ may be a password
                let shown = url.rsplit('@').next().unwrap_or_default();
                invalid(format!("peer {shown:?}: {why}; expected a URL like http://billing-1:8080/troupe"))
            })
        };

        let directory = match &peers.addresses {
            Addresses::List(urls) if urls.len() > MAX_PEERS => {
                return Err(invalid(format!("{} peers are listed; list at most {MAX_PEERS}", urls.len())));
            }
            Addresses::List(urls) => {
                Directory::List(urls.iter().map(|url| parse(url)).collect::<io::Result<_>>()?)
            }
            Addresses::Dns(url) => Directory::Dns(Box::new(parse(url)?)),
        };

        self.peers = Some(Arc::new(directory));
        Ok(self)
    }

    /// `None` unless the application has named peers.
    pub(super) fn peer_client(&self) -> Option<PeerClient> {
        let directory = Arc::clone(self.peers.as_ref()?);
        Some(PeerClient { directory, token: self.access.token().cloned() })
    }
}

/// The checked addresses of [`Peers`].
pub(super) enum Directory {
    List(Vec<RemoteDashboard>),
    Dns(Box<RemoteDashboard>),
}

/// Asks the peers for their reports, with the token of this process's readers.
#[derive(Clone)]
pub(super) struct PeerClient {
    directory: Arc<Directory>,
    token: Option<Secret>,
}

/// A peer's dashboard, and what it has reported.
#[derive(Clone)]
pub(super) struct Reached {
    pub(super) dashboard: RemoteDashboard,
    pub(super) report: Arc<Report>,
}

/// Why the addresses of the peers are not known.
pub(super) struct Unresolved {
    pub(super) name: String,
    pub(super) why: String,
}

impl PeerClient {
    /// The peers' dashboards now.
    pub(super) async fn dashboards(&self) -> Result<Vec<RemoteDashboard>, Unresolved> {
        let named = match &*self.directory {
            Directory::List(dashboards) => return Ok(dashboards.clone()),
            Directory::Dns(named) => named,
        };

        let why = match named.resolve().await {
            Ok(dashboards) if dashboards.len() <= MAX_PEERS => return Ok(dashboards),
            Ok(dashboards) => {
                format!("the name has {} addresses, and the limit is {MAX_PEERS}", dashboards.len())
            }
            Err(error) => format!("the name cannot be resolved: {error}"),
        };
        Err(Unresolved { name: named.name(), why })
    }

    /// Asks one dashboard for its report. The error says why the peer is unknown.
    pub(super) async fn ask(&self, dashboard: RemoteDashboard) -> Result<Reached, String> {
        let mut request = http::Request::get(format!("{}/{REPORT_ROUTE}", dashboard.path()));
        if let Some(token) = &self.token {
            request = request.header(AUTHORIZATION, format!("Bearer {}", token.expose()));
        }
        let request = request.body(String::new()).map_err(|error| error.to_string())?;

        let response = dashboard.send(request, REPORT_TIMEOUT, MAX_REPORT_BYTES).await?;
        let status = response.status();
        let remedy = match status {
            StatusCode::OK => {
                let mut report: Report = serde_json::from_slice(response.body())
                    .map_err(|_| "the response is not a report of Troupe; check the URL".to_owned())?;
                if self.token.is_none() {
                    report.redact();
                }
                return Ok(Reached { dashboard, report: Arc::new(report) });
            }
            StatusCode::UNAUTHORIZED => "give all replicas the same token in with_token",
            StatusCode::FORBIDDEN => "add the host of the peers' URL to with_allowed_hosts",
            StatusCode::NOT_FOUND => {
                "it runs an older release of Troupe, or the URL's path is not the dashboard's"
            }
            _ => "see its log",
        };
        Err(format!("HTTP {status}; {remedy}"))
    }
}

/// An operator's request, as it is passed on to the owner of its partition.
pub(super) struct PassedRequest {
    pub(super) method: Method,
    /// The route below the dashboard's path, with its query.
    pub(super) route: String,
    /// The operator's own credentials, which the owner checks again.
    pub(super) authorization: HeaderValue,
}

/// The owner's response to a [`PassedRequest`].
pub(super) struct PassedResponse {
    pub(super) status: StatusCode,
    pub(super) body: Map<String, Value>,
}

impl PassedRequest {
    /// Sends the request to `owner`. Only a status and a JSON object come back, so a peer cannot make this
    /// process serve a page or a header.
    pub(super) async fn send_to(self, owner: &RemoteDashboard) -> Result<PassedResponse, String> {
        let request = http::Request::builder()
            .method(self.method)
            .uri(format!("{}/{}", owner.path(), self.route))
            .header(AUTHORIZATION, self.authorization)
            .header(PASSED_ON, "1")
            .body(String::new())
            .map_err(|error| error.to_string())?;

        let response = owner.send(request, ACTION_TIMEOUT, MAX_ACTION_BYTES).await?;
        let status = response.status();
        let body = serde_json::from_slice(response.body()).ok();

        match (status.as_u16(), body) {
            (200 | 400 | 403 | 404 | 409 | 503, Some(body)) => Ok(PassedResponse { status, body }),
            (401 | 404, _) => Err(format!("HTTP {status}; call with_actions in every replica")),
            _ => Err(format!("HTTP {status}, and the response is not one of Troupe")),
        }
    }
}
