//! Follows the migration procedure to the brokers and back, regardless of the faults.

use std::time::{Duration, Instant};

use kafka_troupe::ConsumerConfig;
use kafka_troupe::admin::{GroupMove, KafkaAdmin, MoveTarget, ZooKeeperAdmin};

use crate::world::{World, now};
use crate::{RECOVERY, Result, SESSION, lock};

/// The pause before each restart.
const PACE: Duration = Duration::from_secs(6);

pub fn keep_moving(world: &World<'_>) -> Result {
    let mut random = fastrand::Rng::with_seed(world.args.seed);
    for (target, coordination) in
        [(MoveTarget::Kafka, "kafka"), (MoveTarget::ZooKeeper, "zookeeper")].into_iter().cycle()
    {
        restart_all(world, "bridge")?;
        if world.is_over() {
            break;
        }
        world.log(format_args!("  moving to {coordination}"));
        if target == MoveTarget::ZooKeeper
            && let Some(period) = lock(&world.tally).on_brokers.last_mut()
        {
            period.end = now();
        }
        switch(world, target, Duration::from_millis(random.u64(..1500)))?;
        world.log(format_args!("  moved to {coordination}"));
        {
            let mut tally = lock(&world.tally);
            tally.switches += 1;
            if target == MoveTarget::Kafka {
                tally.on_brokers.push(now()..i64::MAX);
                tally.with_outsiders.push(now()..i64::MAX);
            } else if let Some(period) = tally.with_outsiders.last_mut() {
                period.end = now();
            }
        }
        restart_all(world, coordination)?;
    }
    Ok(())
}

fn restart_all(world: &World<'_>, coordination: &'static str) -> Result {
    for member in world.members.iter().take_while(|_| !world.is_over()) {
        world.sleep(PACE)?;
        let mut process = lock(member);
        process.check()?;
        process.stop(world)?;
        process.coordination = coordination;
        process.start(world)?;
    }
    Ok(())
}

/// Repeats the move until it succeeds. The first attempt is cancelled after `limit`, like a killed command.
fn switch(world: &World<'_>, target: MoveTarget, mut limit: Duration) -> Result {
    // consecutive faults can each block the move
    let end = Instant::now() + RECOVERY * 3;
    loop {
        let limited = async { tokio::time::timeout(limit, Box::pin(attempt(world, target))).await? };
        match actix::System::new().block_on(limited) {
            Ok(()) => return Ok(()),
            Err(error) if Instant::now() > end => {
                return Err(format!("the move did not finish: {error}").into());
            }
            Err(error) => world.log(format_args!("  repeating the move: {error}")),
        }
        limit = RECOVERY;
        world.sleep(Duration::from_secs(1))?;
    }
}

async fn attempt(world: &World<'_>, target: MoveTarget) -> Result {
    let (cluster, group) = (&world.servers.cluster, &world.servers.groups[0].name);
    let config =
        ConsumerConfig::builder().zookeeper_connect(cluster.zookeeper_connect()).group_id(group).build()?;
    let brokers = config.security.bootstrap_servers(&cluster.bootstrap())?;
    let kafka = KafkaAdmin::connect(brokers.addresses().to_vec(), (&config).into()).await?;
    let zookeeper = ZooKeeperAdmin::connect(config.zookeeper_connect, SESSION).await?;
    let moved =
        zookeeper.move_group(group, &kafka, GroupMove::to(target).with_timeout(SESSION * 3), |_| ()).await;
    zookeeper.close().await;
    Ok(moved.map(drop)?)
}
