//! Three replicas on a real broker, behind Debian's nginx with round robin.

use std::fs;
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::Command;

use kafka_troupe::config::ProducerConfigBuilder;
use kafka_troupe::producer::{Outgoing, Producer};
use serde_json::Value;
use tempfile::TempDir;
use troupe_cluster::secure::Keys;
use troupe_cluster::{Cluster, KafkaVersion, Process, debian_unpacked, free_port, until};
use troupe_http::Request;

use crate::examples::process::program;

pub const PARTITIONS: i32 = 6;
pub const ACTION_TOKEN: &str = "s3cret";
/// Like pods, the replicas have one port and different addresses.
const HOSTS: [&str; 3] = ["127.0.0.2", "127.0.0.3", "127.0.0.4"];

pub struct Service {
    /// The name of the topic and of the group.
    pub name: &'static str,
    pub cluster: &'static Cluster,
    pub replicas: Vec<Replica>,
    /// The address of nginx.
    pub front: String,
    producer: Producer,
    folder: TempDir,
    _nginx: Process,
}

pub struct Replica {
    pub address: String,
    process: Process,
}

impl Service {
    /// With peers, two replicas find them by a name with three addresses, and the third by a list of `https:` URLs.
    pub async fn start(name: &'static str, has_peers: bool) -> Self {
        let cluster = Cluster::shared(KafkaVersion::V4_1_1);
        cluster.create_topic(name, PARTITIONS, 1).unwrap();
        cluster.create_topic(&format!("{name}.dead"), 1, 1).unwrap();
        cluster
            .client()
            .create_topic_with(&format!("{name}.totals"), 1, 1, &[("max.message.bytes", "500")])
            .unwrap();

        let folder = tempfile::tempdir().unwrap();
        let [port, front_port, tls_port] = [(); 3].map(|()| free_port().unwrap());
        let addresses = HOSTS.map(|host| format!("{host}:{port}"));
        let nginx = start_nginx(&folder, &addresses, front_port, tls_port);

        let hosts = folder.path().join("hosts");
        fs::write(&hosts, HOSTS.map(|host| format!("{host} billing-peers\n")).concat()).unwrap();
        fs::write(folder.path().join("repaired"), "").unwrap();

        let mut replicas = Vec::new();
        for (number, address) in addresses.into_iter().enumerate() {
            let mut command = Command::new(program("dashboard_replica"));
            command
                .env("TOPIC", name)
                .env("LISTEN", &address)
                .env("REPAIRED", folder.path().join("repaired"));
            command.env("KAFKA_BOOTSTRAP_SERVERS", cluster.bootstrap()).env("KAFKA_GROUP_ID", name);
            command
                .env("KAFKA_CLIENT_ID", format!("billing-{number}"))
                .env("KAFKA_CONSUMER_ID", format!("billing-{number}"));
            command.env("KAFKA_TROUPE_ACTIONS_DEAD_LETTER_TOPIC", format!("{name}.dead"));
            command.env("KAFKA_AUTO_OFFSET_RESET", "earliest").env("KAFKA_AUTO_COMMIT_INTERVAL_MS", "500");
            command.env("KAFKA_SESSION_TIMEOUT_MS", "10000").env("KAFKA_HEARTBEAT_INTERVAL_MS", "500");

            if has_peers && number < 2 {
                command.env("PEERS_DNS", format!("http://billing-peers:{port}/troupe"));
                command.env("LD_PRELOAD", nss_wrapper()).env("NSS_WRAPPER_HOSTS", &hosts);
            } else if has_peers {
                let urls = [0, 1, 2].map(|peer| format!("https://127.0.0.1:{tls_port}/{peer}/"));
                command.env("PEERS", urls.join(",")).env("PEERS_CA", Keys::shared().path("ca.pem"));
            }

            let process =
                Process::with_log(&mut command, &folder.path().join(format!("{number}.log"))).unwrap();
            replicas.push(Replica { address, process });
        }

        let producer = Producer::start(ProducerConfigBuilder::new().bootstrap_servers(cluster.bootstrap()))
            .await
            .unwrap();
        let front = format!("127.0.0.1:{front_port}");
        let mut service = Self { name, cluster, replicas, front, producer, folder, _nginx: nginx };
        service.until_settled();
        service
    }

