//! ListGroups 0 to 5: the groups that a broker coordinates.
//!
//! | version | adds |
//! |---|---|
//! | 1, 3 | throttle time; the flexible form |
//! | 4, 5 | states (2.6); types: classic, consumer (KIP-848), share, streams (3.8) |

use super::error_code::ErrorCode;
use super::frame::{ApiKey, Request, Response, VersionRange};
use super::wire::{Reader, WireError, Writer};
use bytes::Bytes;
use std::sync::Arc;

// The first version with each field.
const THROTTLE_TIME_FROM: i16 = 1;
const STATES_FROM: i16 = 4;
const TYPES_FROM: i16 = 5;

/// The fewest bytes of an element of the array in a response.
const MIN_GROUP_BYTES: usize = 3;

/// Requests the groups that one broker coordinates. Send it to every broker to list all groups.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ListGroupsRequest;

/// The groups of one broker.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ListGroupsResponse {
    /// How long to wait before the next request, in ms; 0 below version 1.
    pub(crate) throttle_ms: i32,
    /// The error code: 14 while the group coordinator is loading, in which case the list is incomplete.
    pub error: ErrorCode,
    /// The groups, in no particular order.
    pub groups: Vec<ListedGroup>,
}

/// One group.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ListedGroup {
    /// The group id.
    pub group: Arc<str>,
    /// `consumer`, or empty if the group only stores offsets.
    pub protocol_type: Arc<str>,
    /// From version 4: `Stable`, `Empty` and so on.
    pub state: Option<Arc<str>>,
    /// From version 5: `classic`, `consumer`, `share` or `streams`, in the broker's spelling.
    pub group_type: Option<Arc<str>>,
}

impl Request for ListGroupsRequest {
    const API: ApiKey = ApiKey::ListGroups;
    const NAME: &'static str = "ListGroupsRequest";
    const VERSIONS: VersionRange = VersionRange::new(0, 5);
    const FLEXIBLE_FROM: i16 = 3;
    type Response = ListGroupsResponse;

    fn encode(&self, version: i16, out: &mut Writer) {
        // An empty filter admits every group.
        let empty_filter: &[Arc<str>] = &[];
        if version >= STATES_FROM {
            out.array("ListGroupsRequest.states_filter", empty_filter, |_, _| ());
        }
        if version >= TYPES_FROM {
            out.array("ListGroupsRequest.types_filter", empty_filter, |_, _| ());
        }
        out.no_tagged_fields();
    }
}

impl Response for ListGroupsResponse {
    fn decode(version: i16, body: Bytes) -> Result<Self, WireError> {
        ListGroupsRequest::VERSIONS.check("ListGroupsResponse", version)?;
        let mut reader = Reader::new(body).flexible(version >= ListGroupsRequest::FLEXIBLE_FROM);
        reader.tagged_fields("ListGroupsResponse.header")?;

        let response = Self {
            throttle_ms: if version >= THROTTLE_TIME_FROM {
                reader.i32("ListGroupsResponse.throttle_time_ms")?
            } else {
                0
            },
            error: reader.i16("ListGroupsResponse.error_code")?.into(),
            groups: read_groups(version, &mut reader)?,
        };
        reader.tagged_fields("ListGroupsResponse")?;
        Ok(response)
    }

    fn throttle_ms(&self) -> i32 {
        self.throttle_ms
    }
}

/// Reads the groups into a vector that is allocated once.
///
/// A decoded response may take 24 bytes of memory per byte of its frame. An entry takes 64 bytes in memory
/// and at least 3 on the wire, which is within that bound only if the vector never grows.
fn read_groups(version: i16, reader: &mut Reader) -> Result<Vec<ListedGroup>, WireError> {
    let what = "ListGroupsResponse.groups";
    let count = reader.array_len(what, MIN_GROUP_BYTES)?.unwrap_or_default();

    let mut groups = Vec::with_capacity(count);
    for _ in 0..count {
        groups.push(read_group(version, reader)?);
    }
    Ok(groups)
}

fn read_group(version: i16, reader: &mut Reader) -> Result<ListedGroup, WireError> {
    let group = ListedGroup {
        group: reader.string("ListGroupsResponse.groups.group_id")?,
        protocol_type: reader.string("ListGroupsResponse.groups.protocol_type")?,
        state: match version {
            STATES_FROM.. => Some(reader.string("ListGroupsResponse.groups.group_state")?),
            _ => None,
        },
        group_type: match version {
            TYPES_FROM.. => Some(reader.string("ListGroupsResponse.groups.group_type")?),
            _ => None,
        },
    };
    reader.tagged_fields("ListGroupsResponse.groups")?;
    Ok(group)
}
