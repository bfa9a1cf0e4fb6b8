//! Carries the requests of `object_store`, with the HTTP and TLS that the servers have anyway.

use crate::bucket::ArchiveError;
use async_trait::async_trait;
use futures_util::future::BoxFuture;
use http_body_util::BodyExt;
use hyper::Uri;
use hyper_rustls::{ConfigBuilderExt, HttpsConnector, HttpsConnectorBuilder};
use hyper_timeout::TimeoutConnector;
use hyper_util::client::legacy::Client;
use hyper_util::rt::{TokioExecutor, TokioIo};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody, HttpResponse, HttpService,
};
use std::error::Error;
use std::io;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio_rustls::rustls::{ClientConfig, RootCertStore};
use tower::util::ServiceFn;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a connection may carry no byte. A request has no limit, because a slow line may need minutes for a chunk.
const LONGEST_SILENCE: Duration = Duration::from_secs(60);
const TRUST_KEY: &str = "objectStoreTrustCertPath";

type Connect = fn(Uri) -> BoxFuture<'static, io::Result<TokioIo<TcpStream>>>;

#[derive(Clone, Debug)]
pub(crate) struct Http(Client<TimeoutConnector<HttpsConnector<ServiceFn<Connect>>>, HttpRequestBody>);

impl Http {
    /// `trust_path` is `None` for plain HTTP. An empty one stands for this system's authorities.
    pub(crate) fn new(trust_path: Option<&str>) -> Result<Http, ArchiveError> {
        let tls = tls(trust_path).map_err(ArchiveError::Unavailable)?;
        let https = HttpsConnectorBuilder::new().with_tls_config(tls).https_or_http().enable_http1();
        let tcp: Connect = |uri| Box::pin(connect(uri));
        let mut connector = TimeoutConnector::new(https.wrap_connector(tower::service_fn(tcp)));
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

fn tls(trust_path: Option<&str>) -> Result<ClientConfig, String> {
    let builder = ClientConfig::builder_with_provider(node::tls::provider()).with_safe_default_protocol_versions();
    let builder = builder.map_err(|error| error.to_string())?;
    let trusting = match trust_path {
        None => builder.with_root_certificates(RootCertStore::empty()),
        Some("") => builder.with_native_roots().map_err(|error| format!("`{TRUST_KEY}`: name a PEM file: {error}"))?,
        Some(path) => {
            builder.with_root_certificates(node::tls::authorities(TRUST_KEY, path).map_err(|error| error.to_string())?)
        }
    };
    Ok(trusting.with_no_client_auth())
}

/// With hyper's own resolver, one silent name server would use up [`CONNECT_TIMEOUT`] each time.
async fn connect(uri: Uri) -> io::Result<TokioIo<TcpStream>> {
    let port = uri.port_u16().unwrap_or(if uri.scheme_str() == Some("https") { 443 } else { 80 });
    let stream = node::resolver::connect(&format!("{}:{port}", uri.host().unwrap_or_default())).await?;
    stream.set_nodelay(true)?;
    Ok(TokioIo::new(stream))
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
