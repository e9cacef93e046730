//! What a partition does while its schema is missing, for every way to consume and every format.

use anyhow::Context as _;
use kafka_troupe::avro::Avro;
use kafka_troupe::decoder::{Decoder, Json, Protobuf};
use kafka_troupe::testkit::MemoryRegistry;
use kafka_troupe::{Flush, Gather};
use serde_json::json;

use crate::avro::{Order, framed, produce_encoded, produce_orders, registry_with, schema};
use crate::harness::*;

/// How a record gets from the decoder to the handler.
#[derive(Clone, Copy, Debug)]
enum Reading {
    /// The stream's decoder checks each record, and the handler decodes it again.
    Checked(Way),
    OneByOne,
    ByKey,
    Batches,
    BatchesOfResults,
    BatchesThroughClosure,
    Gathered,
    PartitionActors,
    Pulled,
    AsValue,
    InHandler,
}

impl Reading {
    /// The readings of a way. Each driver has one whose handler gets the decoded value.
    fn of(way: Way) -> Vec<Self> {
        use Way::*;

        match way {
            Closure => vec![Self::OneByOne, Self::AsValue, Self::InHandler],
            ByKey => vec![Self::ByKey],
            Batches => vec![Self::Batches, Self::BatchesOfResults, Self::BatchesThroughClosure],
            GatheredClosure => vec![Self::Gathered],
            PartitionActor => vec![Self::PartitionActors],
            Pull => vec![Self::Pulled],
            // it has no decoder
            PullBatches => Vec::new(),
            ByPartition | Window | WithTimeout | OnRuntime | OnRuntimeByKey | GatheredReordering | Actor
            | AtomicActor | WindowActor | BatchActor | GatheredActor | State | Supervised
            | SupervisedWindow | SupervisedGathered | Attached | Mailbox | MailboxByKey | BatchMailbox
            | PullWithAcks | Replies => vec![Self::Checked(way)],
        }
    }

    fn formats(self) -> &'static [Format] {
        match self {
            Self::Checked(_) => &[Format::Avro],
            _ => &[Format::Avro, Format::Protobuf, Format::Json],
        }
    }
}

#[derive(Clone, Copy, Debug)]
enum Format {
    Avro,
    Protobuf,
    Json,
}

#[derive(Clone, PartialEq, prost::Message)]
struct ProtobufOrder {
    #[prost(int64, tag = "1")]
    id: i64,
}

impl prost::Name for ProtobufOrder {
    const PACKAGE: &str = "shop";
    const NAME: &str = "Order";
}

/// A decoder of any format.
#[derive(Clone)]
struct OrderDecoder(Arc<dyn Decoder<Output = Order>>);

impl Decoder for OrderDecoder {
    type Output = Order;

    fn decode(&self, record: &Record) -> Result<Order, Box<dyn std::error::Error + Send + Sync>> {
        self.0.decode(record)
    }
}

/// Decodes a record, and drops the value.
struct Checker(OrderDecoder);

impl Decoder for Checker {
    type Output = ();

    fn decode(&self, record: &Record) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        self.0.decode(record).map(drop)
    }
}

/// One way to consume one format.
struct Scene {
    cluster: TestCluster,
    reading: Reading,
    format: Format,
    registry: MemoryRegistry,
}

impl Scene {
    fn decoder(&self) -> OrderDecoder {
        let client = self.registry.client();
        OrderDecoder(match self.format {
            Format::Avro => Arc::new(Avro::<Order>::new(&client)),
            Format::Protobuf => {
                Arc::new(Protobuf::one_of(&client).case(|order: ProtobufOrder| Order { id: order.id }))
            }
            Format::Json => Arc::new(Json::<Order>::new().checked(&client, "Order")),
        })
    }

    /// Adds the schema whose id is `version`.
    fn register(&self, version: u32) {
        self.registry.insert("orders-value", &self.schema(version));
    }

    fn schema(&self, version: u32) -> serde_json::Value {
        match self.format {
            Format::Avro => json!({ "schema": schema(version) }),
            Format::Protobuf => {
                json!({ "schemaType": "PROTOBUF", "schema": format!("package shop; message Order {{}} // {version}") })
            }
            Format::Json => {
                json!({ "schemaType": "JSON", "schema": json!({ "title": "Order", "maximum": version }).to_string() })
            }
        }
    }

