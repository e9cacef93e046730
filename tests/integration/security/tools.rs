//! Every command of `troupe` on the secured cluster.

use std::process::Command;

use troupe_cluster::secure::{Keys, Listener, PASSWORD, SecureCluster};

use crate::security::support::topic;

/// Runs `troupe`, and returns whether it succeeded and all that it printed. `$PASSWORD` is set for the client file.
pub fn troupe(line: &str, password: &str, log: &str) -> (bool, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_troupe"));
    let ended =
        command.args(line.split(' ')).env("PASSWORD", password).env("RUST_LOG", log).output().unwrap();
    (ended.status.success(), String::from_utf8_lossy(&[ended.stdout, ended.stderr].concat()).into_owned())
}

/// Each line has a command, a part of its output, and a part of its output with a wrong password. The last part shows
/// that the command did not use the plain listener or an anonymous ZooKeeper session.
const COMMANDS: &str = "\
    consume ZK --group tools --topic tools --from-beginning --max-messages 40 --consumer.config FILE | 40 messages | sasl.jaas.config
    consume BROKERS --topic tools --partition 0 --no-wait-at-logend CONFIG | 100 messages | sasl.jaas.config
    consume ZK --topic tools --partition 0 --no-wait-at-logend --consumer.config FILE | 100 messages | sasl.jaas.config
    offsets get ZK --topic tools CONFIG | 100 | sasl.jaas.config
    offsets export ZK --group tools --output-file EXPORT CONFIG | |
    offsets copy ZK --group tools --from zookeeper --to kafka CONFIG | 40 | sasl.jaas.config
    offsets dump BROKERS --group tools CONFIG | tools | sasl.jaas.config
    offsets partition BROKERS --group tools CONFIG | | sasl.jaas.config
    groups list BROKERS CONFIG | tools | sasl.jaas.config
    groups describe ZK --group tools CONFIG | 60 | sasl.jaas.config
    groups watch ZK --group tools --iterations 1 CONFIG | lag 60 | sasl.jaas.config
    groups move ZK BROKERS --group tools --to kafka --execute CONFIG | coordinated by kafka | sasl.jaas.config
    groups move ZK --group tools --to zookeeper --execute CONFIG | coordinated by zookeeper | sasl.jaas.config
    groups set-cluster ZK BROKERS --group tools --execute CONFIG | tools | sasl.jaas.config
    groups reset ZK --group tools --topic tools --to-offset 77 --execute CONFIG | 77 | sasl.jaas.config
    kafka.tools.UpdateOffsetsInZK latest FILE tools | 100 | sasl.jaas.config
    offsets import ZK --input-file EXPORT CONFIG | 40 | NoAuth
    consume ZK --group tools --topic tools --from-beginning --delete-consumer-offsets --max-messages 100 --consumer-property offsets.storage=kafka CONFIG | 100 messages | sasl.jaas.config
    groups delete BROKERS --group tools CONFIG | tools | sasl.jaas.config
    groups delete ZK --group tools CONFIG | tools | NoAuth";

#[actix::test]
async fn every_tool_connects_with_the_settings_of_the_client_file() {
    let (cluster, keys) = (SecureCluster::shared(), Keys::shared());
    let (zookeeper, brokers) = (cluster.zookeeper_connect(), cluster.address(Listener::SaslSsl));
    topic(cluster, "tools");
    let text = format!(
        "{}zookeeper.connect={zookeeper}\nzookeeper.session.timeout.ms=30000\ngroup.id=tools\nconsumer.timeout.ms=60000\n\
         zookeeper.digest.username=alice\nzookeeper.digest.password={PASSWORD}\nzookeeper.set.acl=true\n",
        // without `bootstrap.servers`, so that brokers are found through ZooKeeper
        cluster.client_file(Listener::SaslSsl).split_once('\n').unwrap().1,
    );
    let file = keys.write("tools.properties", text.replace(PASSWORD, "${env:PASSWORD}"));
    let run = |command: &str, password| {
        let words = command.split(' ').map(|word| match word {
            "ZK" => format!("--zookeeper {zookeeper}"),
            "BROKERS" => format!("--bootstrap-server SASL_SSL://{brokers}"),
            "CONFIG" => format!("--command-config {file}"),
            "FILE" => file.clone(),
            "EXPORT" => keys.path("tools.offsets"),
            word => word.to_owned(),
        });
        troupe(&words.collect::<Vec<_>>().join(" "), password, "warn")
    };
    let mut failures = Vec::new();
    let mut check = |line: &str| {
        let [command, expected, refusal] = line.split('|').map(str::trim).collect::<Vec<_>>()[..] else {
            panic!("{line}")
        };
        for (password, expected) in [("wrong", refusal), (PASSWORD, expected)] {
            let (succeeded, output) = run(command, password);
            if !output.contains(expected) || (password == PASSWORD && !succeeded) {
                failures.push(format!("{command} with {password}:\n{}", output.replace("00000", "")));
            }
        }
    };
    COMMANDS.lines().for_each(&mut check);

    let member =
        crate::security::support::start(cluster, "tools", &format!("{text}auto.offset.reset=largest"))
            .await
            .unwrap();
    check("verify ZK --group tools --within 60000 CONFIG | each with one owner | sasl.jaas.config");
    member.shutdown().await;
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
