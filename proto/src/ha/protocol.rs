//! The two forms of an HA connection, and the packets of the one without epochs.
//!
//! Brokers whose roles are fixed have no epochs, and so no handshakes. The slave's first packet says at which offset
//! the master begins. Integers are big-endian.
//!
//! ```text
//! slave → master   0               8
//!                  max_offset i64
//! master → slave   0               8              12
//!                  offset i64      body_size i32  log bytes …
//! ```

use super::{HaPacketError, MAX_TRANSFER_BODY, MasterPacket, SlavePacket, TransferHeader, i32_at, i64_at};
use crate::{Decoded, Epoch, Offset};

const ACK_SIZE: usize = 8;
const HEADER_SIZE: usize = 12;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HaProtocol {
    /// In controller mode.
    WithEpochs,
    /// Between brokers with fixed roles.
    WithoutEpochs,
}

impl HaProtocol {
    /// Encodes a slave's acknowledgement, which is also its heartbeat. `max_offset` is the end of its log.
    pub fn encode_ack(self, max_offset: Offset) -> Vec<u8> {
        match self {
            HaProtocol::WithEpochs => super::encode_ack(max_offset).to_vec(),
            HaProtocol::WithoutEpochs => max_offset.to_be_bytes().to_vec(),
        }
    }

    /// Encodes what precedes bytes of the log. Without epochs only their offset and size are sent.
    pub fn encode_transfer(self, header: &TransferHeader) -> Vec<u8> {
        match self {
            HaProtocol::WithEpochs => header.encode().to_vec(),
            HaProtocol::WithoutEpochs => {
                [&header.offset.to_be_bytes()[..], &(header.body_size as i32).to_be_bytes()].concat()
            }
        }
    }

    /// Decodes what a slave has sent. Fails if the bytes are no packet.
    pub fn decode_slave(self, buf: &[u8]) -> Result<Decoded<SlavePacket>, HaPacketError> {
        if self == HaProtocol::WithEpochs {
            return SlavePacket::decode(buf);
        }
        match i64_at(buf, 0) {
            None => Ok(Decoded::NeedMore(ACK_SIZE)),
            Some(offset) if offset < 0 => Err(HaPacketError::AckOffset(offset)),
            Some(offset) => Ok(Decoded::Complete(SlavePacket::Ack(offset), ACK_SIZE)),
        }
    }

    /// Decodes what a master has sent, like [`MasterPacket::decode`]. Without epochs all bytes are of epoch 0, and
    /// consumers may see them at once.
    pub fn decode_master(self, buf: &[u8]) -> Result<Decoded<MasterPacket>, HaPacketError> {
        if self == HaProtocol::WithEpochs {
            return MasterPacket::decode(buf);
        }
        let (Some(offset), Some(size)) = (i64_at(buf, 0), i32_at(buf, 8)) else {
            return Ok(Decoded::NeedMore(HEADER_SIZE));
        };
        let body_size = usize::try_from(size).ok().filter(|it| *it <= MAX_TRANSFER_BODY);
        let body_size = body_size.ok_or(HaPacketError::TransferSize(size))?;
        let header =
            TransferHeader { body_size, offset, epoch: Epoch::ZERO, epoch_start: 0, confirm_offset: Offset::MAX };
        Ok(Decoded::Complete(MasterPacket::Transfer(header), HEADER_SIZE))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIXED: HaProtocol = HaProtocol::WithoutEpochs;

    #[test]
    fn without_epochs_a_slave_sends_8_bytes_and_a_master_12() {
        let ack = FIXED.encode_ack(0x1234);
        assert_eq!(ack, [0, 0, 0, 0, 0, 0, 0x12, 0x34]);
        assert_eq!(FIXED.decode_slave(&ack), Ok(Decoded::Complete(SlavePacket::Ack(0x1234), 8)));
        let header =
            TransferHeader { body_size: 5, offset: 8000, epoch: Epoch(0), epoch_start: 0, confirm_offset: i64::MAX };
        let sent = FIXED.encode_transfer(&header);
        assert_eq!(sent, [0, 0, 0, 0, 0, 0, 0x1f, 0x40, 0, 0, 0, 5]);
        assert_eq!(FIXED.decode_master(&sent), Ok(Decoded::Complete(MasterPacket::Transfer(header), 12)));
    }

    #[test]
    fn half_a_packet_waits_for_its_rest_and_an_impossible_one_is_refused() {
        assert_eq!(FIXED.decode_slave(&[0; 7]), Ok(Decoded::NeedMore(8)));
        assert_eq!(FIXED.decode_master(&[0; 11]), Ok(Decoded::NeedMore(12)));
        assert_eq!(FIXED.decode_slave(&[0xff; 8]), Err(HaPacketError::AckOffset(-1)));
        assert_eq!(FIXED.decode_master(&[0xff; 12]), Err(HaPacketError::TransferSize(-1)));
    }

    #[test]
    fn with_epochs_the_packets_are_those_of_controller_mode() {
        let protocol = HaProtocol::WithEpochs;
        let ack = protocol.encode_ack(7);
        assert_eq!(ack, super::super::encode_ack(7));
        assert_eq!(protocol.decode_slave(&ack), SlavePacket::decode(&ack));
        let header = TransferHeader { body_size: 1, offset: 2, epoch: Epoch(3), epoch_start: 0, confirm_offset: 2 };
        assert_eq!(protocol.encode_transfer(&header), header.encode());
        assert_eq!(protocol.decode_master(&header.encode()), MasterPacket::decode(&header.encode()));
    }
}
