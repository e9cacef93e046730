//! migration.md and kinds-of-group.md: a group whose members have two configurations.

use kafka_troupe::testkit::{Fault, Simulation, TestCluster};
use kafka_troupe::{Subscription, TopicPartition};
use troupe_stories::{Store, number};
use troupe_ways::Group;

use crate::harness::{
    Damage, Mistake, Recipe, Trigger, assert_at_least_once, assert_exactly_once, mistake, numbers, recipe,
    some_orders,
};

/// The steps of "Moving offsets between ZooKeeper and Kafka".
const STEP_1: &str = "offsets.storage=zookeeper";
const STEP_2: &str = "offsets.storage=kafka\ndual.commit.enabled=true";
const STEP_3: &str = "offsets.storage=kafka\ndual.commit.enabled=false";

const BRIDGE: &str = "troupe.coordination=bridge";
const BROKER_GROUP: &str = "troupe.coordination=kafka";

const PARTITIONS: i32 = 4;

#[derive(Clone, Copy, PartialEq)]
enum Stops {
    /// Members only join and leave, which repeats no record.
    Clean,
    /// Any fault can occur, which loses no record.
    Unclean,
}

/// The store in which an earlier attempt has left offsets above the group's.
#[derive(Clone, Copy)]
enum Leftovers {
    None,
    InKafka,
    InZooKeeper,
}

fn leave_offsets(cluster: &TestCluster, leftovers: Leftovers) {
    for partition in 0..PARTITIONS {
        let store_in_kafka = |offset| {
            cluster.brokers().store_offset("billing", &TopicPartition::new("orders", partition), offset);
        };
        let store_in_zookeeper = |offset| cluster.group("billing").commit("orders", partition, offset);

        match leftovers {
            Leftovers::None => {}
            Leftovers::InKafka => {
                store_in_zookeeper(0);
                store_in_kafka(1);
            }
            Leftovers::InZooKeeper => {
                store_in_kafka(0);
                store_in_zookeeper(1);
            }
        }
    }
}

/// Runs one member with each of the properties.
fn mixed_group(properties: [&'static str; 2], stops: Stops, leftovers: Leftovers) -> Simulation {
    let simulation = Simulation::new(async move |run| {
        let cluster = run.cluster(TestCluster::kraft(3).topic("orders", PARTITIONS as usize));
        let rows = Store::<Vec<u64>>::default();
        leave_offsets(&cluster, leftovers);

        for properties in properties {
            let shared = rows.clone();
            run.members(1, cluster.config("billing").properties(properties), move |builder, process| {
                let database = shared.through(process);
                builder.subscription(Subscription::topic("orders").handle_async(async move |record| {
                    let order = number(&record.text());
                    database.transact("append", move |rows| rows.push(order)).await
                }))
            });
        }

        let sent = run.inputs("orders", some_orders());
        run.finish().await;

        match stops {
            Stops::Clean => assert_exactly_once(&rows.tables(), &numbers(&sent)),
            Stops::Unclean => assert_at_least_once(&rows.tables(), &numbers(&sent)),
        }
    });

    if stops == Stops::Clean { simulation.only([Fault::Join, Fault::Leave]) } else { simulation }
}

fn with_clean_stops(properties: [&'static str; 2]) -> Simulation {
    mixed_group(properties, Stops::Clean, Leftovers::None)
}

/// The properties select the kind of group.
fn zookeeper_recipe(simulation: fn(Group) -> Simulation) -> Recipe {
    Recipe { simulation, usual_group: Group::ZooKeeper, groups: |group| group == Group::ZooKeeper }
}

recipe! {
    /// migration.md, "Moving offsets": between steps 1 and 2, clean stops neither lose nor repeat a record.
    steps_1_and_2,
    zookeeper_recipe(|_| with_clean_stops([STEP_1, STEP_2]))
}

recipe! {
    /// migration.md, "Moving offsets": the same holds between steps 2 and 3.
    steps_2_and_3,
    zookeeper_recipe(|_| with_clean_stops([STEP_2, STEP_3]))
}

recipe! {
    /// migration.md, step A: clean restarts as bridges repeat no record.
    a_bridge_beside_a_zookeeper_member,
    zookeeper_recipe(|_| with_clean_stops([STEP_1, BRIDGE]))
}

recipe! {
    /// migration.md, step A: the group consumes throughout, and a crash loses no record.
    crashes_beside_a_bridge,
    zookeeper_recipe(|_| mixed_group([STEP_1, BRIDGE], Stops::Unclean, Leftovers::None))
}

mistake! {
    /// migration.md, "Moving offsets": members two steps apart do not see each other's commits.
    members_two_steps_apart,
    Mistake {
        wrong: with_clean_stops([STEP_1, STEP_3]),
        corrected: with_clean_stops([STEP_1, STEP_2]),
        damage: Damage::Repeated,
        trigger: Trigger::OneOf(&["join", "leave"]),
        line: "v1 seed=264548409 members=1 inputs=3 leave/before/append/3/1",
    }
}

mistake! {
    /// kinds-of-group.md: a ZooKeeper group and a broker group of the same name each read every partition.
    a_member_that_leaves_zookeeper_without_a_bridge,
    Mistake {
        wrong: with_clean_stops([STEP_1, BROKER_GROUP]),
        corrected: with_clean_stops([STEP_1, BRIDGE]),
        damage: Damage::Repeated,
        trigger: Trigger::NoFault,
        line: "v1 seed=502142137 members=1 inputs=16",
    }
}

mistake! {
    /// migration.md, "Limits of a move": a client that joins the broker group too early reads partitions
    /// twice.
    a_client_that_joins_before_the_switch,
    Mistake {
        wrong: with_clean_stops([BRIDGE, BROKER_GROUP]),
        corrected: with_clean_stops([BRIDGE, BRIDGE]),
        damage: Damage::Repeated,
        trigger: Trigger::OneOf(&["join", "leave"]),
        line: "v1 seed=264548409 members=1 inputs=1,4 leave/before/append/1/1",
    }
}

mistake! {
    /// migration.md, the check for 1 to 2: a larger offset in Kafka, from an earlier attempt, would win.
    larger_offsets_in_kafka,
    Mistake {
        wrong: mixed_group([STEP_2, STEP_2], Stops::Clean, Leftovers::InKafka),
        corrected: with_clean_stops([STEP_2, STEP_2]),
        damage: Damage::Lost,
        trigger: Trigger::NoFault,
        line: "v1 seed=502142137 members=1 inputs=3",
    }
}

mistake! {
    /// migration.md, the check for 3 to 2, and zookeeper-groups.md, "Resets": larger offsets in ZooKeeper
    /// undo a reset.
    larger_offsets_in_zookeeper,
    Mistake {
        wrong: mixed_group([STEP_2, STEP_2], Stops::Clean, Leftovers::InZooKeeper),
        corrected: with_clean_stops([STEP_2, STEP_2]),
        damage: Damage::Lost,
        trigger: Trigger::NoFault,
        line: "v1 seed=502142137 members=1 inputs=3",
    }
}
