use super::*;

/// A server that answers each frame with itself.
fn echo() -> io::Result<String> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let address = listener.local_addr()?.to_string();
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            thread::spawn(move || io::copy(&mut &stream, &mut &stream));
        }
    });
    Ok(address)
}

fn connect(proxy: &Proxy) -> io::Result<TcpStream> {
    let stream = TcpStream::connect(proxy.address())?;
    stream.set_read_timeout(Some(Duration::from_millis(300)))?;
    Ok(stream)
}

fn ask(mut stream: &TcpStream) -> io::Result<[u8; 6]> {
    stream.write_all(&[0, 0, 0, 2, 7, 9])?;
    let mut reply = [0; 6];
    stream.read_exact(&mut reply)?;
    Ok(reply)
}

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

/// A proxy in front of an [`echo`] server, and a client that has had one reply through it.
fn connected() -> Result<(Proxy, TcpStream)> {
    let proxy = Proxy::start(echo()?)?;
    let client = connect(&proxy)?;
    assert_eq!(ask(&client)?, [0, 0, 0, 2, 7, 9]);
    Ok((proxy, client))
}

#[test]
fn frames_pass_and_may_be_delayed() -> Result {
    let (proxy, client) = connected()?;
    assert_eq!(proxy.connections(), 1);
    proxy.delay(Duration::from_millis(50));
    let begun = Instant::now();
    ask(&client)?;
    assert!(begun.elapsed() >= Duration::from_millis(50));
    Ok(())
}

#[test]
fn a_cut_closes_what_is_open_and_what_opens_until_healed() -> Result {
    let (proxy, client) = connected()?;
    proxy.cut();
    assert!(ask(&client).is_err());
    assert!(ask(&connect(&proxy)?).is_err());
    proxy.heal();
    ask(&connect(&proxy)?)?;
    Ok(())
}

#[test]
fn a_reset_leaves_new_connections_alone() -> Result {
    let (proxy, client) = connected()?;
    proxy.reset();
    assert!(ask(&client).is_err());
    ask(&connect(&proxy)?)?;
    Ok(())
}

#[test]
fn what_was_frozen_flows_on() -> Result {
    let (proxy, client) = connected()?;
    proxy.freeze();
    assert_eq!(ask(&client).map_err(|error| error.kind()), Err(io::ErrorKind::WouldBlock));
    proxy.heal();
    let mut reply = [0; 6];
    (&client).read_exact(&mut reply)?;
    assert_eq!(reply, [0, 0, 0, 2, 7, 9]);
    Ok(())
}

#[test]
fn only_the_chosen_reply_is_lost() -> Result {
    let (proxy, client) = connected()?;
    proxy.lose_matching_reply(|reply| reply[4] != 7);
    ask(&client)?;
    assert!(proxy.will_lose_reply());
    proxy.lose_reply(2);
    ask(&client)?;
    assert_eq!(ask(&client).map_err(|error| error.kind()), Err(io::ErrorKind::UnexpectedEof));
    ask(&connect(&proxy)?)?;
    Ok(())
}

#[test]
fn a_held_request_is_delivered_only_after_its_client_has_hung_up() -> Result {
    let (proxy, client) = connected()?;
    proxy.hold_request(|request| request[4] == 7);
    assert_eq!(ask(&client).map_err(|error| error.kind()), Err(io::ErrorKind::WouldBlock));
    assert!(proxy.deliver_abandoned_request().is_err());
    drop(client);
    while proxy.connections() > 0 {
        thread::yield_now();
    }
    assert_eq!(proxy.deliver_abandoned_request()?, [0, 0, 0, 2, 7, 9]);
    Ok(())
}

#[test]
fn nothing_listens_after_the_drop() -> Result {
    let (proxy, client) = connected()?;
    let address = proxy.address();
    drop(proxy);
    assert!(ask(&client).is_err());
    while TcpStream::connect(&address).is_ok() {
        thread::yield_now();
    }
    Ok(())
}