    fn produce(&self, partition: i32, all: &[(u32, u8)]) {
        let encode = |schema_id: u32, order: u8| {
            let prefix = [&[0][..], &schema_id.to_be_bytes()].concat();
            match self.format {
                Format::Avro => framed(schema_id, order),
                Format::Protobuf => [prefix, vec![0, 8, order]].concat(),
                Format::Json => [prefix, json!({ "id": order }).to_string().into()].concat(),
            }
        };

        // In a way without order, a record of a known schema rightly passes one that waits. So none follows it.
        let mut all = all.to_vec();
        if matches!(self.reading, Reading::Checked(way) if !keeps_order(way)) {
            let mut latest = 0;
            for (schema_id, _) in &mut all {
                latest = latest.max(*schema_id);
                *schema_id = latest;
            }
        }
        produce_encoded(&self.cluster, partition, &all, encode);
    }
}

struct PerPartition(Recorder<i64>);

impl Actor for PerPartition {
    type Context = Context<Self>;
}

impl Handler<Record<Order>> for PerPartition {
    type Result = HandlerResult;

    fn handle(&mut self, order: Record<Order>, _: &mut Context<Self>) -> HandlerResult {
        self.0.push(order.decoded().id);
        Ok(())
    }
}

impl Handler<Flush> for PerPartition {
    type Result = HandlerResult;

    fn handle(&mut self, _: Flush, _: &mut Context<Self>) -> HandlerResult {
        Ok(())
    }
}

/// Starts a member whose policy dead-letters a record at its first error. Its async handlers take 50 ms.
async fn consume(scene: &Scene, id: &str, seen: &Recorder<i64>) -> ConsumerHandle {
    let Scene { cluster, reading, .. } = scene;
    let letters = Then::DeadLetter("letters".into());
    let topic = topic().on_failure(retry(0).then(letters.clone()).undecodable(letters));
    let (decoder, sink) = (scene.decoder(), seen.clone());
    let handle = async move |ids: Vec<i64>| {
        sleep(millis(50)).await;
        ids.into_iter().for_each(|id| sink.push(id));
        anyhow::Ok(())
    };
    let mut checked = None;
    let subscribed = match *reading {
        Reading::Checked(way) => {
            let checker = Checker(decoder.clone());
            let work: troupe_ways::Work = Arc::new(move |records| {
                let ids = records.iter().map(|record| decoder.decode(record).unwrap().id).collect();
                let handle = handle.clone();
                Box::pin(async move { Ok(handle(ids).await?) })
            });
            checked.insert(Consumer::new(way, work)).subscribe_decoded(topic.decoder(checker))
        }
        Reading::OneByOne | Reading::ByKey => {
            let in_flight =
                if matches!(reading, Reading::ByKey) { InFlight::by_key(8) } else { InFlight::one() };
            topic
                .decoder(decoder)
                .in_flight(in_flight)
                .handle_async(async move |it| handle(vec![it.decoded().id]).await)
        }
        Reading::Batches => topic.decoder(decoder).handle_batches_async(10, async move |batch| {
            handle(batch.iter().map(|it| it.unwrap().decoded().id).collect()).await
        }),
        Reading::BatchesOfResults => {
            topic.decoder(decoder.as_value()).handle_batches_async(10, async move |batch| {
                handle(batch.iter().map(|it| it.unwrap().into_decoded().unwrap().id).collect()).await
            })
        }
        // this handler ignores errors
        Reading::BatchesThroughClosure => topic
            .decoder(move |it: &Record| decoder.decode(it))
            .handle_batches_async(10, async move |batch| {
                handle(batch.iter().flatten().map(|it| it.decoded().id).collect()).await
            }),
        Reading::Gathered => {
            topic.decoder(decoder).handle_gathered_async(Gather::records(10), async move |batch| {
                handle(batch.iter().map(|it| it.decoded().id).collect()).await
            })
        }
        Reading::PartitionActors => {
            let seen = seen.clone();
            topic.decoder(decoder).handle_partitions(async move |_| anyhow::Ok(PerPartition(seen.clone())))
        }
        Reading::Pulled => topic.decoder(decoder).pull(),
        Reading::AsValue => topic
            .decoder(decoder.as_value())
            .handle_async(async move |it| handle(vec![it.into_decoded()?.id]).await),
        Reading::InHandler => topic.handle_async(async move |it| {
            handle(vec![it.decode_with(&decoder).context("no order")?.decoded().id]).await
        }),
    };
    let member = builder(cluster, id, &[("auto.commit.interval.ms", "5000")])
        .subscription(subscribed)
        .start()
        .await
        .unwrap();
    if let Some(consumer) = checked {
        consumer.pull_from(&member, "orders");
        return member;
    }
    for stream in member.decoded_streams::<Order>("orders").into_iter().flatten() {
        let seen = seen.clone();
        actix::spawn(stream.map(move |it| seen.push(it.unwrap().decoded().id)).count());
    }
    member
}

