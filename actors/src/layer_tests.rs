//! Checks the direction of imports and the seams, by reading the source.

use std::fs;
use std::path::Path;

/// All modules, from the bottom. A module may import only those before it.
const ORDER: &str = "
    base::platform base::sync base::signal base::clock base::random base::deadline base::process base::tasks base::retry base::shared_request
    base::pacing base::panics base::occupancy base::actor_meter base::mailbox base::supervise base::failure_log
    data::start_offset
    data::lease data::membership data::traces data::registry data::record data::observed data::decisions
    data::share_status data::throttling
    clients::routes clients::tls clients::http clients::sasl clients::broker_connection clients::brokers clients::zookeeper
    clients::schema_registry
    services::topic_metadata services::writer services::dead_letters services::rebalance_listener services::admin
    services::log_ends services::state services::joins
    services::schema_registry services::avro services::protobuf services::json_schema
    actors::zk_session actors::group_session actors::offset_committer actors::broker_fetcher actors::fetcher_manager
    actors::stream_queue actors::coordinator actors::share
    system::stream_runtime system::threads system::application system::shared_actor system::subscription
    system::group_view system::consumer_system system::table system::producer
    chaos testkit";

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

/// The modules below `chaos` whose code contains `text`.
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
        ("stream_queue/delivery/partition_actors", "struct PartitionDriver {"),
        ("stream_queue/delivery/partition_actors", "struct StateDriver {"),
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
    assert_eq!(renewals("actors/stream_queue/queue/partition_actors"), 1);
    assert_eq!(renewals(""), 3);
}

/// A seek asks its admin client for the offset of its target, which may be a time.
#[test]
fn a_member_lists_the_ends_of_its_logs_only_through_one_service() {
    let member = code(Path::new("src/system/consumer_system"));
    for name in ["LeaderConnection", ".log_offsets(", ".log_positions("] {
        assert!(!member.contains(name), "consumer_system uses {name}, and not services::log_ends");
    }

    let lookups =
        |path: &str| code(&Path::new("src/services").join(path)).matches(".clone().leaders(").count();
    assert_eq!(lookups("log_ends"), lookups("log_ends/lag"), "only the lag may take one broker's word");
}

#[test]
fn each_part_of_a_partition_is_used_only_by_the_actors_that_need_it() {
    assert_eq!(
        users_of(".commits."),
        "registry rebalance_listener offset_committer fetcher_manager consumer_system"
    );
    assert_eq!(
        users_of(".log."),
        "registry log_ends broker_fetcher fetcher_manager stream_queue consumer_system"
    );
    assert_eq!(
        users_of(".problems."),
        "registry record broker_fetcher fetcher_manager stream_queue consumer_system"
    );
    // Every actor reads the gate and the positions, but only the stream delivers.
    for update in [".gate.enter(", ".positions.advance_delivered(", ".positions.ack(", ".positions.ack_each("]
    {
        assert_eq!(users_of(update), "stream_queue");
    }
    assert_eq!(users_of(".commits.set_in_"), "offset_committer");
}

/// The direction of imports inside the largest modules.
mod folders {
    use std::fs;
    use std::path::{Path, PathBuf};

    /// A folder whose `mod.rs` declares an actor.
    struct Folder {
        /// The module's path, from `crate`.
        root: &'static str,
        /// The parts, from the bottom. A part may import only those before it. What the folder's `mod.rs`
        /// declares belongs to the last part.
        order: &'static str,
        /// The only exception to the order: any part may name the actor, because actix types an address, a
        /// context and a message's handler by it.
        actor: &'static str,
    }

    /// `delivery` alone stands for its `mod.rs`.
    const STREAM_QUEUE: Folder = Folder {
        root: "crate::actors::stream_queue",
        order: "
            errors shared_actor telemetry doubt mode handling turns failure
            delivery delivery::cancelling delivery::outbound delivery::commit_after delivery::handler
            delivery::reader delivery::parts delivery::in_flight delivery::sequential delivery::concurrent
            delivery::gathering delivery::partition_actors delivery::pull delivery::supervised
            delivery::factory queue",
        actor: "StreamQueue",
    };

    const CONSUMER_SYSTEM: Folder = Folder {
        root: "crate::system::consumer_system",
        order: "
            error status life parts claiming sharing kind recovery monitor children control catching_up
            start",
        actor: "ConsumerSystem",
    };

