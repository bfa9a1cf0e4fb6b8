//! Takes requests from tonic, and gives it answers, as bytes. So a request that cannot be decoded gets the protocol's
//! own refusal, and tonic's generic code exists once.

use bytes::{Buf, BufMut, Bytes};
use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use prost::Message;
use proto::grpc::v2::{self, Code, Status};
use tonic::Streaming;
use tonic::codec::{BufferSettings, Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};

/// With which size a buffer begins. Each idle client keeps two, for its Telemetry stream.
const BUFFER: usize = 256;
/// So many bytes of a stream's messages are written together.
const CHUNK: usize = 64 * 1024;

pub type Messages = BoxStream<'static, Result<Vec<u8>, tonic::Status>>;
pub type Reply = Result<tonic::Response<Messages>, tonic::Status>;

pub struct EncodedResponse {
    pub code: Code,
    pub messages: Messages,
}

macro_rules! answers {
    ($($response:ident),*) => {$(
        impl From<v2::$response> for EncodedResponse {
            fn from(response: v2::$response) -> EncodedResponse {
                let code = response.status.as_ref().map_or(Code::Unspecified, Status::code);
                EncodedResponse { code, messages: stream::iter([Ok(response.encode_to_vec())]).boxed() }
            }
        }
    )*};
}
answers!(StatusResponse, QueryRouteResponse, QueryAssignmentResponse, SendMessageResponse, RecallMessageResponse);
answers!(AckMessageResponse, ChangeInvisibleDurationResponse);

/// The status is the first field of every response, so this answers any call.
impl From<Status> for EncodedResponse {
    fn from(status: Status) -> EncodedResponse {
        v2::StatusResponse { status: Some(status) }.into()
    }
}

impl From<()> for EncodedResponse {
    fn from((): ()) -> EncodedResponse {
        Status::ok().into()
    }
}

pub async fn only_message(mut body: Streaming<Bytes>) -> Result<Bytes, Status> {
    let refusal = |error: tonic::Status| match error.code() {
        tonic::Code::OutOfRange => Code::MessageBodyTooLarge.because(error.message()),
        tonic::Code::ResourceExhausted => Code::TooManyRequests.because(error.message()),
        _ => Code::BadRequest.because(error.message()),
    };
    match (body.message().await.map_err(refusal)?, body.message().await.map_err(refusal)?) {
        (Some(request), None) => Ok(request),
        _ => Err(Code::BadRequest.because("this call takes exactly one request")),
    }
}

pub struct BytesCodec;

impl Codec for BytesCodec {
    type Encode = Vec<u8>;
    type Decode = Bytes;
    type Encoder = BytesCodec;
    type Decoder = BytesCodec;

    fn encoder(&mut self) -> BytesCodec {
        BytesCodec
    }

    fn decoder(&mut self) -> BytesCodec {
        BytesCodec
    }
}

impl Encoder for BytesCodec {
    type Item = Vec<u8>;
    type Error = tonic::Status;

    fn encode(&mut self, message: Vec<u8>, out: &mut EncodeBuf<'_>) -> Result<(), tonic::Status> {
        out.put_slice(&message);
        Ok(())
    }

    fn buffer_settings(&self) -> BufferSettings {
        BufferSettings::new(BUFFER, CHUNK)
    }
}

impl Decoder for BytesCodec {
    type Item = Bytes;
    type Error = tonic::Status;

    fn decode(&mut self, input: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, tonic::Status> {
        Ok(Some(input.copy_to_bytes(input.remaining())))
    }

    fn buffer_settings(&self) -> BufferSettings {
        BufferSettings::new(BUFFER, CHUNK)
    }
}
