//! Troupe, Java and librdkafka members in one group, through every kind of event.
//!
//! The groups of a version run side by side on one cluster, so they share their topic and the death of their coordinator. Troupe's member
//! `blocking` has a backlog throughout; `leaving`, `killed` and `paused` are processes.

use troupe_cluster::JavaMember;

use super::*;

on_versions!([V4_1_1], long [V0_10_2_2, V0_11_0_3, V0_9_0_1, V1_1_1, V2_8_2, V3_9_1, V4_4_0]:
    mixed_groups_lose_nothing);
on_versions!([V4_1_1], long [V4_4_0]: a_classic_member_reads_on_while_its_group_is_converted_and_converted_back);

/// The session of the classic members that are killed or paused. It equals that of KIP-848 in [`two_brokers`].
const SESSION: &str = "session.timeout.ms=10000";

/// The leader and protocol of each group. The versions together cover every pair.
fn groups_of(version: KafkaVersion) -> &'static [(&'static str, &'static str)] {
    match version {
        V3_9_1 | V1_1_1 => {
            &[("blocking", RANGE), ("blocking", STICKY), ("java", ROUND_ROBIN), ("kcat", STICKY)]
        }
        V4_1_1 => &[("blocking", STICKY), ("blocking", KIP_848)],
        V4_4_0 => &[("blocking", ROUND_ROBIN), ("java", STICKY), ("kcat", RANGE), ("java", KIP_848)],
        // the Java consumer of 0.9 has no cooperative assignor
        V0_9_0_1 => &[("blocking", ROUND_ROBIN), ("java", RANGE), ("kcat", RANGE)],
        _ => &[("blocking", STICKY), ("java", RANGE), ("kcat", ROUND_ROBIN)],
    }
}

fn mixed_groups_lose_nothing(version: KafkaVersion) {
    let mut cluster = two_brokers(version);
    if version == V0_9_0_1 {
        // a starting member's ApiVersions request can stall the other connections of its network thread
        cluster = cluster.broker_property("num.network.threads", "200");
    }
    let cluster = cluster.start().unwrap();
    let source = replicated(&cluster, 8);
    source.prepare_clients();
    source.start_light_load();
    let mut groups: Vec<_> = groups_of(version).iter().map(|it| Mixed::new(&source, *it)).collect();
    let mut step = |name: &str, act: &dyn Fn(&mut Mixed<'_>)| {
        let begun = Instant::now();
        groups.iter_mut().for_each(act);
        let seen: Vec<_> = groups.iter().map(|it| it.group.delivered()).collect();
        for (it, seen) in groups.iter().zip(seen) {
            it.group.wait_for_readers_since(seen, &it.readers);
        }
        println!("{version}: {name}: {:.1?}", begun.elapsed());
    };
    step("the leader joins", &|it| it.join(&[it.leader]));
    step("the others join", &|it| it.join(&["java", "kcat", "blocking", "leaving"]));
    step("a member leaves", &|it| it.leave("leaving"));
    cluster.add_partitions(&source.topic, 10).unwrap();
    source.start_light_load();
    step("the topic grows", &|_| ());
    step("two members join", &|it| it.join(&["killed", "paused"]));
    step("one is killed and one is paused", &|it| {
        it.check_leader();
        it.remove("killed").kill().unwrap();
        it.processes["paused"].pause().unwrap();
        it.readers.retain(|name| *name != "paused");
    });
    step("the paused member resumes", &|it| {
        it.wait_for_commits_beyond("paused");
        it.processes["paused"].resume().unwrap();
        it.readers.push("paused");
    });
    step("the coordinator is killed", &|it| {
        it.check_hand_overs();
        cluster.broker(COORDINATOR as usize).kill().unwrap();
    });
    step("the blocking member leaves", &|it| {
        it.group.wait_for_growth(Group::in_kafka);
        it.leave("blocking");
    });
    step("the Java member leaves", &|it| it.leave("java"));
    source.stop_load();
    for it in &mut groups {
        it.group.wait_for_all();
        it.leave("kcat");
    }
    source.produce_placed();
    for mut it in groups {
        it.group.wait_for_all().check_nothing_is_skipped();
        it.leave("paused");
        assert_eq!(it.group.in_kafka(), it.group.ends(), "{}", it.group.name);
    }
}

struct Mixed<'a> {
    group: Group<'a>,
    /// The first member, which leads a classic group.
    leader: &'static str,
    is_classic: bool,
    readers: Vec<&'static str>,
    blocking: Option<Local>,
    java: Option<JavaMember>,
    kcat: Option<Kcat>,
    processes: BTreeMap<&'static str, Process>,
}