/// A cluster in which member `b` gets partition 1 within a second of its start.
fn cluster_for(way: Way) -> TestCluster {
    let cluster = if way.works_in(Group::ZooKeeper) {
        Group::ZooKeeper.cluster(1)
    } else {
        Group::Eager.cluster(1).property("heartbeat.interval.ms", "500")
    };
    prepared_for(way, cluster, 2).topic("letters", 1)
}

/// Runs a test for every way and format, with two partitions on one stream. The client knows the first of two schemas.
fn for_every_way(test: impl AsyncFn(&Scene, &ConsumerHandle, &Recorder<i64>)) {
    let readings = Way::ALL.into_iter().flat_map(|way| std::iter::repeat(way).zip(Reading::of(way)));

    for (way, reading) in readings {
        for &format in reading.formats() {
            let cluster = || cluster_for(way);
            run_on(cluster, async |cluster| {
                println!("{reading:?}, {format:?}");
                let cluster = cluster.clone();
                let scene = Scene { cluster, reading, format, registry: MemoryRegistry::new() };
                scene.register(1);
                scene.register(2);

                let (seen, sink) = Recorder::pair();
                let member = consume(&scene, "a", &sink).await;
                scene.produce(0, &[(1, 0)]);
                assert_eq!(seen.take(1).await, [0]);

                test(&scene, &member, &seen).await;

                let status = member.status().await.unwrap();
                assert!(
                    status.retried.is_empty() && status.handlers.iter().all(|it| it.errors == 0),
                    "{status:?}"
                );
                assert!(
                    scene.cluster.records("letters").is_empty() && status.streams[0].handler_restarts == 0
                );
                member.shutdown().await;
            });
        }
    }
}

#[test]
fn an_outage_holds_back_only_the_partition_that_needs_a_schema() {
    for_every_way(async |scene, member, seen| {
        let Scene { cluster, registry, .. } = scene;
        registry.fail_with(Some(503));
        scene.produce(0, &[(1, 1), (2, 2), (1, 3)]);
        scene.produce(0, &[(2, 60); 100]);
        assert_eq!(seen.take(1).await, [1]);
        sleep(secs(10)).await;
        assert_eq!(member.health().await, Health::Healthy);
        registry.fail_with(Some(401));
        sleep(secs(50)).await;
        scene.produce(1, &[(1, 11), (1, 12)]);
        assert_eq!(seen.settled().await, [11, 12]);
        let Health::Failing { why } = member.health().await else { panic!("the member is not failing") };
        assert_kinds(member, &[FaultKind::DecoderWaiting]).await;
        assert_mentions(
            &why[0],
            &["orders-0 has waited at offset 2 for 7", "schema id 2 from memory://registry: HTTP 401"],
        );
        assert_eq!(committed(cluster, 0), Some(2));
        assert!(registry.requests().len() < 30, "the lookups did not back off");

        registry.fail_with(None);
        group(cluster).until_committed("orders").await;
        let (backlog, keyed): (Vec<_>, Vec<_>) = seen.unread().into_iter().partition(|id| *id == 60);
        assert_eq!((keyed, backlog.len()), (vec![2, 3], 100));
        assert_eq!(member.health().await, Health::Healthy);
    });
}

#[test]
fn a_waiting_partition_is_handed_over_at_once_and_without_a_gap() {
    for_every_way(async |scene, member, seen| {
        let Scene { cluster, registry, .. } = scene;
        registry.fail_with(Some(503));
        scene.produce(1, &[(1, 1), (2, 2), (1, 3)]);
        assert_eq!(seen.take(1).await, [1]);
        sleep(secs(1)).await;
        let (began, successor) = (Instant::now(), consume(scene, "b", seen).await);
        until_promptly("the hand-over", || owner(cluster, 1).is_some_and(|it| it.contains("_b"))).await;
        assert!(began.elapsed() < secs(1) && committed(cluster, 1) == Some(1), "{:?}", began.elapsed());
        sleep(secs(20)).await;
        assert!(member.health().await.is_ready() && !successor.health().await.is_ready());
        registry.fail_with(None);
        assert_eq!(seen.take(2).await, [2, 3]);
        successor.shutdown().await;
    });
}

#[test]
fn an_unknown_id_stops_its_partition_until_it_is_resumed() {
    for_every_way(async |scene, member, seen| {
        let registry = &scene.registry;
        scene.produce(0, &[(1, 1), (3, 2), (1, 3)]);
        sleep(secs(60)).await;
        scene.produce(1, &[(1, 11)]);
        assert_eq!(seen.settled().await, [1, 11]);
        let halted = halted(member).await;
        assert_eq!((halted.partition, halted.offset), (0, 2));
        // one for the first schema, six denials, and one more if the end of a batch has met the record
        assert!((7..=8).contains(&registry.requests().len()));
        assert_mentions(&halted.why, &["schema id 3 is unknown to the registry at memory://registry"]);

        scene.register(3);
        member.resume([orders(0)]).await.unwrap();
        assert_eq!(seen.take(2).await, [2, 3]);

        // With transactions, the report lasts until the records are committed.
        if matches!(scene.reading, Reading::Checked(way) if way.has_durable_state()) {
            group(&scene.cluster).until_committed("orders").await;
        }
    });
}