    const OFFSET_COMMITTER: Folder = Folder {
        root: "crate::actors::offset_committer",
        order: "
            error seek_error flush_marks outcome status stored member sink offsets_channel kafka_sink
            kafka_store memory_store zookeeper_store stores commit_lock commit_span commit_queue transactor
            refreshing rewriting actor reading resetting seeking",
        actor: "OffsetCommitter",
    };

    const FOLDERS: [&Folder; 3] = [&STREAM_QUEUE, &CONSUMER_SYSTEM, &OFFSET_COMMITTER];

    /// Consumers send messages to their stream, so they may name its actor as the parameter of these.
    const ADDRESSES: [&str; 3] = ["Address", "WeakAddress", "Slot"];

    /// The production code of one file, without its comment lines.
    struct SourceFile {
        /// The module's path, from `crate`.
        module: String,
        /// Words, `::`, and single punctuation marks.
        tokens: Vec<String>,
    }

    impl SourceFile {
        fn new(module: &str, text: &str) -> Self {
            let lines = text.lines().map(str::trim).take_while(|line| *line != "mod tests {");

            let mut spaced = String::new();
            for line in lines.filter(|line| !line.starts_with("//")) {
                for character in line.chars() {
                    if character.is_alphanumeric() || character == '_' {
                        spaced.push(character);
                    } else {
                        spaced.extend([' ', character, ' ']);
                    }
                }
                spaced.push(' ');
            }

            let tokens = spaced.replace(":  :", "::").split_whitespace().map(str::to_owned).collect();
            Self { module: module.to_owned(), tokens }
        }

        /// The absolute paths of all imports, and of each `crate::` or `super::` elsewhere in the code.
        fn paths(&self) -> Vec<String> {
            let mut paths = Vec::new();
            let mut rest = &self.tokens[..];

            while let [first, second, ..] = rest {
                rest = match [first.as_str(), second.as_str()] {
                    ["use", _] => read_tree(&rest[1..], &self.module, &mut paths),
                    // A visibility such as `pub(in crate::actors)` imports nothing.
                    ["(", "in"] => read_tree(&rest[2..], &self.module, &mut Vec::new()),
                    ["crate" | "super", "::"] => read_tree(rest, &self.module, &mut paths),
                    _ => &rest[1..],
                };
            }
            paths
        }

        /// Whether the code names the actor other than in an import or an address, as an `impl` does.
        fn uses_actor(&self, actor: &str) -> bool {
            let mut is_in_import = false;

            for window in self.tokens.windows(3) {
                if window[0] == "use" && window[1] != "<" {
                    is_in_import = true;
                } else if window[1] == ";" {
                    is_in_import = false;
                }

                let is_address = ADDRESSES.contains(&window[0].as_str()) && window[1] == "<";
                if window[2] == actor && !is_in_import && !is_address {
                    return true;
                }
            }
            false
        }
    }

