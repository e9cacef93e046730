//! Valid response bodies of the share group APIs, which the crate `kafka-protocol` does not know.

use bytes::BytesMut;
use kafka_troupe_proto::kafka::wire::Writer;

/// The response to ShareFetch, or else to ShareAcknowledge.
pub fn session(is_fetch: bool, count: usize) -> Vec<u8> {
    body(|out| {
        no_error(out);
        out.i32(30_000); // acquisition_lock_timeout_ms
        structs(out, count, |out, count| {
            out.uuid([1; 16]);
            structs(out, count, |out, count| session_partition(out, is_fetch, count));
        });
        structs(out, 0, |_, _| ()); // node_endpoints
    })
}

fn session_partition(out: &mut Writer, is_fetch: bool, count: usize) {
    out.i32(0); // partition_index
    if is_fetch {
        no_error(out);
    }
    no_error(out);
    out.i32(-1); // leader_id
    out.i32(-1); // leader_epoch
    out.no_tagged_fields();
    if is_fetch {
        out.nullable_bytes("records", Some(&vec![0; count]));
        structs(out, count, |out, _| {
            out.i64(0); // first_offset
            out.i64(9); // last_offset
            out.i16(1); // delivery_count
        });
    }
}

pub fn group_describe(count: usize) -> Vec<u8> {
    body(|out| {
        structs(out, count, |out, count| {
            no_error(out);
            out.string("group_id", "");
            out.string("group_state", "");
            out.i32(1); // group_epoch
            out.i32(1); // assignment_epoch
            out.string("assignor_name", "");
            structs(out, count, member);
            out.i32(i32::MIN); // authorized_operations
        });
    })
}

fn member(out: &mut Writer, count: usize) {
    out.string("member_id", "");
    out.nullable_string("rack_id", None);
    out.i32(1); // member_epoch
    out.string("client_id", "");
    out.string("client_host", "");
    out.array("subscribed_topic_names", &vec!["t"; count], |out, name| out.string("name", name));
    structs(out, count, |out, count| {
        out.uuid([1; 16]);
        out.string("topic_name", "");
        out.array("partitions", &vec![0; count], |out, number| out.i32(*number));
    });
    out.no_tagged_fields();
}

pub fn group_offsets(version: i16, count: usize) -> Vec<u8> {
    let partition = |out: &mut Writer, _| {
        out.i32(0); // partition_index
        out.i64(5); // start_offset
        out.i32(0); // leader_epoch
        if version >= 1 {
            out.i64(2); // lag
        }
        no_error(out);
    };
    body(|out| {
        structs(out, count, |out, count| {
            out.string("group_id", "");
            structs(out, count, |out, count| {
                out.string("topic_name", "");
                out.uuid([1; 16]);
                structs(out, count, partition);
            });
            no_error(out);
        });
    })
}

/// Writes the header and the throttle time, followed by `fields`.
fn body(fields: impl FnOnce(&mut Writer)) -> Vec<u8> {
    let mut out = Writer::new(BytesMut::new());
    out.begin_flexible();
    out.no_tagged_fields();
    out.i32(0);
    fields(&mut out);
    out.no_tagged_fields();
    out.finish().expect("short fields").to_vec()
}

/// Writes `count` structs. `fields` is given the length of a struct's own arrays: `count` in the first, and else 0.
fn structs(out: &mut Writer, count: usize, fields: impl Fn(&mut Writer, usize)) {
    out.array("structs", &Vec::from_iter(0..count), |out, index| {
        fields(out, if *index == 0 { count } else { 0 });
        out.no_tagged_fields();
    });
}

fn no_error(out: &mut Writer) {
    out.i16(0);
    out.nullable_string("error_message", None);
}
