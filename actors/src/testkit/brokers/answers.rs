//! Decodes each request, passes it to the module that handles its API, and encodes the response.

use std::io;
use std::str::FromStr;
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages as wire;
use kafka_protocol::protocol::{Decodable, Encodable};
use kafka_troupe_proto::kafka::frame::ApiKey;

use super::connection::HungUp;
use super::generation::{Generation, Reaction};
use super::groups::Sender;
use super::{Fate, MemoryBrokers, RequestSeen};

const UNSUPPORTED_VERSION: i16 = 35;
const INVALID_REQUEST: i16 = 42;

/// The versions of a request header without and with tagged fields.
const PLAIN_HEADER: i16 = 1;
const FLEXIBLE_HEADER: i16 = 2;

/// An empty list of tagged fields, as it is encoded.
const NO_TAGGED_FIELDS: u8 = 0;

type AnyError = Box<dyn std::error::Error + Send + Sync>;

/// A request that is invalid or unsupported, or whose response a fault has lost. It closes the connection.
#[derive(Debug, thiserror::Error)]
#[error("request of {bytes} bytes: {why}")]
struct RequestFailed {
    bytes: usize,
    why: String,
}

/// Everything about a supported request except its body.
struct Envelope<'a> {
    broker: i32,
    generation: Generation,
    api: ApiKey,
    version: i16,
    sender: Sender,
    hung_up: &'a HungUp,
    fate: Fate,
}

/// Whether a request that was handled gets a response.
enum Reply {
    Encoded,
    Omitted,
}

impl MemoryBrokers {
    /// Returns the correlation id and body of the response, or `None` if the request gets no response.
    pub(super) async fn answer(
        &self,
        broker: i32,
        mut request: Bytes,
        process: &Arc<str>,
        hung_up: &HungUp,
        fate: Fate,
    ) -> io::Result<Option<Bytes>> {
        let bytes = request.len();
        let failed = |why: String| io::Error::other(RequestFailed { bytes, why });

        let header = take_header(&mut request).map_err(|error| failed(error.to_string()))?;
        let api = header.request_api_key;
        let seen = RequestSeen { broker, api, version: header.request_api_version, bytes };
        let generation = self.report_request(seen);
        let version = generation.read_as(api, header.request_api_version);

        let mut out = BytesMut::new();
        out.put_i32(header.correlation_id);

        let api = match generation.reaction(api, version) {
            Reaction::Answer(api) => api,
            Reaction::RefuseVersion => {
                let refusal = wire::ApiVersionsResponse::default().with_error_code(UNSUPPORTED_VERSION);
                refusal.encode(&mut out, 0).map_err(|error| failed(error.to_string()))?;
                return Ok(Some(out.freeze()));
            }
            Reaction::Ignore => return Ok(None),
            Reaction::Close => return Err(failed(format!("API {api} version {version} is not supported"))),
        };

        if let Fate::ApplyLate(delay) = fate {
            tokio::time::sleep(delay).await;
        }

        // The header of an ApiVersions response never has tagged fields, because the client does not yet know
        // whether the broker supports them (KIP-511).
        if is_flexible(api.code(), version) && api != ApiKey::ApiVersions {
            out.put_u8(NO_TAGGED_FIELDS);
        }

        let sender = Sender { client_id: header.client_id.unwrap_or_default(), process: Arc::clone(process) };
        let envelope = Envelope { broker, generation, api, version, sender, hung_up, fate };
        match self.dispatch(envelope, request, &mut out).await {
            Ok(Reply::Encoded) => Ok(Some(out.freeze())),
            Ok(Reply::Omitted) => Ok(None),
            Err(error) => Err(failed(error.to_string())),
        }
    }

