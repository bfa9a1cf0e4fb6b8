//! Carries the requests of `object_store`, with the HTTP and TLS that the servers have anyway.

use crate::bucket::ArchiveError;
use async_trait::async_trait;
use futures_util::future::BoxFuture;
use http_body_util::BodyExt;
use hyper::Uri;
use hyper::rt::{Read, ReadBufCursor, Write};
use hyper_timeout::TimeoutConnector;
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::{Connected, Connection};
use hyper_util::rt::{TokioExecutor, TokioIo};
use node::socket::Socket;
use node::tls::{ClientTls, Settings};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody, HttpResponse, HttpService,
};
use std::error::Error;
use std::io;
use std::path::Path;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a connection may carry no byte. A request has no limit, because a slow line may need minutes for a chunk.
const LONGEST_SILENCE: Duration = Duration::from_secs(60);
/// Where Debian, Red Hat, SUSE and macOS keep their authorities.
const SYSTEM_AUTHORITIES: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

#[derive(Clone, Debug)]
pub(crate) struct Http(Client<TimeoutConnector<Connector>, HttpRequestBody>);

impl Http {
    /// With `trust_path` all connections use TLS. An empty one stands for this system's authorities.
    pub(crate) fn new(trust_path: Option<&str>) -> Result<Http, ArchiveError> {
        let tls = trust_path.map(tls).transpose()?.flatten();
        let mut connector = TimeoutConnector::new(Connector { tls });
        connector.set_connect_timeout(Some(CONNECT_TIMEOUT));
        connector.set_read_timeout(Some(LONGEST_SILENCE));
        connector.set_write_timeout(Some(LONGEST_SILENCE));
        connector.set_reset_reader_on_write(true);
        Ok(Http(Client::builder(TokioExecutor::new()).build(connector)))
    }
}

#[async_trait]
impl HttpService for Http {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let answer = self.0.request(request).await.map_err(|error| {
            failed(if error.is_connect() { HttpErrorKind::Connect } else { HttpErrorKind::Request }, &error)
        })?;
        let (head, body) = answer.into_parts();
        let body = body.collect().await.map_err(|error| failed(HttpErrorKind::Interrupted, &error))?;
        Ok(HttpResponse::from_parts(head, body.to_bytes().into()))
    }
}

fn tls(trust_path: &str) -> Result<Option<ClientTls>, ArchiveError> {
    let unusable = |why: String| ArchiveError::Unavailable(format!("`objectStoreTrustCertPath`: {why}"));
    let of_system = || SYSTEM_AUTHORITIES.into_iter().find(|path| Path::new(path).is_file());
    let path = Some(trust_path).filter(|path| !path.is_empty()).or_else(of_system);
    let path =
        path.ok_or_else(|| unusable("this system has no certificates of authorities: name a PEM file".into()))?;
    let settings = Settings { enable: true, client_trust: path.to_owned(), ..Settings::default() };
    ClientTls::new(&settings).map_err(|error| unusable(error.to_string().replace("tls.client.trustCertPath=", "")))
}

/// Only the innermost error names the cause.
fn failed(kind: HttpErrorKind, error: &(dyn Error + 'static)) -> HttpError {
    let cause = std::iter::successors(Some(error), |error| (*error).source()).last().unwrap_or(error);
    HttpError::new(kind, io::Error::other(cause.to_string()))
}

impl HttpConnector for Http {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[derive(Clone, Debug)]
struct Connector {
    tls: Option<ClientTls>,
}

impl tower::Service<Uri> for Connector {
    type Response = Stream;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Stream>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let tls = self.tls.clone();
        let port = uri.port_u16().unwrap_or(if tls.is_some() { 443 } else { 80 });
        let address = format!("{}:{port}", uri.host().unwrap_or_default());
        Box::pin(async move {
            let stream = node::resolver::connect(&address).await?;
            stream.set_nodelay(true)?;
            let socket = match tls {
                Some(tls) => tls.connect(stream, &address).await?,
                None => Socket::Plain(stream),
            };
            Ok(Stream(TokioIo::new(socket)))
        })
    }
}

struct Stream(TokioIo<Socket>);

impl Connection for Stream {
    fn connected(&self) -> Connected {
        Connected::new()
    }
}

impl Read for Stream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: ReadBufCursor<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buf)
    }
}

impl Write for Stream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}
