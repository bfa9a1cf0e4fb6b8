//! Services that answer some calls themselves, and leave the others to another service.

use super::upstream::{CHECKS_USERS, GREETING};
use super::{Channel, Peer, Request, Response, Service};
use axum::Router;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use hyper::Method;
use hyper::header::HeaderValue;
use hyper::service::Service as _;
use hyper_util::service::TowerToHyperService;
use std::sync::Arc;
use tonic::body::Body;

/// Gets each call with the channel that would otherwise answer it.
type Intercept = Arc<dyn Fn(Arc<dyn Channel>, Request) -> BoxFuture<'static, Response> + Send + Sync>;

struct Layer<T: ?Sized> {
    inner: Arc<T>,
    intercept: Intercept,
}

impl Service for Layer<dyn Service> {
    fn accept(self: Arc<Self>, peer: Peer) -> Option<Arc<dyn Channel>> {
        let inner = self.inner.clone().accept(peer)?;
        Some(Arc::new(Layer { inner, intercept: self.intercept.clone() }))
    }
}

impl Channel for Layer<dyn Channel> {
    fn call(self: Arc<Self>, request: Request) -> BoxFuture<'static, Response> {
        (self.intercept)(self.inner.clone(), request)
    }

    fn dismissed(&self) -> BoxFuture<'_, ()> {
        self.inner.dismissed()
    }
}

/// Tells an [`Upstream`](super::Upstream) that connects whether `inner` checks the users of its calls.
pub fn greeting(inner: Arc<dyn Service>, checks_users: bool) -> Arc<dyn Service> {
    if !checks_users {
        return inner;
    }
    let intercept = |channel: Arc<dyn Channel>, request: Request| {
        if request.uri().path() != GREETING {
            return channel.call(request);
        }
        let marked = |mut response: Response| {
            response.headers_mut().insert(CHECKS_USERS, HeaderValue::from_static("true"));
            response
        };
        channel.call(request).map(marked).boxed()
    };
    Arc::new(Layer { inner, intercept: Arc::new(intercept) })
}

/// Answers requests for pages from `router`. Every call of gRPC is a POST.
pub(crate) fn with_pages(inner: Arc<dyn Service>, router: Router) -> Arc<dyn Service> {
    let pages = TowerToHyperService::new(router);
    let intercept = move |channel: Arc<dyn Channel>, request: Request| match *request.method() {
        Method::POST => channel.call(request),
        _ => pages.call(request).map(|Ok(page)| page.map(Body::new)).boxed(),
    };
    Arc::new(Layer { inner, intercept: Arc::new(intercept) })
}