    /// The page behind nginx, with the reader's login.
    pub fn page(&self) -> String {
        format!("http://any:reader@{}/troupe/", self.front.replace("127.0.0.1", "ops.test"))
    }

    /// Waits until the running replicas have equal shares of all partitions.
    pub fn until_settled(&mut self) {
        let share = PARTITIONS as usize / self.replicas.len();

        for Replica { address, process } in &mut self.replicas {
            process.until("its share of the partitions", |_| {
                TcpStream::connect(&*address).is_ok() && owned_by(address).len() == share
            });
        }
    }

    pub fn owner_of(&self, partition: i32) -> usize {
        self.replicas.iter().position(|replica| owned_by(&replica.address).contains(&partition)).unwrap()
    }

    pub fn kill(&mut self, replica: usize) -> String {
        let Replica { address, mut process } = self.replicas.remove(replica);
        process.kill().unwrap();
        address
    }

    /// Appends a record, and returns its offset.
    pub async fn produce(&self, partition: i32, value: &str) -> i64 {
        let record = Outgoing::to(self.name).partition(partition).value(value).header("trace-id", "7f3a");
        self.producer.send(record).await.unwrap().offset.unwrap()
    }

    /// Lets the handlers accept this value.
    pub fn repair(&self, value: &str) {
        fs::write(self.folder.path().join("repaired"), value).unwrap();
    }
}

fn owned_by(address: &str) -> Vec<i32> {
    let (_, status) = request(address, "GET status", "reader");
    let partitions = status["partitions"].as_array().into_iter().flatten();
    partitions.map(|partition| partition["partition"].as_i64().unwrap() as i32).collect()
}

/// Sends a request such as `GET status` to a dashboard, and returns the status and the JSON.
pub fn request(address: &str, line: &str, token: &str) -> (u16, Value) {
    let (method, route) = line.split_once(' ').unwrap();
    let request = Request::new(method, address, &format!("/troupe/{route}"));
    let response = request.header("authorization", &format!("Bearer {token}")).send().response();

    (response.status, serde_json::from_str(&response.body).unwrap_or_default())
}

/// The library that makes a process resolve names from a file of the test.
fn nss_wrapper() -> PathBuf {
    let folders = fs::read_dir(debian_unpacked("libnss-wrapper").unwrap().join("usr/lib")).unwrap();
    folders
        .map(|folder| folder.unwrap().path().join("libnss_wrapper.so"))
        .find(|library| library.exists())
        .unwrap()
}

/// One port balances over all replicas, with the usual `Host` header. The other reaches each by a path, over TLS.
fn start_nginx(folder: &TempDir, replicas: &[String; 3], front_port: u16, tls_port: u16) -> Process {
    let servers = replicas.each_ref().map(|address| format!("server {address};")).join(" ");
    let location =
        |number: usize| format!("location /{number}/ {{ proxy_pass http://{}/troupe/; }}", replicas[number]);
    let locations = [0, 1, 2].map(location).join(" ");
    let [certificate, key] = ["server.pem", "server.key"].map(|file| Keys::shared().path(file));
    let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
        .map(|kind| format!("{kind}_temp_path .;"))
        .join(" ");

    let configuration = format!(
        "daemon off; master_process off; pid nginx.pid; error_log stderr; events {{}}
        http {{
            access_log off; {temporary}
            upstream billing {{ {servers} }}
            server {{
                listen 127.0.0.1:{front_port};
                location / {{ proxy_pass http://billing; proxy_set_header Host $host; }}
            }}
            server {{
                listen 127.0.0.1:{tls_port} ssl; ssl_certificate {certificate}; ssl_certificate_key {key};
                {locations}
            }}
        }}"
    );
    fs::write(folder.path().join("nginx.conf"), configuration).unwrap();

    let mut command = Command::new(debian_unpacked("nginx").unwrap().join("usr/sbin/nginx"));
    command.arg("-p").arg(folder.path()).args(["-c", "nginx.conf", "-e", "stderr"]);
    let nginx = Process::with_log(&mut command, &folder.path().join("nginx.log")).unwrap();

    until("nginx listens", || {
        TcpStream::connect(("127.0.0.1", front_port)).map(drop).map_err(|_| nginx.log())
    });
    nginx
}
