//! Sends a stream through a lane that makes it longer, over a network that loses packets.
use super::lane::Lane;
use crate::network::tap::reassembly::Reassembly;
use crate::network::tap::segment::{ACK, FIN, RST, Segment};

const ORIGIN: u32 = u32::MAX - 20;

fn packet(start: u32, flags: u8, data: &[u8]) -> Vec<u8> {
    let mut blank = [0; 40];
    blank[0] = 0x45;
    blank[9] = 6;
    blank[32] = 0x50;
    Segment::parse(&blank).unwrap().headers().packet(start, 0, flags, data)
}

/// Like TLS, the lane has output only for whole records. These have 10 bytes, and each byte is doubled.
fn pass(lane: &mut Lane, record: &mut Vec<u8>, sent: &[u8]) -> Vec<Vec<u8>> {
    let arrival = lane.receive(&Segment::parse(sent).unwrap(), record);
    let output: Vec<_> = record
        .drain(..record.len() / 10 * 10)
        .flat_map(|byte| [byte; 2])
        .collect();
    lane.add(&output, true);
    lane.packets(Some(arrival), 0, true, 7)
}

#[test]
fn a_sender_that_repeats_its_input_delivers_all_output() {
    let input: Vec<u8> = (0..100).collect();
    for losses in [[0, 0], [5, 7], [11, 2], [7, 3]] {
        let mut lane = Lane::new(ORIGIN);
        let mut receiver = Reassembly::new(ORIGIN);
        let mut record = Vec::new();
        let mut received = Vec::new();
        let mut counts = [0_usize; 2];
        let mut is_lost = |way: usize| {
            counts[way] += 1;
            counts[way].is_multiple_of(losses[way])
        };
        for _round in 0..200 {
            let acknowledged = lane.acknowledgement().wrapping_sub(ORIGIN) as usize;
            for from in (acknowledged..=100).step_by(4).take(3) {
                let data = &input[from..(from + 4).min(100)];
                let flags = if from + 4 >= 100 { ACK | FIN } else { ACK };
                for sent in pass(
                    &mut lane,
                    &mut record,
                    &packet(ORIGIN.wrapping_add(from as u32), flags, data),
                ) {
                    let segment = Segment::parse(&sent).filter(Segment::is_intact).unwrap();
                    if is_lost(0) {
                        continue;
                    }
                    receiver.push(&segment, |bytes| received.extend_from_slice(bytes));
                    if !is_lost(1) {
                        let next = receiver.length() as u32 + u32::from(receiver.is_complete());
                        lane.acknowledge(ORIGIN.wrapping_add(next));
                    }
                }
            }
        }
        assert_eq!(received, input.iter().flat_map(|byte| [*byte; 2]).collect::<Vec<_>>());
        assert_eq!(lane.acknowledgement(), ORIGIN.wrapping_add(101), "{losses:?}");
    }
}

#[test]
fn a_reset_and_a_probe_have_the_numbers_that_the_receiver_expects() {
    let mut lane = Lane::new(ORIGIN);
    pass(&mut lane, &mut Vec::new(), &packet(ORIGIN, ACK, &[0; 10]));
    let place = |lane: &mut Lane, offset: u32, flags: u8| {
        let sent = pass(lane, &mut Vec::new(), &packet(ORIGIN.wrapping_add(offset), flags, &[]));
        Segment::parse(&sent[0]).unwrap().start.wrapping_sub(ORIGIN)
    };
    lane.acknowledge(ORIGIN + 7);
    assert_eq!([0, 10].map(|offset| place(&mut lane, offset, RST)), [7, 20]);
    lane.acknowledge(ORIGIN + 20);
    assert_eq!(place(&mut lane, 9, ACK), 19);
}
