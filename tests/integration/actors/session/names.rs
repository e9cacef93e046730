//! Host names of `zookeeper.connect` whose addresses change.

use std::future::{pending, ready};
use std::io;

use futures_util::FutureExt as _;
use kafka_troupe_proto::config::ServerAddress;
use troupe_cluster::Proxy;

use super::*;

/// The only name that resolves, and where it leads.
struct DnsRecord {
    host: &'static str,
    proxy: Proxy,
}

#[tokio::test]
async fn a_session_follows_names_to_new_addresses_while_another_name_hangs() {
    let server = own_zookeeper();
    let record_of = |host| DnsRecord { host, proxy: Proxy::start(server.zookeeper_connect()).unwrap() };
    let record = Arc::new(Mutex::new(record_of("first")));

    let dns = Arc::clone(&record);
    let resolver = Box::new(move |name: ServerAddress| match &*dns.lock().unwrap() {
        _ if name.host == "hangs" => pending().boxed(),
        known if name.host == known.host => ready(Ok(vec![known.proxy.address().parse().unwrap()])).boxed(),
        _ => ready(Err(io::ErrorKind::NotFound.into())).boxed(),
    });

    let patience = Duration::from_secs(20);
    let mut config = config("hangs:1,first:1,late:1");
    config.session_timeout = patience;
    config.connection_timeout = patience;

    let spec = ConnectSpec::new(SessionEpoch(1), &config);
    let client = ZooKeeperAsync::connect_with_resolver(spec, Arc::new(|_| {}), resolver).await.unwrap();
    client.create("/member", Vec::new(), NodeMode::Ephemeral).await.unwrap();

    for host in ["first", "late"] {
        let former = std::mem::replace(&mut *record.lock().unwrap(), record_of(host));
        former.proxy.cut();

        let deadline = Instant::now() + patience;
        while !matches!(client.exists("/member", false).await, Ok(Some(_))) {
            assert!(Instant::now() < deadline, "the session did not reach the new address of {host}");
        }
    }
}
