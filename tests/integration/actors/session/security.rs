//! Digest authentication, ACLs, and servers that demand more than the settings offer.

use futures_util::StreamExt as _;
use kafka_troupe::Subscription;
use kafka_troupe_proto::config::{SecurityConfig, ZooKeeperSecurity};
use troupe_cluster::secure::PASSWORD;
use zookeeper_async::{Acl, Permission, ZooKeeper, ZooKeeperExt as _};

use super::*;

pub fn digest(password: &str) -> String {
    format!("zookeeper.digest.username=alice\nzookeeper.digest.password={password}\nzookeeper.set.acl=true\n")
}

pub fn settings(file: &str) -> ZooKeeperSecurity {
    SecurityConfig::from_properties(file).unwrap().zookeeper
}

/// Opens a session with the security settings of a properties file.
pub async fn open(connect: &str, file: &str) -> Result<(Session, SessionEpoch), String> {
    let mut config = config(connect);
    // only a recognized cause ends the attempts before the test's patience
    (config.connection_timeout, config.session_timeout) = (PATIENCE * 2, PATIENCE);
    config.security = settings(file);
    let mut session = Session::start(config).await;
    let epoch = session.ask(WaitConnected).await.map_err(|error| error.to_string())?;
    session.until(&SessionEvent::Connected { session: epoch }).await;
    Ok((session, epoch))
}

pub async fn assert_refused(connect: &str, file: &str, words: &str) {
    let why = open(connect, file).await.map(drop).expect_err(words);
    assert!(why.contains(words) && !why.contains(PASSWORD), "expected {words:?} in {why}");
}

/// An independent client with the digest identity of `alice`.
pub struct Operator(ZooKeeper);

impl Operator {
    pub async fn connect(connect: &str) -> Self {
        let (reported, mut states) = tokio::sync::mpsc::unbounded_channel();
        let client = ZooKeeper::connect_with_retry_time(connect, PATIENCE, |_| {}, PATIENCE).await.unwrap();
        client.add_listener(move |state| _ = reported.send(state));
        states.recv().await;
        client.add_auth("digest", format!("alice:{PASSWORD}").into()).await.unwrap();
        Self(client)
    }

    /// Creates `path` if needed, and leaves only `rights` to identities other than `alice`.
    async fn restrict(&self, path: &str, rights: Permission) {
        if path != "/" {
            self.0.ensure_path(path).await.unwrap();
        }
        let acl = vec![Acl::new(Permission::ALL, "auth", ""), Acl::new(rights, "world", "anyone")];
        self.0.set_acl(path, acl, None).await.unwrap();
    }

    /// Returns the sorted ACL of `path`, without password hashes.
    pub async fn acl(&self, path: &str) -> String {
        let text = |it: &Acl| format!("{}:{}:{}", it.scheme, it.id.split(':').next().unwrap(), it.perms);
        let mut entries: Vec<_> = self.0.get_acl(path).await.unwrap().0.iter().map(text).collect();
        entries.sort();
        entries.join(" ")
    }
}

async fn tool(connect: &str, file: &str) -> ZooKeeperAdmin {
    ZooKeeperAdmin::connect_with(connect.parse().unwrap(), PATIENCE, &settings(file)).await.unwrap()
}

#[actix::test]
async fn the_identity_and_protected_watches_survive_reconnects() {
    let connect = chroot().await;
    let operator = Operator::connect(&connect).await;
    operator.restrict("/private", Permission::NONE).await;
    let (mut session, epoch) = open(&connect, &digest(PASSWORD)).await.unwrap();
    for round in 0..3 {
        session.ask(children("/private")).await.unwrap();
        let client = session.stash.last();
        let reads = (0..200).map(async |number| {
            let read = client.data("/private", false).await;
            if number == 0 {
                client.leave_server(true);
            }
            assert!(matches!(read, Ok(_) | Err(ZkError::ConnectionLoss(_))), "{read:?}");
        });
        join_all(reads).await;
        session.until(&SessionEvent::Connected { session: epoch }).await;
        session.ask(create(epoch, &format!("/private/{round}"), b"")).await.unwrap();
        assert_eq!(session.event().await, children_changed("/private"));
    }
}