impl<'a> Mixed<'a> {
    fn new(source: &Group<'a>, (leader, protocol): (&'static str, &str)) -> Self {
        let name = format!("{leader}-{}", protocol.rsplit(['.', '=']).next().unwrap());
        let group = coordinated(source, &name, protocol);
        let (readers, blocking, java, kcat, processes) = Default::default();
        Self { group, leader, is_classic: protocol != KIP_848, readers, blocking, java, kcat, processes }
    }

    fn join(&mut self, names: &[&'static str]) {
        for &name in names {
            match name {
                _ if self.readers.contains(&name) => continue,
                // Debian's librdkafka predates KIP-848
                "kcat" if !self.is_classic => continue,
                "kcat" => self.kcat = Some(self.group.join_kcat(&[FROM_BEGINNING])),
                "java" => self.java = Some(self.group.join_java(name, &[FROM_BEGINNING])),
                "blocking" => self.blocking = Some(self.group.start_blocking(name, &[])),
                _ => {
                    let session = (self.is_classic && name != "leaving").then_some(SESSION);
                    self.processes.insert(name, self.group.spawn(name, 2, session.as_slice()));
                }
            }
            self.readers.push(name);
        }
    }

    fn leave(&mut self, name: &str) {
        self.readers.retain(|reader| *reader != name);
        match name {
            "kcat" => self.kcat.take().into_iter().for_each(Kcat::leave),
            "java" => self.java.take().unwrap().leave().unwrap(),
            "blocking" => drop(self.blocking.take().unwrap().leave()),
            _ => drop(self.remove(name).leave()),
        }
    }

    fn remove(&mut self, name: &str) -> Process {
        self.readers.retain(|reader| *reader != name);
        self.processes.remove(name).unwrap()
    }

    /// Afterwards, a delivery that continues the member's earlier ones can only be a stale one.
    fn wait_for_commits_beyond(&self, member: &str) {
        let history = self.group.history();
        let own = history.deliveries.iter().filter(|it| it.member == member);
        self.group.wait_for_offsets(Group::in_kafka, &own.map(|it| (it.partition, it.offset + 3)).collect());
    }

    /// Asserts that the intended leader has computed every assignment so far.
    fn check_leader(&self) {
        // older brokers do not log the leader's id
        if self.is_classic && self.group.cluster.broker(0).version() >= V3_9_1 {
            let log = self.group.cluster.folder().join(format!("broker-{COORDINATOR}/server.log"));
            let log = std::fs::read_to_string(log).unwrap();
            let lines = log.lines().filter(|line| line.contains(&format!(" group {} ", self.group.name)));
            let leaders =
                lines.filter_map(|it| it.split_once("Assignment received from leader ")?.1.split('-').next());
            assert_eq!(leaders.collect::<BTreeSet<_>>(), [self.leader].into());
        }
    }

    fn check_hand_overs(&self) {
        let mut history = self.group.history();
        let late = history.remove_in_flight("paused");
        assert!(late <= 2, "{}: two streams delivered {late} records after the pause", self.group.name);
        history.check_hand_overs_from("blocking");
        history.check_hand_overs_from("leaving");
    }
}

fn a_classic_member_reads_on_while_its_group_is_converted_and_converted_back(version: KafkaVersion) {
    let group = Group::shared(version, "converted", 6).on_brokers(&[STICKY]);
    group.prepare_clients();
    group.start_light_load();
    let classic = group.start_blocking("classic", &[FINAL_COMMIT_ONLY]);
    group.wait_for_readers(&["classic"]);
    let converted = group.on("converted").on_brokers(&[KIP_848]);
    let (java, newer) = (
        converted.join_java("java", &[FROM_BEGINNING]),
        converted.start_blocking("newer", &[FINAL_COMMIT_ONLY]),
    );
    group.wait_for_readers(&["classic", "java", "newer"]);
    java.leave().unwrap();
    // a conversion during this rebalance can fence the classic member, which then repeats records
    group.wait_for_readers(&["classic", "newer"]);
    newer.leave();
    group.wait_for_readers(&["classic"]);
    let last = group.spawn("last", 1, &[]);
    group.wait_for_readers(&["classic", "last"]);
    classic.leave();
    group.stop_load();
    let history = group.wait_for_all();
    last.leave();
    history.check_hand_overs_from("classic");
    history.check_hand_overs_from("newer");
}
