//! The result of an operation, which may have to wait.

use catalog::Leadership;
use config::error::OperationError;
use futures_util::TryFutureExt;
use futures_util::future::BoxFuture;

/// An operation does at once what has to keep the order of its connection. Only what waits is pending.
pub type Outcome<T> = Result<Eventual<T>, OperationError>;

pub enum Eventual<T> {
    Ready(T),
    Pending(BoxFuture<'static, Result<T, OperationError>>),
}

impl<T> Eventual<T> {
    pub fn later(result: impl Future<Output = Result<T, OperationError>> + Send + 'static) -> Outcome<T> {
        Ok(Eventual::Pending(Box::pin(result)))
    }

    /// Responds once no successor can forget what the operation has changed or seen in the tables (S13).
    pub fn confirmed(tables: &Leadership, value: T) -> Eventual<T>
    where
        T: Send + 'static,
    {
        match tables.confirmation() {
            None => Eventual::Ready(value),
            Some(confirmation) => Eventual::Pending(Box::pin(confirmation.map_ok(|()| value).err_into())),
        }
    }

    pub async fn wait(self) -> Result<T, OperationError> {
        match self {
            Eventual::Ready(value) => Ok(value),
            Eventual::Pending(result) => result.await,
        }
    }
}
