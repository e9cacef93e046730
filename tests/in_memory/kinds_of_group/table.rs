//! Tries each cell of the manual's table of features by kind of group. The integration tests include this file too.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe::config::{ConsumerConfigBuilder, ProducerConfig};
use kafka_troupe::decoder::Utf8;
use kafka_troupe::error::StartError;
use kafka_troupe::messages::{BeforeReleasingPartitions, BeforeStartingPartitions, OwnershipLost};
use kafka_troupe::producer::{Outgoing, Producer};
use kafka_troupe::state::{Changelog, Timer};
use kafka_troupe::{
    Builder, ConsumerConfig, ConsumerHandle, FailurePolicy, Flush, HandlerResult, LetterFormat, Record,
    Subscription, Table, TableBuilder, Then, TopicFilter, TopicPartition,
};
use kafka_troupe_actors::consumer_system::actions::Action;
use tokio::time::{Instant, sleep};

const VALUES: [&str; 3] = ["first", "bad", "last"];
const SOON: Duration = Duration::from_millis(200);

/// The servers of one kind of group.
pub trait Servers {
    /// Creates a topic with one partition, whose records have their values as keys.
    fn create_topic(&self, name: &str, values: &[&str]);
    /// Creates a compacted topic with one partition.
    fn create_changelog(&self, name: &str);
    /// The addresses and the coordination of a member that starts at the earliest offset.
    fn config(&self, group: &str) -> ConsumerConfigBuilder;
    fn builder(&self, config: ConsumerConfig) -> Builder;
    fn table(&self, table: TableBuilder<String, String>) -> TableBuilder<String, String>;
    async fn producer(&self, config: ProducerConfig) -> Result<Producer, StartError>;
}

pub struct Cell {
    pub kind: &'static str,
    feature: &'static str,
    verdict: &'static str,
    /// The name of the cell's group and of its input.
    name: String,
}

pub fn cells() -> Vec<Cell> {
    let page = include_str!("../../../docs/kinds-of-group.md");
    let lines = page.lines().skip_while(|line| !line.starts_with("| Feature |"));
    let lines = lines.take_while(|line| line.starts_with('|'));
    let rows =
        Vec::from_iter(lines.map(|line| Vec::from_iter(line.trim_matches('|').split('|').map(str::trim))));

    let mut cells = Vec::new();
    for row in &rows[2..] {
        for (&kind, &verdict) in rows[0].iter().zip(row).skip(1) {
            cells.push(Cell { kind, feature: row[0], verdict, name: format!("kinds-{}", cells.len()) });
        }
    }
    cells
}

impl std::fmt::Display for Cell {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} with {} ({})", self.feature, self.kind, self.verdict)
    }
}

/// The text of a refusal.
type Refusal = String;

fn refusal(error: impl std::fmt::Display) -> Refusal {
    error.to_string()
}

impl Cell {
    /// Asserts that the feature works, that it visibly holds up a record, or that it is refused with advice before any
    /// record is delivered.
    pub async fn check(&self, servers: &impl Servers) {
        servers.create_topic(&self.name, &VALUES);
        servers.create_topic(&self.output(), &[]);
        let seen = Seen::default();

        match (Box::pin(self.try_feature(servers, &seen)).await, self.verdict) {
            (Ok(()), "Yes" | "Waits") => {}
            (Err(why), "No") => {
                let advice = ["remove", "move the group", "use ", "set ", "subscribe to"];
                assert!(advice.iter().any(|verb| why.contains(verb)), "{self}: no advice in {why:?}");
                assert!(seen.values().is_empty(), "{self}: the member has consumed");
            }
            (outcome, _) => panic!("{self}: {outcome:?}"),
        }
    }

    fn output(&self) -> String {
        format!("{}.out", self.name)
    }

    async fn try_feature(&self, servers: &impl Servers, seen: &Seen) -> Result<(), Refusal> {
        let (config, output) = (servers.config(&self.name), self.output());
        let letters = FailurePolicy::retry(0).then(Then::DeadLetter(output.as_str().into()));

        match self.feature {
            "Dead letters" => self.gives_up(servers, letters, seen).await,
            "Dead letters in Spring's format" => {
                self.gives_up(servers, letters.letters(LetterFormat::Spring), seen).await
            }
            "Retry topics" => {
                self.gives_up(servers, FailurePolicy::retry(0).retry_topics([(&*output, SOON)]), seen).await
            }
            "An operator's actions" => self.is_operated(servers, seen).await,
            "Output" => self.copies(servers, config, seen).await,
            "Exactly once" => self.copies(servers, config.exactly_once(true), seen).await,
            "Durable state" => self.keeps_state(servers, config, seen).await,
            "`Producer`" => self.produces(servers).await,
            "`Table`" => self.loads_table(servers).await,
            _ => self.consumes(servers, config, seen).await,
        }
    }

