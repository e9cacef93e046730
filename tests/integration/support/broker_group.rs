//! Broker groups. All members append to the group's output file, which shows who reads each partition.

use std::fs::{self, File};
use std::io::Write;

use kafka_troupe::Subscription;
use troupe_cluster::{JavaMember, debian_program};

use super::local::{Act, Recorder};
use super::*;

pub const RANGE: &str = "partition.assignment.strategy=org.apache.kafka.clients.consumer.RangeAssignor";
pub const ROUND_ROBIN: &str =
    "partition.assignment.strategy=org.apache.kafka.clients.consumer.RoundRobinAssignor";
pub const STICKY: &str =
    "partition.assignment.strategy=org.apache.kafka.clients.consumer.CooperativeStickyAssignor";
pub const KIP_848: &str = "group.protocol=consumer";

impl Group<'_> {
    /// Makes members run without ZooKeeper, with these settings of a Java consumer.
    pub fn on_brokers(mut self, settings: &[&str]) -> Self {
        self.on_brokers = Some(settings.iter().map(ToString::to_string).collect());
        self
    }

    pub(super) fn broker_properties(&self, member: &str, settings: &[String]) -> String {
        let is_classic = !settings.iter().any(|it| it == KIP_848);
        format!(
            "bootstrap.servers={} group.id={} client.id={member} enable.auto.commit=true \
             auto.commit.interval.ms=1000 metadata.max.age.ms=2000 {} {}",
            self.cluster.bootstrap(),
            self.name,
            if is_classic { "session.timeout.ms=30000 heartbeat.interval.ms=500" } else { "" },
            settings.join(" ")
        )
    }

    /// Produces 40 records per second to each partition, so a blocking member falls behind on two or more.
    pub fn start_light_load(&self) {
        self.start_load_every(Duration::from_millis(750), 30);
    }

    /// Starts a member in this process with one handler, which appends to the output file and then blocks for 20 ms.
    pub fn start_blocking(&self, member: &str, more: &[&str]) -> Local {
        let (file, name) =
            (File::options().create(true).append(true).open(self.output()).unwrap(), member.to_owned());
        let act: Arc<dyn Act> = Arc::new(move |it: &Record| {
            let line =
                format!("Partition:{}\tOffset:{}\t{}\t{name}\n", it.partition(), it.offset(), it.text());
            (&file).write_all(line.as_bytes()).unwrap();
            std::thread::sleep(Duration::from_millis(20));
            Ok(())
        });
        self.builder(member, more)
            .subscription(Subscription::topic(&*self.topic).handle(move || Recorder(Arc::clone(&act))))
            .started()
    }

    /// Downloads, compiles and installs the other clients. Call this before a load starts: it can take minutes.
    pub fn prepare_clients(&self) {
        debian_program("kcat", "kcat").unwrap();
        drop(self.on(&self.topic).on_brokers(&[]).java_member("unused", &[]));
    }

    /// Joins a Java consumer with [`Self::properties`]. Its release is the newest that suits the brokers.
    pub fn join_java(&self, member: &str, more: &[&str]) -> JavaMember {
        let mut java = self.java_member(member, more);
        java.join().unwrap();
        java
    }

    fn java_member(&self, member: &str, more: &[&str]) -> JavaMember {
        let version = match self.cluster.broker(0).version() {
            V0_9_0_1 => V0_9_0_1,
            version => version.max(V3_9_1),
        };
        let lines: Vec<_> =
            self.properties(member, more).iter().map(|(key, value)| format!("{key}={value}")).collect();
        let lines: Vec<&str> = lines.iter().map(String::as_str).collect();
        self.cluster.group_member(version, &self.topic, (&self.output(), member), &lines).unwrap()
    }

    /// Joins a librdkafka consumer named `kcat` with [`Self::properties`], after [`Self::prepare_clients`].
    pub fn join_kcat(&self, more: &[&str]) -> Kcat {
        let mut own = vec![
            "topic.metadata.refresh.interval.ms=2000",
            "metadata.max.age.ms=60000",
            "reconnect.backoff.max.ms=1000",
        ];
        if self.cluster.broker(0).version() == V0_9_0_1 {
            own.extend(["api.version.request=false", "broker.version.fallback=0.9.0.1"]);
        }
        own.extend(more);
        let settings = self.properties("kcat", &own).into_iter().map(|(key, value)| {
            let value = match value.rsplit('.').next() {
                Some("RangeAssignor") => "range",
                Some("RoundRobinAssignor") => "roundrobin",
                Some("CooperativeStickyAssignor") => "cooperative-sticky",
                _ => &value,
            };
            format!("{key}={value}\n")
        });
        let file = self.output().with_extension("kcat.properties");
        fs::write(&file, settings.collect::<String>()).unwrap();
        // line buffering makes each line one write
        let script = r#"exec stdbuf -oL kcat -E -f 'Partition:%p\tOffset:%o\t%s\tkcat\n' "$@" >>"$0""#;
        let [output, file] = [self.output(), file].map(|path| path.display().to_string());
        let command = ["sh", "-c", script, &output, "-F", &file, "-G", &self.name, &self.topic];
        Kcat(Process::start(command, &self.output().with_extension("kcat.log")).unwrap())
    }

    /// Waits until every partition flows and these members read equal shares. Returns the reader of each partition.
    #[track_caller]
    pub fn wait_for_readers(&self, members: &[&str]) -> BTreeMap<i32, String> {
        self.wait_for_readers_since(self.delivered(), members)
    }

    /// Like [`Self::wait_for_readers`], but counts all deliveries after the first `seen`.
    #[track_caller]
    pub fn wait_for_readers_since(&self, mut seen: usize, members: &[&str]) -> BTreeMap<i32, String> {
        let partitions = self.cluster.client().partitions(&self.topic).unwrap().len();
        let even = partitions / members.len()..=partitions.div_ceil(members.len());
        let mut latest = BTreeMap::new();
        let readers = || {
            let all = self.history().deliveries;
            latest.extend(all[seen..].iter().map(|it| (it.partition, it.member.clone())));
            seen = all.len();
            latest.clone()
        };
        until_value(&format!("readers {members:?} in {}", self.name), readers, |now: &BTreeMap<_, _>| {
            let mut shares = members.iter().map(|member| now.values().filter(|it| it == member).count());
            shares.clone().sum::<usize>() == partitions && shares.all(|share| even.contains(&share))
        })
    }
}

/// A running kcat, which is killed when dropped.
pub struct Kcat(pub Process);

impl Leave for Kcat {
    type Report = ();

    /// Call this only while no records arrive: librdkafka stores an offset before kcat prints the record.
    fn leave(mut self) {
        self.0.terminate().unwrap();
        self.0.wait().unwrap();
    }
}