    /// Handles the body of a request, and appends the body of its response to `out`.
    async fn dispatch(
        &self,
        envelope: Envelope<'_>,
        mut body: Bytes,
        out: &mut BytesMut,
    ) -> Result<Reply, AnyError> {
        let Envelope { broker, generation, api, version, sender, hung_up, fate } = envelope;

        // This is an old copy of the cluster if a test has frozen or isolated the broker.
        let view = self.seen_by(broker, api);

        match api {
            ApiKey::ApiVersions => {
                let request = wire::ApiVersionsRequest::decode(&mut body, version)?;
                api_versions(generation, &request, version).encode(out, version)?;
            }
            ApiKey::Metadata => {
                let request = wire::MetadataRequest::decode(&mut body, version)?;
                view.state().metadata(broker, request, version).encode(out, version)?;
            }
            ApiKey::FindCoordinator => {
                // The key does not matter, because one broker coordinates everything.
                wire::FindCoordinatorRequest::decode(&mut body, version)?;
                view.state().find_coordinator(broker, fate).encode(out, version)?;
            }

            ApiKey::Fetch => {
                let request = wire::FetchRequest::decode(&mut body, version)?;
                view.fetch(broker, &sender.client_id, request, version).await.encode(out, version)?;
            }
            ApiKey::ListOffsets => {
                let request = wire::ListOffsetsRequest::decode(&mut body, version)?;
                view.state().list_offsets(broker, request, version).encode(out, version)?;
            }
            ApiKey::OffsetForLeaderEpoch => {
                let request = wire::OffsetForLeaderEpochRequest::decode(&mut body, version)?;
                view.state().epoch_ends(broker, request).encode(out, version)?;
            }
            ApiKey::Produce => {
                let request = wire::ProduceRequest::decode(&mut body, version)?;
                let fate = self.await_replication(broker, request.timeout_ms).await.unwrap_or(fate);
                match self.produce(broker, request, version, fate) {
                    Some(response) => response.encode(out, version)?,
                    None => return Ok(Reply::Omitted),
                }
            }

            ApiKey::CreateTopics => {
                let request = wire::CreateTopicsRequest::decode(&mut body, version)?;
                self.create_topics(request).encode(out, version)?;
            }
            ApiKey::CreatePartitions => {
                let request = wire::CreatePartitionsRequest::decode(&mut body, version)?;
                self.create_partitions(request).encode(out, version)?;
            }
            ApiKey::DeleteTopics => {
                let request = wire::DeleteTopicsRequest::decode(&mut body, version)?;
                self.delete_topics(request).encode(out, version)?;
            }

            ApiKey::OffsetFetch => {
                let request = wire::OffsetFetchRequest::decode(&mut body, version)?;
                self.state().fetch_offsets(broker, request, version, fate).encode(out, version)?;
            }
            ApiKey::OffsetCommit => {
                let request = wire::OffsetCommitRequest::decode(&mut body, version)?;
                match self.commit_offsets(broker, request, version, hung_up, fate).await? {
                    Some(response) => response.encode(out, version)?,
                    None => return Ok(Reply::Omitted),
                }
            }

            ApiKey::InitProducerId => {
                let request = wire::InitProducerIdRequest::decode(&mut body, version)?;
                self.init_producer_id(broker, request, fate).encode(out, version)?;
            }
            ApiKey::AddPartitionsToTxn => {
                let request = wire::AddPartitionsToTxnRequest::decode(&mut body, version)?;
                self.add_partitions_to_txn(broker, request, fate).encode(out, version)?;
            }
            ApiKey::AddOffsetsToTxn => {
                let request = wire::AddOffsetsToTxnRequest::decode(&mut body, version)?;
                self.add_offsets_to_txn(broker, &request, fate).encode(out, version)?;
            }
            ApiKey::TxnOffsetCommit => {
                let request = wire::TxnOffsetCommitRequest::decode(&mut body, version)?;
                let fate = self.await_offsets_replication(broker).await.unwrap_or(fate);
                self.state().commit_in_transaction(broker, request, fate).encode(out, version)?;
            }
            ApiKey::EndTxn => {
                let request = wire::EndTxnRequest::decode(&mut body, version)?;
                self.end_txn(broker, &request, fate).encode(out, version)?;
            }

            ApiKey::ShareFetch | ApiKey::ShareAcknowledge => {
                self.answer_share(broker, (api, body), (sender, hung_up), fate, out).await?;
            }
            _ => self.answer_group(broker, (api, version, body), sender, fate, out).await?,
        }
        Ok(Reply::Encoded)
    }
}

/// Removes the header from the start of a request, and decodes it.
pub(super) fn take_header(request: &mut Bytes) -> Result<wire::RequestHeader, AnyError> {
    // Every version of the header starts with the API key and its version, which determine the rest.
    let i16_at = |at: usize| request.get(at..at + 2).map_or(0, |word| i16::from_be_bytes([word[0], word[1]]));
    let api = i16_at(0);
    let api_version = i16_at(2);

    let header_version = if is_flexible(api, api_version) { FLEXIBLE_HEADER } else { PLAIN_HEADER };
    Ok(wire::RequestHeader::decode(request, header_version)?)
}

/// Whether a request has tagged fields (KIP-482).
fn is_flexible(api: i16, version: i16) -> bool {
    // `kafka-protocol` does not know the requests of share groups. All of those are flexible.
    api >= ApiKey::ShareGroupHeartbeat.code()
        || wire::ApiKey::try_from(api).is_ok_and(|api| api.request_header_version(version) == FLEXIBLE_HEADER)
}

/// Converts a topic id to the `Uuid` of `kafka-protocol`. Going through text avoids a direct dependency on
/// the crate `uuid`.
pub(super) fn uuid<T: FromStr + Default>(id: u128) -> T {
    format!("{id:032x}").parse().unwrap_or_default()
}

/// Responds to ApiVersions. From version 3, the client must name its software (`ApiVersionsRequest.isValid`).
fn api_versions(
    generation: Generation,
    request: &wire::ApiVersionsRequest,
    version: i16,
) -> wire::ApiVersionsResponse {
    let is_valid = is_valid_software(&request.client_software_name)
        && is_valid_software(&request.client_software_version);
    if version >= 3 && !is_valid {
        return wire::ApiVersionsResponse::default().with_error_code(INVALID_REQUEST);
    }

    let keys = generation.supported().map(|(api, low, high)| {
        wire::api_versions_response::ApiVersion::default()
            .with_api_key(api.code())
            .with_min_version(low)
            .with_max_version(high)
    });
    wire::ApiVersionsResponse::default().with_api_keys(keys.collect())
}

/// Whether Kafka accepts `text` as the name or the version of a client's software.
fn is_valid_software(text: &str) -> bool {
    let is_alphanumeric = |letter: char| letter.is_ascii_alphanumeric();
    text.starts_with(is_alphanumeric)
        && text.ends_with(is_alphanumeric)
        && text.chars().all(|letter| is_alphanumeric(letter) || matches!(letter, '.' | '-'))
}