    /// The features that change only which records arrive, or where.
    async fn consumes(
        &self,
        servers: &impl Servers,
        mut config: ConsumerConfigBuilder,
        seen: &Seen,
    ) -> Result<(), Refusal> {
        let (mut topic, worker) = (Subscription::topic(&*self.name), seen.clone());
        match self.feature {
            "A topic filter" => topic = Subscription::matching(TopicFilter::white_list(&self.name).unwrap()),
            "A delay" => topic = topic.delay(SOON),
            "A start at a time" => config = config.property("auto.offset.reset", "by_duration:PT1H"),
            "`read_committed`" => config = config.property("isolation.level", "read_committed"),
            "State per partition" | "A rebalance listener" | "Rebalance closures" => {}
            other => panic!("the manual has the unknown feature {other}"),
        }

        let mut builder = servers.builder(config.build().map_err(refusal)?);
        if self.feature == "A rebalance listener" {
            builder = builder.rebalance_listener(seen.clone().start());
        }
        if self.feature == "Rebalance closures" {
            let seen = seen.clone();
            builder = builder.on_assigned(async move |_| {
                seen.note("assigned");
                anyhow::Ok(())
            });
        }

        let subscribed = match self.feature {
            "State per partition" => topic.handle_partitions(async move |_| anyhow::Ok(worker.clone())),
            _ => topic.handle(move || worker.clone()),
        };

        let member = builder.subscription(subscribed).start().await.map_err(refusal)?;
        self.until(async || VALUES.iter().all(|value| seen.has(value))).await;
        assert_eq!(seen.has("starting"), self.feature == "A rebalance listener", "{self}");
        assert_eq!(seen.has("assigned"), self.feature == "Rebalance closures", "{self}");
        member.shutdown().await;
        Ok(())
    }

    /// Starts a member whose handler fails at the bad record of its input, but not of a retry topic.
    async fn start_picky(
        &self,
        builder: Builder,
        policy: FailurePolicy,
        seen: &Seen,
    ) -> Result<ConsumerHandle, Refusal> {
        let (seen, input) = (seen.clone(), self.name.clone());
        let subscribed =
            Subscription::topic(&*self.name).on_failure(policy).handle_async(async move |record| {
                anyhow::ensure!(record.text() != "bad" || record.topic() != input, "a bad record");
                seen.note(&record.text());
                Ok(())
            });

        builder.subscription(subscribed).start().await.map_err(refusal)
    }

    async fn gives_up(
        &self,
        servers: &impl Servers,
        policy: FailurePolicy,
        seen: &Seen,
    ) -> Result<(), Refusal> {
        let builder = servers.builder(servers.config(&self.name).build().unwrap());
        let member = self.start_picky(builder, policy, seen).await?;

        if self.verdict == "Waits" {
            self.until(async || format!("{:?}", member.health().await).contains("headers")).await;
            assert!(seen.has("first") && !seen.has("last"), "{self}");
            member.shutdown_within(SOON).await;
            return Ok(());
        }

        self.until(async || seen.has("last") && seen.has("bad") == (self.feature == "Retry topics")).await;
        self.until_written(servers, &["bad"]).await;
        member.shutdown().await;
        Ok(())
    }

    async fn is_operated(&self, servers: &impl Servers, seen: &Seen) -> Result<(), Refusal> {
        let config = servers.config(&self.name).property("troupe.actions.dead.letter.topic", &self.output());
        let member =
            self.start_picky(servers.builder(config.build().unwrap()), FailurePolicy::retry(0), seen).await?;
        let partition = TopicPartition::new(&*self.name, 0);

        for action in [Action::Retry(1), Action::DeadLetter(1)] {
            self.until(async || member.status().await.unwrap().halted.iter().any(|halt| halt.offset == 1))
                .await;
            member.act(partition.clone(), action).await.map_err(refusal)?;
            sleep(SOON).await;
        }
        for action in [Action::Pause, Action::Resume] {
            member.act(partition.clone(), action).await.map_err(refusal)?;
        }

        self.until(async || seen.has("last")).await;
        self.until_written(servers, &["bad"]).await;
        member.shutdown().await;
        Ok(())
    }

    async fn copies(
        &self,
        servers: &impl Servers,
        config: ConsumerConfigBuilder,
        seen: &Seen,
    ) -> Result<(), Refusal> {
        let builder = servers.builder(config.build().map_err(refusal)?);
        let (output, topic, seen) = (builder.output(), self.output(), seen.clone());
        let copy = Subscription::topic(&*self.name).handle_async(async move |record| {
            seen.note(&record.text());
            output.emit(&record, Outgoing::to(&*topic).key(record.key()).value("x".repeat(2_000)))
        });

        let member = builder.subscription(copy).start().await.map_err(refusal)?;
        self.until_written(servers, &VALUES).await;
        member.shutdown().await;
        Ok(())
    }

