//! Checks the direction of imports and the seams, by reading the source.

use std::fs;
use std::path::Path;

/// All modules, from the bottom. A module may import only those before it.
const ORDER: &str = "
    base::platform base::sync base::clock base::random base::deadline base::process base::tasks base::retry
    base::pacing base::panics base::occupancy base::actor_meter base::mailbox base::supervise base::failure_log base::log_target
    data::lease data::membership data::traces data::registry data::record data::observed data::share_status
    clients::routes clients::tls clients::http clients::sasl clients::broker_connection clients::brokers clients::zookeeper
    clients::schema_registry
    services::topic_metadata services::writer services::dead_letters services::rebalance_listener services::admin
    services::state services::schema_registry services::avro services::protobuf services::json_schema
    actors::zk_session actors::group_session actors::offset_committer actors::broker_fetcher actors::fetcher_manager
    actors::stream_queue actors::coordinator actors::share
    system::stream_runtime system::threads system::subscription system::group_view system::consumer_system system::table system::producer
    compat chaos testkit";

/// The production code of a file or folder, without comments.
fn code(path: &Path) -> String {
    if let Ok(entries) = fs::read_dir(path) {
        let paths = entries.map(|entry| entry.unwrap().path());
        return paths
            .filter(|it| !it.file_name().unwrap().to_string_lossy().contains("test"))
            .filter(|it| it.extension().is_none_or(|extension| extension == "rs"))
            .map(|it| code(&it))
            .collect();
    }
    let text = fs::read_to_string(path.with_extension("rs")).unwrap();
    let lines = text.lines().map(str::trim).take_while(|line| *line != "mod tests {");
    lines.filter(|line| !line.starts_with("//")).collect()
}

fn modules() -> impl Iterator<Item = (&'static str, String)> {
    ORDER.split_whitespace().map(|module| (module, code(&Path::new("src").join(module.replace("::", "/")))))
}

/// The modules below `compat` whose code contains `text`.
fn users_of(text: &str) -> String {
    let users = modules().filter(|(_, code)| code.contains(text));
    users.filter_map(|(module, _)| module.split("::").nth(1)).collect::<Vec<_>>().join(" ")
}

#[test]
fn every_module_has_a_rank() {
    let children = |folder: &Path| fs::read_dir(folder).unwrap().map(|it| it.unwrap().path());
    let name = |path: &Path| path.file_stem().unwrap().to_string_lossy().into_owned();
    let is_listed = |module: &str| ORDER.split_whitespace().any(|it| it == module);
    for layer in children(Path::new("src")) {
        if is_listed(&name(&layer)) || ["lib", "layer_tests"].contains(&&*name(&layer)) {
            continue;
        }
        assert!(layer.is_dir(), "add {} to ORDER", name(&layer));
        for child in children(&layer).filter(|it| name(it) != "mod") {
            let module = format!("{}::{}", name(&layer), name(&child));
            assert!(is_listed(&module), "add {module} to ORDER");
        }
    }
}

#[test]
fn modules_import_only_downwards() {
    for (rank, (module, code)) in modules().enumerate() {
        for import in code.split("crate::").skip(1) {
            let is_below = ORDER.split_whitespace().take(rank + 1).any(|below| import.starts_with(below));
            assert!(is_below, "{module} must not import crate::{import:.40}");
        }
    }
}

#[test]
fn one_module_configures_and_opens_broker_connections() {
    assert_eq!(users_of("TcpStream"), "routes http broker_connection zookeeper");
    // the security check probes a port without any of the settings
    assert_eq!(users_of("ConnectOptions::new"), "brokers");
}

#[test]
fn one_module_holds_what_differs_between_operating_systems() {
    let outside = code(Path::new("../src")) + &code(Path::new("src/testkit"));
    for name in ["rustix::", "nix::", "signal::windows", "std::os::", "\"/proc", "cfg(unix", "cfg(windows"] {
        assert!(["", "platform"].contains(&&*users_of(name)), "{name} is used by: {}", users_of(name));
        assert!(!outside.contains(name), "the facade, the tool or the testkit uses {name}");
    }
}

#[test]
fn fetchers_streams_and_the_registry_do_not_import_zookeeper() {
    let users = users_of("clients::zookeeper") + &users_of("actors::zk_session");
    for module in ["lease", "registry", "broker_fetcher", "fetcher_manager", "stream_queue"] {
        assert!(!users.contains(module), "{module} imports ZooKeeper");
    }
}

#[test]
fn a_share_group_uses_neither_claims_nor_their_actors() {
    let share = code(Path::new("src/actors/share"));
    for name in ["OwnedPartition", "offset_committer", "broker_fetcher", "fetcher_manager", "StreamQueue"] {
        assert!(!share.contains(name), "the actors of a share group use {name}");
    }
}

/// A driver that knew the type of its handler or decoder would be compiled again for each subscription.
#[test]
fn no_driver_has_a_type_parameter() {
    let drivers = [
        ("stream_queue/delivery/sequential", "struct Driver {"),
        ("stream_queue/delivery/sequential", "struct PartitionDriver {"),
        ("stream_queue/delivery/sequential", "struct StateDriver {"),
        ("stream_queue/delivery/concurrent", "struct ConcurrentDriver {"),
        ("stream_queue/delivery/gathering", "struct GatheringDriver {"),
        ("share/stream", "struct Driver {"),
    ];

    for (module, declaration) in drivers {
        let source = code(&Path::new("src/actors").join(module));
        assert!(source.contains(declaration), "{module} must declare `{declaration}`");
    }
}

#[test]
fn the_rebalance_coordinator_asks_for_the_kind_of_group_only_to_choose_its_back_end() {
    let of = |part: &str| code(&Path::new("src/actors/coordinator").join(part));
    for test in ["config.coordination", ".zookeeper()"] {
        assert_eq!(of("").matches(test).count(), of("backend").matches(test).count(), "{test}");
    }
    for name in ["zookeeper", "Znodes", "zk_session", "Owner", "ClaimAnswer"] {
        assert!(!of("brokers").contains(name), "the back end of a broker group uses {name}");
    }
}

#[test]
fn only_a_recovery_a_committed_seek_and_a_start_offset_replace_a_claim() {
    let renewals = |path: &str| code(&Path::new("src").join(path)).matches("registry.renew(").count();

    assert_eq!(renewals("system/consumer_system/recovery/mod"), 1);
    assert_eq!(renewals("actors/offset_committer/seeking"), 1);
    assert_eq!(renewals("actors/stream_queue/delivery/partition_actors"), 1);
    assert_eq!(renewals(""), 3);
}

#[test]
fn each_part_of_a_partition_is_used_only_by_the_actors_that_need_it() {
    assert_eq!(
        users_of(".commits."),
        "registry rebalance_listener offset_committer fetcher_manager consumer_system"
    );
    for part in [".log.", ".problems."] {
        assert_eq!(users_of(part), "registry broker_fetcher fetcher_manager stream_queue consumer_system");
    }
    // Every actor reads the gate and the positions, but only the stream delivers.
    for update in [".gate.enter(", ".positions.advance_delivered(", ".positions.ack(", ".positions.ack_each("]
    {
        assert_eq!(users_of(update), "stream_queue");
    }
    assert_eq!(users_of(".commits.set_in_"), "offset_committer");
}