#[actix::test]
async fn parents_that_exist_need_no_permission() {
    let connect = chroot().await;
    let operator = Operator::connect(&connect).await;
    operator.restrict("/consumers/ours", Permission::CREATE).await;
    operator.restrict("/consumers/theirs", Permission::READ).await;
    operator.restrict("/consumers", Permission::READ).await;
    operator.restrict("/", Permission::NONE).await;
    // the heartbeat is answered although it may not write to the root
    let ((session, _), tool) = (open(&connect, "").await.unwrap(), tool(&connect, "").await);
    let write = async |group: &str| {
        let member = session.ask(register(&format!("/consumers/{group}/ids/a"))).await;
        let tool = tool.put_offset(group, &key("t", 0), 1).await;
        (member.err().map(|it| it.to_string()), tool.err().map(|it| it.to_string()))
    };
    assert_eq!(write("ours").await, (None, None));
    assert_eq!(operator.acl("/consumers/ours/ids/a").await, "world:anyone:ALL");
    let (of_member, of_tool) = write("theirs").await;
    assert!(of_member.unwrap().contains("create /consumers/theirs/ids: NoAuth"));
    assert!(of_tool.unwrap().contains("create /consumers/theirs/offsets: NoAuth"));
    operator.restrict("/consumers/theirs", Permission::ALL).await;
    assert_eq!(write("theirs").await, (None, None));
}

#[actix::test]
async fn members_and_tools_protect_their_nodes_and_recover_from_a_denial() -> Result {
    let cluster = Cluster::shared(KafkaVersion::V3_9_1);
    cluster.create_topic("protected", 1, 1)?;
    cluster.produce("protected", numbered(1, 0..1))?;
    let connect = cluster.zookeeper_connect();
    let start = async |password| {
        let file = format!(
            "zookeeper.connect={connect}\nzookeeper.session.timeout.ms=30000\ngroup.id=protected\n\
             auto.offset.reset=smallest\n{}",
            digest(password)
        );
        let config = ConsumerConfig::from_properties(&file).unwrap().config;
        ConsumerSystem::builder(config).subscription(Subscription::topic("protected").pull()).start().await
    };
    let (member, operator) = (start(PASSWORD).await?, Operator::connect(&connect).await);
    let mut stream = member.streams("protected").remove(0);
    tool(&connect, &digest(PASSWORD)).await.put_offset("protected", &key("other", 0), 1).await?;
    timeout(PATIENCE, stream.next()).await?.ok_or("the stream ended")??;
    stream.ack();
    until_async("a commit", async || member.commit().await.unwrap().all()).await;
    let offset = "/consumers/protected/offsets/protected/0";
    let nodes = operator.0.get_children_recursive("/consumers/protected").await?;
    assert!(nodes.iter().any(|path| path == offset), "{nodes:?}");
    for path in nodes {
        assert_eq!(operator.acl(&path).await, "digest:alice:ALL world:anyone:READ", "{path}");
    }

    let why = start("mistyped").await.map(drop).unwrap_err().to_string();
    assert!(why.contains("create /consumers/protected/ids/") && why.contains("digest.password"), "{why}");

    let read_only = vec![Acl::new(Permission::READ | Permission::ADMIN, "auth", "")];
    operator.0.set_acl(offset, read_only, None).await?;
    cluster.produce("protected", numbered(1, 1..2))?;
    timeout(PATIENCE, stream.next()).await?.ok_or("the stream ended")??;
    stream.ack();
    let denied = format!("{:?}", member.commit().await);
    assert!(denied.contains("NoAuth") && denied.contains(offset), "{denied}");
    operator.restrict(offset, Permission::READ).await;
    until_async("a commit", async || member.commit().await.unwrap().all()).await;
    assert_eq!(operator.0.get_data(offset, false).await?.0, b"2");
    member.shutdown().await;
    Ok(())
}

#[actix::test]
async fn the_parent_of_all_groups_stays_open() {
    let connect = chroot().await;
    for (group, password) in [("first", PASSWORD), ("second", "another identity")] {
        tool(&connect, &digest(password)).await.put_offset(group, &key("t", 0), 1).await.unwrap();
    }
}

/// Starts a server that accepts only SASL, and returns it with the port that requires TLS.
pub fn strict_zookeeper() -> (Cluster, u16) {
    let port = troupe_cluster::free_port().unwrap();
    let builder = secured_zookeepers(ZooKeeperVersion::V3_8_4)
        .zookeeper_property("client.portUnification", "false")
        .zookeeper_property("secureClientPort", port.to_string())
        .zookeeper_property("secureClientPortAddress", "127.0.0.1")
        .zookeeper_property("sessionRequireClientSASLAuth", "true")
        .zookeeper_property("DigestAuthenticationProvider.enabled", "false");
    (builder.start().unwrap(), port)
}

#[actix::test]
async fn a_server_that_demands_tls_or_sasl_fails_the_start() {
    let (server, port) = strict_zookeeper();
    let plain = server.zookeeper_connect();
    assert_refused(&plain, "", "requires authentication; set zookeeper.sasl.jaas.config").await;
    assert_refused(&plain, &digest(PASSWORD), "rejected digest authentication").await;
    assert_refused(&format!("localhost:{port}"), "", "requires TLS; set zookeeper.ssl.client.enable").await;
    #[cfg(not(feature = "zookeeper-secure"))]
    assert_refused(&plain, "zookeeper.ssl.client.enable=true", "feature `zookeeper-secure`").await;
}
