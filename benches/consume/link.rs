//! A blocking connection to a broker.

use std::io::{Read, Write};
use std::net::TcpStream;

use kafka_troupe_proto::kafka::frame::{Request, Response, encode_request, response_size, split_response};

use crate::Result;

pub struct Link {
    stream: TcpStream,
    sent: i32,
    received: i32,
}

impl Link {
    pub fn connect(port: u16) -> Result<Self> {
        let stream = TcpStream::connect(("127.0.0.1", port))?;
        stream.set_nodelay(true)?;
        Ok(Self { stream, sent: 0, received: 0 })
    }

    pub fn send<R: Request>(&mut self, request: &R, version: i16) -> Result {
        self.stream.write_all(&encode_request(request, version, self.sent, "bench")?)?;
        self.sent += 1;
        Ok(())
    }

    pub fn receive<R: Response>(&mut self, version: i16) -> Result<R> {
        let mut prefix = [0; 4];
        self.stream.read_exact(&mut prefix)?;
        let mut frame = vec![0; response_size(prefix, 128 << 20)?];
        self.stream.read_exact(&mut frame)?;
        let (id, body) = split_response(frame.into())?;
        if id != self.received {
            return Err(format!("response {id} instead of {}", self.received).into());
        }
        self.received += 1;
        Ok(R::decode(version, body)?)
    }
}
