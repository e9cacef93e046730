//! The process behind `cargo cluster up`: it writes the state file and accepts commands on a socket.

use crate::Result;
use std::{
    fmt::Write as _,
    fs,
    io::{BufRead, BufReader, Write as _},
    ops::Deref,
    os::unix::net::UnixListener,
    path::Path,
    time::Duration,
};
use troupe_cluster::{Broker, Cluster};

/// Prints the endpoints and executes commands until `down`. The response is empty, or an error message.
pub(crate) fn serve(cluster: impl Deref<Target = Cluster>, state: &Path) -> Result {
    // the socket is in the cluster's folder, which is removed however this process exits
    let listener = UnixListener::bind(control(&cluster))?;
    if let Some(folder) = state.parent() {
        fs::create_dir_all(folder)?;
    }
    fs::write(state, describe(&cluster)?)?;
    println!("{}running until Ctrl-C or `cargo cluster down`", describe(&cluster)?);
    loop {
        let (mut socket, _) = listener.accept()?;
        socket.set_read_timeout(Some(Duration::from_secs(1)))?;
        let mut order = String::new();
        if BufReader::new(&socket).read_line(&mut order).is_err() || order.is_empty() {
            // a liveness check, which sends no command
            continue;
        }
        if order.trim_end() == "down" {
            drop(cluster);
            return Ok(fs::remove_file(state)?);
        }
        if let Err(error) = follow(&cluster, order.trim_end()) {
            // the client may have disconnected
            let _ = writeln!(socket, "{error}");
        }
        fs::write(state, describe(&cluster)?)?;
    }
}

fn control(cluster: &Cluster) -> std::path::PathBuf {
    cluster.folder().join("control")
}

/// Endpoints and process ids; a server that does not run has no id.
fn describe(cluster: &Cluster) -> Result<String> {
    let mut text = String::new();
    writeln!(text, "zookeeper={}", cluster.zookeeper_connect())?;
    let running = cluster.brokers().iter().filter(|broker| broker.pid().is_some());
    let bootstrap: Vec<String> = running.map(Broker::address).collect();
    writeln!(text, "bootstrap={}", bootstrap.join(","))?;
    if let Some(oldest) = cluster.oldest() {
        writeln!(text, "kafka={oldest}")?;
    }
    writeln!(text, "folder={}", cluster.folder().display())?;
    writeln!(text, "control={}", control(cluster).display())?;
    let pid = |pid: Option<u32>| pid.map_or_else(String::new, |pid| pid.to_string());
    for zookeeper in cluster.ensemble().servers() {
        writeln!(text, "pid.{}={}", zookeeper.name(), pid(zookeeper.pid()))?;
    }
    for broker in cluster.brokers() {
        writeln!(text, "pid.broker-{}={}", broker.id(), pid(broker.pid()))?;
    }
    Ok(text)
}

/// Executes a command of the form `ACTION SERVER`.
fn follow(cluster: &Cluster, order: &str) -> Result {
    let (action, name) = order.split_once(' ').ok_or("invalid command: expected ACTION SERVER")?;
    let zookeeper = cluster.ensemble().servers().iter().find(|it| it.name() == name);
    let server = match (zookeeper, cluster.brokers().iter().find(|it| it.name() == name)) {
        (Some(zookeeper), _) if action == "restart" => return Ok(zookeeper.restart()?),
        (_, Some(broker)) if action == "restart" => return Ok(broker.restart()?),
        (Some(zookeeper), _) => &**zookeeper,
        (_, Some(broker)) => &**broker,
        (None, None) => {
            let first = cluster.zookeeper().name();
            return Err(
                format!("unknown server {name}; servers have names such as {first} and broker-0").into()
            );
        }
    };
    match action {
        "kill" => Ok(server.kill()?),
        "pause" => Ok(server.pause()?),
        "resume" => Ok(server.resume()?),
        _ => Err("unknown action".into()),
    }
}