    /// Adds the paths of a tree such as `super::{a, b::C}`, relative to `base`. Returns the tokens after it.
    /// Another crate's path ends up below `base`, where it is always allowed.
    fn read_tree<'a>(tokens: &'a [String], base: &str, paths: &mut Vec<String>) -> &'a [String] {
        let mut rest = &tokens[1..];

        let path = match tokens[0].as_str() {
            "{" => {
                while rest[0] != "}" {
                    rest = match rest[0].as_str() {
                        "," => &rest[1..],
                        "as" => &rest[2..],
                        _ => read_tree(rest, base, paths),
                    };
                }
                return &rest[1..];
            }
            "crate" => "crate".to_owned(),
            "self" => base.to_owned(),
            "super" => base.rsplit_once("::").unwrap().0.to_owned(),
            name => format!("{base}::{name}"),
        };

        if rest[0] == "::" {
            return read_tree(&rest[1..], &path, paths);
        }
        paths.push(path);
        rest
    }

    impl Folder {
        fn path(&self) -> PathBuf {
            self.root.replace("crate::", "src/").replace("::", "/").into()
        }

        fn read(&self, file: &Path) -> SourceFile {
            let relative = file.strip_prefix(self.path()).unwrap().with_extension("");
            let names = relative.iter().map(|name| name.to_str().unwrap()).filter(|name| *name != "mod");
            let module = Vec::from_iter([self.root].into_iter().chain(names)).join("::");

            SourceFile::new(&module, &fs::read_to_string(file).unwrap())
        }

        fn sources(&self) -> impl Iterator<Item = SourceFile> {
            let is_production = |file: &PathBuf| {
                file.extension().is_some_and(|extension| extension == "rs") && !file.ends_with("tests.rs")
            };
            files(self.path()).into_iter().filter(is_production).map(|file| self.read(&file))
        }

        /// The place in the order of the part that contains `path`. `None` outside the folder.
        fn rank(&self, path: &str) -> Option<usize> {
            let inner = format!("{}::", path.strip_prefix(self.root)?);
            let parts = Vec::from_iter(self.order.split_whitespace());

            let listed = parts.iter().rposition(|part| inner.starts_with(&format!("::{part}::")));
            Some(listed.unwrap_or(parts.len() - 1))
        }

        /// The paths that lead to a higher part, also through a re-export of the folder's `mod.rs`.
        fn upward_paths(&self, source: &SourceFile) -> Vec<String> {
            let exports = self.read(&self.path().join("mod.rs")).paths();
            let is_upward = |path: &String| {
                let Some(inner) = path.strip_prefix(self.root) else { return false };
                let name = inner.split("::").nth(1);
                let export = exports.iter().find(|export| export.rsplit("::").next() == name);

                // These would bring every driver into scope.
                let is_whole_delivery = ["::delivery", "::delivery::*"].contains(&inner);
                let is_higher = self.rank(export.unwrap_or(path)) > self.rank(&source.module);
                is_whole_delivery || (is_higher && inner != format!("::{}", self.actor))
            };

            source.paths().into_iter().filter(is_upward).collect()
        }
    }

    fn files(path: PathBuf) -> Vec<PathBuf> {
        match fs::read_dir(&path) {
            Ok(entries) => entries.flat_map(|entry| files(entry.unwrap().path())).collect(),
            Err(_) => vec![path],
        }
    }

    #[test]
    fn every_part_has_a_rank() {
        for folder in FOLDERS {
            for source in folder.sources() {
                let Some(inner) = source.module.strip_prefix(&format!("{}::", folder.root)) else { continue };
                let depth = if inner.starts_with("delivery::") { 2 } else { 1 };
                let part = Vec::from_iter(inner.split("::").take(depth)).join("::");

                let is_listed = folder.order.split_whitespace().any(|listed| listed == part);
                assert!(is_listed, "add {part} to the order of {}", folder.root);
            }
        }
    }

    #[test]
    fn parts_import_only_downwards() {
        for folder in FOLDERS {
            for source in folder.sources() {
                let upward = folder.upward_paths(&source);
                assert!(upward.is_empty(), "{} must not import {upward:?}", source.module);
            }
        }
    }

    #[test]
    fn only_the_queue_knows_more_of_the_actor_than_its_address() {
        let Folder { root, actor, .. } = STREAM_QUEUE;
        let is_below_queue =
            |source: &SourceFile| STREAM_QUEUE.rank(&source.module) < STREAM_QUEUE.rank(root);

        for source in STREAM_QUEUE.sources().filter(is_below_queue) {
            assert!(!source.uses_actor(actor), "{} may name {actor} only in an address", source.module);
        }
    }

    #[test]
    fn an_upward_import_is_found_in_each_spelling() {
        let in_reader = |code| SourceFile::new(&format!("{}::delivery::reader", STREAM_QUEUE.root), code);

        for code in [
            "use super::factory::HandlerFactory;",
            "use super::{handler::{Call as _, Callee}, pull::KafkaStream};",
            "use super::*;",
            "use super::super::*;",
            "use super::super::StreamParts;",
            "use crate::actors::stream_queue::{Credit, Handling, HandlerFactory, StreamQueue};",
            "let queues: crate::actors::stream_queue::queue::queues::Queues;",
        ] {
            assert_eq!(STREAM_QUEUE.upward_paths(&in_reader(code)).len(), 1, "{code}");
        }
        assert!(in_reader("use super::super::StreamQueue; impl StreamQueue {}").uses_actor("StreamQueue"));

        let code = "use crate::system::consumer_system::{ConsumerHandle, ConsumerSystem, Parts, Status};";
        let in_monitor = SourceFile::new(&format!("{}::monitor::stalls", CONSUMER_SYSTEM.root), code);
        assert_eq!(
            CONSUMER_SYSTEM.upward_paths(&in_monitor),
            ["crate::system::consumer_system::ConsumerHandle"]
        );
    }
}