#[test]
fn an_encrypted_payload_stops_its_partition_and_gets_no_dead_letter() {
    for_every_way(async |scene, member, seen| {
        let mut schema = scene.schema(3);
        schema["ruleSet"] = json!({ "encodingRules": [{ "name": "all", "type": "ENCRYPT_PAYLOAD" }] });
        scene.registry.insert("orders-value", &schema);

        scene.produce(0, &[(1, 1)]);
        produce_encoded(&scene.cluster, 0, &[(3, 2), (3, 3)], |id, _| super::framed(id, b"\0\x7f\x7f"));
        sleep(secs(60)).await;
        scene.produce(1, &[(1, 11)]);
        assert_eq!(seen.settled().await, [1, 11]);

        member.resume([orders(0)]).await.unwrap();
        sleep(secs(60)).await;

        let halted = halted(member).await;
        assert_eq!((halted.partition, halted.offset), (0, 2));
        assert_mentions(&halted.why, &["the ENCRYPT_PAYLOAD rule \"all\""]);
    });
}

#[test]
fn a_batch_that_begins_with_an_invalid_record_hides_no_missing_schema() {
    run(async |cluster| {
        let (registry, (seen, sink)) = (registry_with(2), Recorder::pair());
        produce(cluster, &["junk"]);
        produce_orders(cluster, 0, &[(1, 1), (2, 2)]);
        let skipping = topic().on_failure(retry(0).undecodable(Then::Skip));
        let subscribed = skipping.decoder(Avro::<Order>::new(&registry.client())).handle_batches_async(
            10,
            async move |batch| {
                let next = batch.next_offset();
                sink.push((
                    batch.iter().map(|it| it.ok().map(|it| it.decoded().id)).collect::<Vec<_>>(),
                    next,
                ));
                anyhow::Ok(())
            },
        );
        let _member = start(cluster, &[], subscribed).await;
        assert_eq!(seen.take(2).await, [(vec![Some(1)], 2), (vec![Some(2)], 3)]);
    });
}

#[test]
fn lookups_are_merged_and_the_cache_is_bounded() {
    kafka_troupe::testkit::run(async {
        let (cluster, registry) = (TestCluster::new().topic("orders", 8), registry_with(5));
        registry.set_latency(secs(2));
        (0..8).for_each(|partition| produce_orders(&cluster, partition, &[(1, 1), (2, 2), (1, 3)]));
        let avro = topic().streams(4).decoder(Avro::<Order>::new(&registry.client_with_capacity(2)));
        let _member = start(&cluster, &[], avro.handle_async(async |_| anyhow::Ok(()))).await;
        group(&cluster).until_handled("orders").await;
        assert_eq!(registry.requests(), ["GET /schemas/ids/1", "GET /schemas/ids/2"]);

        produce_orders(&cluster, 0, &[(3, 0), (4, 0), (3, 0), (1, 0)]);
        group(&cluster).until_handled("orders").await;
        assert_eq!(registry.requests()[2..], [3, 4, 1].map(|id| format!("GET /schemas/ids/{id}")));
    });
}

#[test]
fn unknown_ids_meet_the_policy_on_request_but_an_outage_does_not() {
    run(async |cluster| {
        let (registry, (seen, sink)) = (registry_with(1), Recorder::pair());
        registry.fail_with(Some(404));
        produce_orders(cluster, 0, &[(9, 0), (9, 1), (1, 2)]);
        let avro = Avro::<Order>::new(&registry.client()).unknown_schemas_are_undecodable();
        let topic = topic().decoder(avro).on_failure(retry(0).undecodable(Then::Skip));
        let member = start(
            cluster,
            &[],
            topic.handle(sync(move |it: Record<Order>, _| {
                sink.push(it.offset());
                Ok(())
            })),
        )
        .await;
        sleep(secs(60)).await;
        assert_eq!(status(&member).await.streams[0].skipped, 0);
        registry.fail_with(None);
        assert_eq!((seen.take(1).await, skipped(&member).await), (vec![2], (2, 1, 1)));

        // the denial expires
        (2..=9)
            .for_each(|version| _ = registry.insert("orders-value", &json!({ "schema": schema(version) })));
        sleep(secs(10)).await;
        produce_orders(cluster, 0, &[(9, 3)]);
        assert_eq!(seen.take(1).await, [3]);
    });
}