    async fn keeps_state(
        &self,
        servers: &impl Servers,
        config: ConsumerConfigBuilder,
        seen: &Seen,
    ) -> Result<(), Refusal> {
        let builder = servers.builder(config.exactly_once(true).build().map_err(refusal)?);
        let changelog = format!("{}.state", self.name);
        servers.create_changelog(&changelog);

        let seen = seen.clone();
        let load = async move |_| anyhow::Ok(seen.clone());
        let subscribed = Subscription::topic(&*self.name).handle_state(Changelog::topic(&changelog), load);
        let member = builder.subscription(subscribed).start().await.map_err(refusal)?;

        // Only a commit that includes the changelog's mark can move the offset.
        let end = VALUES.len() as i64;
        self.until(async || {
            member.status().await.unwrap().partitions.iter().any(|partition| partition.committed == Some(end))
        })
        .await;
        member.shutdown().await;
        Ok(())
    }

    async fn produces(&self, servers: &impl Servers) -> Result<(), Refusal> {
        let config = servers.config(&self.name).build_producer().map_err(refusal)?;
        let producer = servers.producer(config).await.map_err(refusal)?;

        producer.send(Outgoing::to(&*self.output()).key("sent").value("1")).await.map_err(refusal)?;
        producer.close(SOON).await.map_err(refusal)?;
        self.until_written(servers, &["sent"]).await;
        Ok(())
    }

    async fn loads_table(&self, servers: &impl Servers) -> Result<(), Refusal> {
        let table = Table::builder(servers.config(&self.name).build().unwrap(), &self.name, (Utf8, Utf8));
        let table = servers.table(table).start().await.map_err(refusal)?;

        assert_eq!(table.get("last").unwrap().as_deref(), Some("last"), "{self}");
        table.member().shutdown().await;
        Ok(())
    }

    /// Waits until the output topic has exactly these keys, as a member without a group reads it.
    async fn until_written(&self, servers: &impl Servers, keys: &[&str]) {
        let config = servers.config(&self.name).property("troupe.coordination", "none");
        let config = config.property("auto.offset.reset", "earliest");
        let written = Seen::default();
        let noted = written.clone();
        let reader = Subscription::topic(self.output()).handle_async(async move |record| {
            noted.note(std::str::from_utf8(record.key().unwrap_or_default())?);
            anyhow::Ok(())
        });

        let reader = servers.builder(config.build().unwrap()).subscription(reader).start().await.unwrap();
        let expected = BTreeSet::from_iter(keys.iter().map(ToString::to_string));
        self.until(async || written.values() == expected).await;
        reader.shutdown().await;
    }

    async fn until(&self, holds: impl AsyncFn() -> bool) {
        let deadline = Instant::now() + Duration::from_secs(90);
        while !holds().await {
            assert!(Instant::now() < deadline, "{self}: timed out");
            sleep(Duration::from_millis(50)).await;
        }
    }
}

/// A handler and a rebalance listener that note what they receive. Clones share their notes.
#[derive(Clone, Default)]
struct Seen(Arc<Mutex<BTreeSet<String>>>);

impl Seen {
    fn note(&self, value: &str) {
        self.0.lock().unwrap().insert(value.to_owned());
    }

    fn values(&self) -> BTreeSet<String> {
        self.0.lock().unwrap().clone()
    }

    fn has(&self, value: &str) -> bool {
        self.values().contains(value)
    }
}

impl Actor for Seen {
    type Context = Context<Self>;
}

impl Handler<Record> for Seen {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> HandlerResult {
        self.note(&record.text());
        Ok(())
    }
}

impl Handler<Flush> for Seen {
    type Result = HandlerResult;

    fn handle(&mut self, _: Flush, _: &mut Context<Self>) -> HandlerResult {
        Ok(())
    }
}

impl Handler<BeforeStartingPartitions> for Seen {
    type Result = ();

    fn handle(&mut self, _: BeforeStartingPartitions, _: &mut Context<Self>) {
        self.note("starting");
    }
}

impl Handler<BeforeReleasingPartitions> for Seen {
    type Result = ();

    fn handle(&mut self, _: BeforeReleasingPartitions, _: &mut Context<Self>) {}
}

impl Handler<OwnershipLost> for Seen {
    type Result = ();

    fn handle(&mut self, _: OwnershipLost, _: &mut Context<Self>) {}
}

impl Handler<Timer> for Seen {
    type Result = HandlerResult;

    fn handle(&mut self, timer: Timer, _: &mut Context<Self>) -> HandlerResult {
        panic!("nothing has set {timer}")
    }
}
