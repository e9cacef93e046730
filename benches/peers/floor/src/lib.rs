//! The floor: one thread fetches over one socket into one buffer, checks the checksums and walks the records. It sends
//! the next fetch before that work. It has no group, and it trusts the broker's lengths.

use std::io::Write;
use std::net::TcpStream;

use bytes::{Buf, BufMut};
use rustix::net::{RecvFlags, recv};
use tally::{Course, Result};

/// The first version of Fetch for which brokers serve zstd.
const VERSION: i16 = 10;
const PARTITION_BYTES: i32 = 1 << 20;
const RESPONSE_BYTES: usize = 8 << 20;
const BATCH_HEADER: usize = 61;

/// Reads the whole topic from a cluster of one broker, and passes each value to `look`.
pub fn consume(course: &'static Course, look: impl Fn(&[u8]) -> Result) -> Result {
    let job = &course.job;
    let mut socket = TcpStream::connect(&job.bootstrap)?;
    socket.set_nodelay(true)?;
    let (mut response, mut plain) = (vec![0; 2 * RESPONSE_BYTES], vec![0; 1 << 20]);
    let (mut offsets, mut counter) = (vec![0; job.partitions as usize], course.counter());
    let mut zstd = zstd::bulk::Decompressor::new()?;
    socket.write_all(&request(&job.topic, &offsets))?;
    while !course.is_read() {
        let size = receive(&socket, &mut response[..4])?.get_u32() as usize;
        let batches = split(receive(&socket, &mut response[..size])?, &mut offsets)?;
        socket.write_all(&request(&job.topic, &offsets))?;
        for batch in batches {
            if crc32c::crc32c(&batch[21..]) != (&batch[17..]).get_u32() {
                return Err("a batch is corrupt".into());
            }
            let (base, stored) = ((&batch[..]).get_i64(), &batch[BATCH_HEADER..]);
            let mut records = match batch[22] & 7 {
                0 => stored,
                // after 7 bytes of the frame's header, a batch of 16 KiB is one block
                3 => {
                    let block = &stored[11..][..(&stored[7..]).get_u32_le() as usize];
                    lz4_flex::block::decompress_into(block, &mut plain).map(|size| &plain[..size])?
                }
                4 => zstd.decompress_to_buffer(stored, &mut plain[..]).map(|size| &plain[..size])?,
                other => return Err(format!("the floor lacks codec {other}").into()),
            };
            while !records.is_empty() {
                // after the attributes
                let mut record = &field(&mut records).unwrap_or_default()[1..];
                let (_timestamp, offset) = (varint(&mut record), base + varint(&mut record));
                let (_key, value) = (field(&mut record), field(&mut record));
                value.map_or(Ok(()), &look)?;
                counter.add(offset, value);
            }
        }
    }
    course.finish(course.wait())
}

fn request(topic: &str, offsets: &[i64]) -> Vec<u8> {
    let mut body = Vec::new();
    // Fetch, correlation id 0, no client id
    [1, VERSION, 0, 0, -1].into_iter().for_each(|it| body.put_i16(it));
    // replica, wait, least and most bytes
    [-1, 100, 1, RESPONSE_BYTES as i32].into_iter().for_each(|it| body.put_i32(it));
    // read_uncommitted, no session, one topic
    body.put_i8(0);
    [0, -1, 1].into_iter().for_each(|it| body.put_i32(it));
    body.put_i16(topic.len() as i16);
    body.put_slice(topic.as_bytes());
    body.put_i32(offsets.len() as i32);
    for (partition, offset) in (0..).zip(offsets) {
        // no leader epoch, and no log start offset
        [partition, -1].into_iter().for_each(|it| body.put_i32(it));
        [*offset, -1].into_iter().for_each(|it| body.put_i64(it));
        body.put_i32(PARTITION_BYTES);
    }
    // no forgotten topics
    body.put_i32(0);
    [&(body.len() as u32).to_be_bytes(), &body[..]].concat()
}

/// Fills `buffer` with one system call.
fn receive<'a>(socket: &TcpStream, buffer: &'a mut [u8]) -> Result<&'a [u8]> {
    let (count, _) = recv(socket, &mut *buffer, RecvFlags::WAITALL)?;
    if count == buffer.len() { Ok(buffer) } else { Err("the response is incomplete".into()) }
}

/// Returns the whole batches of a response, and moves `offsets` past them.
fn split<'a>(mut response: &'a [u8], offsets: &mut [i64]) -> Result<Vec<&'a [u8]>> {
    // correlation id, throttle time, error, session id, number of topics; then the topic's name
    response.advance(18);
    let name = response.get_u16();
    response.advance(name.into());
    let mut batches = Vec::new();
    for _ in 0..response.get_u32() {
        let (partition, 0) = (response.get_u32() as usize, response.get_i16()) else {
            return Err("the broker has refused a partition".into());
        };
        // three offsets, and the number of aborted transactions
        response.advance(28);
        let size = response.get_u32() as usize;
        let mut set = response.split_off(..size).ok_or("a record set is truncated")?;
        while set.len() >= BATCH_HEADER
            && let Some(batch) = set.split_off(..12 + (&set[8..]).get_u32() as usize)
        {
            offsets[partition] = (&batch[..]).get_i64() + i64::from((&batch[23..]).get_i32()) + 1;
            batches.push(batch);
        }
    }
    Ok(batches)
}

#[inline(always)]
fn varint(bytes: &mut &[u8]) -> i64 {
    let mut raw = 0;
    for shift in (0..64).step_by(7) {
        let byte = u64::from(bytes[0]);
        (raw, *bytes) = (raw | (byte & 0x7f) << shift, &bytes[1..]);
        if byte < 0x80 {
            break;
        }
    }
    (raw >> 1) as i64 ^ -((raw & 1) as i64)
}

/// Reads bytes that follow their length, which is -1 for null.
#[inline(always)]
fn field<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::try_from(varint(bytes)).ok()?;
    bytes.split_off(..length)
}
