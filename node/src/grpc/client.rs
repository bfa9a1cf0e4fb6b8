//! One connection to RocketMQ's gRPC service, for tools and tests. It neither follows routes nor repeats calls.

use crate::remoting::ClientOptions;
use crate::socket::Socket;
use anyhow::{Context, bail};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use h2::client::{ResponseFuture, SendRequest};
use hyper::header::{CONTENT_TYPE, HeaderMap, HeaderValue, TE};
use prost::Message;
use proto::acl::SigningKey;
use proto::grpc::{AUTHORIZATION, CLIENT_ID, DATE_TIME, LANGUAGE, SERVICE};

/// A flag for compression and a length come before each message.
const PREFIX: usize = 5;
const WINDOW: u32 = 4 << 20;

/// Clones share the connection, which closes with the last of them.
#[derive(Clone)]
pub struct Client {
    sender: SendRequest<Bytes>,
    service: String,
    /// Each call has these.
    pub headers: HeaderMap,
}

impl Client {
    /// Of `options` it takes TLS, the source and the credentials.
    pub async fn connect(address: &str, client_id: &str, options: &ClientOptions) -> anyhow::Result<Client> {
        let stream =
            crate::resolver::connect_from(options.source, address).await.with_context(|| address.to_owned())?;
        stream.set_nodelay(true)?;
        let (scheme, socket): (_, Socket) = match &options.tls {
            Some(tls) => ("https", tls.connect(stream, address).await?),
            None => ("http", stream.into()),
        };
        let mut builder = h2::client::Builder::new();
        builder.initial_window_size(WINDOW).initial_connection_window_size(WINDOW);
        let (sender, connection) = builder.handshake(socket).await.with_context(|| address.to_owned())?;
        tokio::spawn(connection);
        let mut headers = HeaderMap::new();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
        headers.insert(TE, HeaderValue::from_static("trailers"));
        headers.insert(LANGUAGE, HeaderValue::from_static("RUST"));
        headers.insert(CLIENT_ID, client_id.parse()?);
        if let Some((user, secret)) = &options.credentials {
            let now = jiff::Timestamp::now().strftime("%Y%m%dT%H%M%SZ").to_string();
            headers.insert(AUTHORIZATION, SigningKey::new(secret).sign_call(user, &now).parse()?);
            headers.insert(DATE_TIME, now.parse()?);
        }
        Ok(Client { sender, service: format!("{scheme}://{address}{SERVICE}"), headers })
    }

    /// Begins a call of the method `name`.
    pub async fn open(&self, name: &str) -> anyhow::Result<Call> {
        let mut request = hyper::Request::post([&self.service, name].concat()).body(())?;
        *request.headers_mut() = self.headers.clone();
        let (response, outbound) = self.sender.clone().ready().await?.send_request(request, false)?;
        Ok(Call { outbound, response, inbound: None, unread: BytesMut::new() })
    }

    /// Sends one request, and returns all answers.
    pub async fn streamed<A: Message + Default>(&self, name: &str, request: &impl Message) -> anyhow::Result<Vec<A>> {
        let (mut call, mut answers) = (self.open(name).await?, Vec::new());
        call.outbound.send_data(framed(request)?, true)?;
        while let Some(answer) = call.read().await? {
            answers.push(answer);
        }
        Ok(answers)
    }

    pub async fn unary<A: Message + Default>(&self, name: &str, request: &impl Message) -> anyhow::Result<A> {
        self.streamed(name, request).await?.pop().context("the call has ended without an answer")
    }
}

/// Dropping it cancels the call.
pub struct Call {
    outbound: h2::SendStream<Bytes>,
    response: ResponseFuture,
    inbound: Option<h2::RecvStream>,
    unread: BytesMut,
}

impl Call {
    pub fn write(&mut self, message: &impl Message) -> anyhow::Result<()> {
        Ok(self.outbound.send_data(framed(message)?, false)?)
    }

    /// `None` when the server has ended the call without an error.
    pub async fn read<A: Message + Default>(&mut self) -> anyhow::Result<Option<A>> {
        let inbound = match &mut self.inbound {
            Some(inbound) => inbound,
            none => {
                let (head, body) = (&mut self.response).await?.into_parts();
                check(&head.headers)?;
                none.insert(body)
            }
        };
        loop {
            let size = self.unread.get(1..PREFIX).map(|mut length| PREFIX + length.get_u32() as usize);
            if let Some(size) = size.filter(|it| *it <= self.unread.len()) {
                return Ok(Some(A::decode(self.unread.split_to(size).freeze().slice(PREFIX..))?));
            }
            let Some(data) = inbound.data().await.transpose()? else {
                return check(&inbound.trailers().await?.unwrap_or_default()).map(|()| None);
            };
            inbound.flow_control().release_capacity(data.len())?;
            self.unread.put(data);
        }
    }
}

fn framed(message: &impl Message) -> anyhow::Result<Bytes> {
    let length = message.encoded_len();
    let mut frame = Vec::with_capacity(PREFIX + length);
    frame.put_u8(0);
    frame.put_u32(length.try_into()?);
    message.encode(&mut frame)?;
    Ok(frame.into())
}

fn check(headers: &HeaderMap) -> anyhow::Result<()> {
    let has_failed = headers.get(tonic::Status::GRPC_STATUS).is_some_and(|it| it != "0");
    if has_failed && let Some(status) = tonic::Status::from_header_map(headers) {
        bail!("{:?}: {}", status.code(), status.message());
    }
    Ok(())
}
