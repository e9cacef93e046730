//! One connection to one broker, one request at a time. The crate kafka-protocol encodes and decodes them.

use kafka_protocol::messages::{RequestHeader, ResponseHeader, TopicName};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request, StrBytes};
use std::{
    io::{self, Read, Write},
    net::{TcpStream, ToSocketAddrs},
    time::Duration,
};

const MAX_RESPONSE_BYTES: u32 = 64 << 20;

/// A request kind at a version; the constants are what every broker from 1.0 to 4.x serves.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Api {
    pub(crate) name: &'static str,
    pub(crate) version: i16,
}

impl Api {
    pub(crate) const PRODUCE: Self = Self { name: "Produce", version: 3 };
    pub(crate) const LIST_OFFSETS: Self = Self { name: "ListOffsets", version: 1 };
    pub(crate) const METADATA: Self = Self { name: "Metadata", version: 1 };
    pub(crate) const DELETE_RECORDS: Self = Self { name: "DeleteRecords", version: 0 };
    /// From 0.9 on.
    pub(crate) const OFFSET_COMMIT: Self = Self { name: "OffsetCommit", version: 2 };
    /// From 0.8.2 on.
    pub(crate) const OFFSET_FETCH: Self = Self { name: "OffsetFetch", version: 1 };
    /// From 0.8.2 on, where it is called ConsumerMetadata.
    pub(crate) const FIND_COORDINATOR: Self = Self { name: "FindCoordinator", version: 0 };
    pub(crate) const CREATE_TOPICS: Self = Self { name: "CreateTopics", version: 2 };
    pub(crate) const DELETE_TOPICS: Self = Self { name: "DeleteTopics", version: 1 };
    pub(crate) const INIT_PRODUCER_ID: Self = Self { name: "InitProducerId", version: 0 };
    pub(crate) const CREATE_PARTITIONS: Self = Self { name: "CreatePartitions", version: 0 };
    /// From 1.1 on.
    pub(crate) const DELETE_GROUPS: Self = Self { name: "DeleteGroups", version: 0 };
    /// From 2.0 on.
    pub(crate) const CREATE_ACLS: Self = Self { name: "CreateAcls", version: 1 };
    /// From 2.0 on.
    pub(crate) const DELETE_ACLS: Self = Self { name: "DeleteAcls", version: 1 };
    /// From 1.1 on.
    pub(crate) const DESCRIBE_CONFIGS: Self = Self { name: "DescribeConfigs", version: 1 };
    /// From 2.3 on.
    pub(crate) const INCREMENTAL_ALTER_CONFIGS: Self = Self { name: "IncrementalAlterConfigs", version: 0 };
    /// From 2.6 on.
    pub(crate) const ALTER_CLIENT_QUOTAS: Self = Self { name: "AlterClientQuotas", version: 0 };

    pub(crate) fn at(self, version: i16) -> Self {
        Self { version, ..self }
    }
}

/// A connection that fails for good at its first error.
#[derive(Debug)]
pub(crate) struct Connection {
    stream: TcpStream,
    correlation: i32,
}

impl Connection {
    pub(crate) fn open(address: &str) -> io::Result<Self> {
        let wait = Duration::from_secs(10);
        let address = address.to_socket_addrs()?.next().ok_or(io::ErrorKind::AddrNotAvailable)?;
        let stream = TcpStream::connect_timeout(&address, Duration::from_secs(2))?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(wait))?;
        stream.set_write_timeout(Some(wait))?;
        Ok(Self { stream, correlation: 0 })
    }

    /// Sends a request in the version of `api`, and returns its response.
    pub(crate) fn call<R: Request>(&mut self, api: Api, request: &R) -> io::Result<R::Response> {
        self.correlation += 1;
        let header = RequestHeader::default()
            .with_request_api_key(R::KEY)
            .with_request_api_version(api.version)
            .with_correlation_id(self.correlation)
            .with_client_id(Some(text("troupe-cluster")));

        let mut frame = Vec::new();
        header.encode(&mut frame, R::header_version(api.version)).map_err(io::Error::other)?;
        request.encode(&mut frame, api.version).map_err(io::Error::other)?;

        let frame = self.exchange(&frame)?;
        let mut rest = &frame[..];
        let header = ResponseHeader::decode(&mut rest, R::Response::header_version(api.version));
        if header.map_err(io::Error::other)?.correlation_id != self.correlation {
            return Err(io::Error::other("not the response to our request"));
        }

        R::Response::decode(&mut rest, api.version).map_err(io::Error::other)
    }

    /// Sends a frame and receives one. Each follows its length.
    fn exchange(&mut self, request: &[u8]) -> io::Result<Vec<u8>> {
        let length = u32::try_from(request.len()).map_err(io::Error::other)?;
        self.stream.write_all(&length.to_be_bytes())?;
        self.stream.write_all(request)?;

        let mut length = [0; 4];
        self.stream.read_exact(&mut length)?;
        let length @ ..MAX_RESPONSE_BYTES = u32::from_be_bytes(length) else {
            return Err(io::Error::other("not a response of Kafka"));
        };

        let mut response = vec![0; length as usize];
        self.stream.read_exact(&mut response)?;
        Ok(response)
    }
}

pub(crate) fn text(text: &str) -> StrBytes {
    text.to_owned().into()
}

pub(crate) fn topic_name(name: &str) -> TopicName {
    text(name).into()
}

/// The result for the only topic, partition or resource that a request has named.
pub(crate) fn only<T>(results: Vec<T>) -> io::Result<T> {
    results.into_iter().next().ok_or_else(|| io::Error::other("no result"))
}

/// What a broker says to a change.
pub(crate) struct Verdict {
    pub(crate) code: i16,
    pub(crate) message: String,
}

impl Verdict {
    pub(crate) fn new(code: i16, message: Option<StrBytes>) -> Self {
        Self { code, message: message.unwrap_or_default().to_string() }
    }
}
