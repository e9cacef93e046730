//! Replays ZooKeeper's transaction log: the bytes of a group's nodes, and who owned each partition when.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use troupe_cluster::{Change, Cluster, Transaction, TransactionLog};

#[derive(Clone, Debug, PartialEq)]
pub struct Node {
    pub text: String,
    pub acl: Vec<(i32, String, String)>,
    /// The session of an ephemeral node.
    pub session: Option<i64>,
    /// Epoch milliseconds and zxid.
    pub created: (i64, i64),
    /// The number of writes after its creation.
    pub version: usize,
}

/// The period in which an owner node named one thread.
#[derive(Clone, Debug)]
pub struct Tenure {
    pub topic: String,
    pub partition: i32,
    /// The consumer thread id without the group's prefix: `member-index`.
    pub thread: String,
    /// Epoch milliseconds and zxid.
    pub from: (i64, i64),
    /// Epoch milliseconds, once the tenure has ended.
    pub to: Option<i64>,
}

impl Tenure {
    pub fn member(&self) -> &str {
        self.thread.rsplit_once('-').unwrap().0
    }
}

/// The transactions that a majority has written, in order. Others may have been lost with their leader, and a single
/// server's log may have a gap that a snapshot filled.
fn of_cluster(cluster: &Cluster) -> Vec<Transaction> {
    let servers = cluster.ensemble().servers();
    let mut written: BTreeMap<i64, (usize, Vec<Transaction>)> = BTreeMap::new();
    for server in servers {
        let log = server.transaction_log().more().expect("ZooKeeper has a log");
        let mut log = log.into_iter().peekable();
        let mut last = -1;
        while let Some(first) = log.next() {
            // the changes of a multi have the same number
            let zxid = first.zxid;
            let mut changes = vec![first];
            changes.extend(std::iter::from_fn(|| log.next_if(|next| next.zxid == zxid)));

            // a server that joined again may have written one twice
            if zxid > last {
                last = zxid;
                written.entry(zxid).or_insert((0, changes)).0 += 1;
            }
        }
    }
    let committed = written.into_values().filter(|(count, _)| *count > servers.len() / 2);
    committed.flat_map(|(_, changes)| changes).collect()
}

/// Keeps a group's history current. A shared server's log is long, so each read continues the previous one.
pub struct Follower(TransactionLog, Rc<GroupHistory>);

impl Follower {
    pub fn new(cluster: &Cluster, group: &str) -> Self {
        let (group, root) = (group.to_owned(), format!("{}/consumers/{group}", Cluster::CHROOT));
        Self(
            cluster.zookeeper().transaction_log(),
            Rc::new(GroupHistory { group, root, ..Default::default() }),
        )
    }

    pub fn read(&mut self, cluster: &Cluster) -> Rc<GroupHistory> {
        let transactions = if cluster.ensemble().servers().len() == 1 {
            self.0.more().unwrap()
        } else {
            // an election can truncate logs
            *self = Self::new(cluster, &self.1.group);
            of_cluster(cluster)
        };
        transactions.into_iter().for_each(|transaction| Rc::make_mut(&mut self.1).apply(transaction));
        Rc::clone(&self.1)
    }
}

#[derive(Clone, Default)]
pub struct GroupHistory {
    group: String,
    root: String,
    /// The existing nodes by absolute path: `/consumers`, the group's node, and all below that.
    pub nodes: BTreeMap<String, Node>,
    /// All tenures, in the order of their start.
    pub tenures: Vec<Tenure>,
    /// When each session ended, in epoch milliseconds.
    pub ended: BTreeMap<i64, i64>,
    /// Every write of an offset, by topic and partition: zxid and offset.
    pub commits: BTreeMap<(String, i32), Vec<(i64, i64)>>,
}

impl GroupHistory {
    fn apply(&mut self, Transaction { session, zxid, time, change }: Transaction) {
        match change {
            Change::Create { path, data, acl, ephemeral } if self.concerns(&path) => {
                let (text, session) = (self.write(&path, data, (time, zxid)), ephemeral.then_some(session));
                self.nodes.insert(path, Node { text, acl, session, created: (time, zxid), version: 0 });
            }
            Change::SetData { path, data, version } if self.concerns(&path) => {
                let version = usize::try_from(version).unwrap();
                // In an election, ZooKeeper 3.4.10 can discard a write that every log keeps (ZOOKEEPER-2845). The next
                // write then gets the same version.
                if self.nodes.get(&path).is_some_and(|node| node.version == version)
                    && let Some(key) = self.partition_of(&path, "offsets")
                {
                    self.commits.entry(key).or_default().pop();
                }
                let text = self.write(&path, data, (time, zxid));
                self.nodes.entry(path).and_modify(|node| (node.text, node.version) = (text, version));
            }
            Change::Delete { path } => self.remove(&path, time),
            Change::CloseSession => {
                // a delayed request may close an expired session again
                self.ended.entry(session).or_insert(time);
                let its = self.nodes.iter().filter(|(_, node)| node.session == Some(session));
                let its: Vec<_> = its.map(|(path, _)| path.clone()).collect();
                its.iter().for_each(|path| self.remove(path, time));
            }
            Change::Create { .. } | Change::SetData { .. } => {}
        }
    }

