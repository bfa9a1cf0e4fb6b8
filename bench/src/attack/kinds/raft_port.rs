//! Attacks on the port on which controllers talk to each other. The attacker has guessed the group's name and founders.

use super::Target;
use proto::raft_transport::raft_transport_client::RaftTransportClient;
use proto::raft_transport::{Envelope, Hello};
use std::io;

/// As in conf/controller/quick-start. With other names a controller would refuse the stream before it does any work.
const GROUP: &str = "quick-start";
const FOUNDERS: [&str; 3] = ["n0", "n1", "n2"];
/// Bytes of one piece of a message, as controllers send them.
const PIECE: usize = 1024 * 1024;

/// Sends pieces of a message that never ends, until the controller ends the stream.
pub(super) async fn endless_message(target: &Target) -> io::Result<()> {
    let from = 9;
    let piece = Envelope { from, message: vec![0; PIECE], more: true, ..Envelope::default() };
    open_stream(target, from, Some(piece)).await
}

/// Says hello as a controller that nobody has heard of.
pub(super) async fn invent_controller(target: &Target) -> io::Result<()> {
    let from = FOUNDERS.len() as u64 + 1 + u64::from(rand::random::<u32>());
    open_stream(target, from, None).await
}

/// Opens a stream to any of the controllers under the Raft id `from`. After the hello it sends `repeated` without end.
async fn open_stream(target: &Target, from: u64, repeated: Option<Envelope>) -> io::Result<()> {
    let place = rand::random_range(0..target.controllers.len());
    let url = format!("http://{}", target.controllers[place]);
    let envelopes = std::iter::once(hello(from, place as u64 + 1)).chain(repeated.into_iter().cycle());
    let endpoint = tonic::transport::Endpoint::new(url).map_err(io::Error::other)?;
    let endpoint = endpoint.local_address(Some(super::ATTACKER.into()));
    let mut client = RaftTransportClient::connect(endpoint).await.map_err(io::Error::other)?;
    client.send(futures_util::stream::iter(envelopes)).await.map(drop).map_err(io::Error::other)
}

fn hello(from: u64, to: u64) -> Envelope {
    let founders = FOUNDERS.map(str::to_owned).to_vec();
    let hello = Hello {
        name: format!("attack-{from}"),
        address: "127.0.0.1:9".to_owned(),
        directory: from,
        founders,
        newest_format: proto::release::NEWEST_FORMAT,
        ..Hello::default()
    };
    Envelope { from, to, group: GROUP.to_owned(), hello: Some(hello), ..Envelope::default() }
}