    fn concerns(&self, path: &str) -> bool {
        path.strip_prefix(&self.root).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
            || path.strip_prefix(Cluster::CHROOT) == Some("/consumers")
    }

    /// Records the tenure or the commit that a write stands for, and returns its text.
    fn write(&mut self, path: &str, data: Option<Vec<u8>>, at: (i64, i64)) -> String {
        let text = String::from_utf8_lossy(&data.unwrap_or_default()).into_owned();
        if let Some((topic, partition)) = self.partition_of(path, "owners") {
            self.end_tenure(&topic, partition, at.0);
            let thread = text.strip_prefix(&format!("{}_", self.group)).expect(&text).to_owned();
            self.tenures.push(Tenure { topic, partition, thread, from: at, to: None });
        } else if let Some(key) = self.partition_of(path, "offsets") {
            self.commits.entry(key).or_default().push((at.1, text.parse().expect(&text)));
        }
        text
    }

    fn remove(&mut self, path: &str, time: i64) {
        if let Some((topic, partition)) = self.partition_of(path, "owners") {
            self.end_tenure(&topic, partition, time);
        }
        self.nodes.remove(path);
    }

    fn end_tenure(&mut self, topic: &str, partition: i32, time: i64) {
        let its = |tenure: &&mut Tenure| tenure.topic == topic && tenure.partition == partition;
        if let Some(tenure) = self.tenures.iter_mut().rfind(its) {
            tenure.to = tenure.to.or(Some(time));
        }
    }

    fn partition_of(&self, path: &str, family: &str) -> Option<(String, i32)> {
        let rest =
            path.strip_prefix(&self.root)?.strip_prefix('/')?.strip_prefix(family)?.strip_prefix('/')?;
        let (topic, partition) = rest.split_once('/')?;
        Some((topic.to_owned(), partition.parse().ok()?))
    }

    /// A node below the group's.
    pub fn node(&self, path: &str) -> Option<&Node> {
        self.nodes.get(&format!("{}/{path}", self.root))
    }

    /// Names of the children of a node below the group's.
    pub fn children(&self, path: &str) -> Vec<String> {
        let parent = format!("{}/{path}/", self.root);
        let names = self.nodes.keys().filter_map(|path| path.strip_prefix(&parent));
        names.filter(|name| !name.contains('/')).map(str::to_owned).collect()
    }

    pub fn tenures_of(&self, topic: &str, partition: i32) -> impl Iterator<Item = &Tenure> {
        self.tenures.iter().filter(move |it| it.partition == partition && it.topic == topic)
    }

    pub fn owners(&self, topic: &str) -> BTreeMap<i32, String> {
        let now = self.tenures.iter().filter(|tenure| tenure.topic == topic && tenure.to.is_none());
        now.map(|tenure| (tenure.partition, tenure.thread.clone())).collect()
    }

    /// The sessions of the owner nodes that name a member.
    pub fn owning_sessions(&self, member: &str) -> BTreeSet<Option<i64>> {
        let prefix = format!("{}_{member}-", self.group);
        self.nodes.values().filter(|node| node.text.starts_with(&prefix)).map(|node| node.session).collect()
    }

    pub fn committed(&self, topic: &str) -> BTreeMap<i32, i64> {
        let offsets =
            self.nodes.iter().filter_map(|(path, node)| Some((self.partition_of(path, "offsets")?, node)));
        offsets
            .filter(|(key, _)| key.0 == topic)
            .map(|(key, node)| (key.1, node.text.parse().unwrap()))
            .collect()
    }

    /// Every offset that was written for a partition, in order.
    pub fn written(&self, topic: &str, partition: i32) -> Vec<i64> {
        self.commits.get(&(topic.to_owned(), partition)).into_iter().flatten().map(|it| it.1).collect()
    }

    /// The committed offset of a partition before a transaction, or 0.
    pub fn committed_before(&self, zxid: i64, topic: &str, partition: i32) -> i64 {
        let mut commits = self.commits.get(&(topic.to_owned(), partition)).into_iter().flatten();
        commits.rfind(|(at, _)| *at < zxid).map_or(0, |(_, offset)| *offset)
    }

    #[track_caller]
    pub fn check_commits_only_grow(&self) {
        for (partition, commits) in &self.commits {
            assert!(commits[0].1 >= 0 && commits.is_sorted_by_key(|it| it.1), "{partition:?}: {commits:?}");
        }
    }
}
