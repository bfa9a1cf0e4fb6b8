//! Why a call has failed, as an HTTP status and a text for the user.

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use client::AdminError;
use node::remoting::CallError;
use proto::code::response::TOPIC_NOT_EXIST;

#[derive(Debug)]
pub(super) struct Failure {
    pub status: StatusCode,
    pub text: String,
}

impl Failure {
    pub fn new(status: StatusCode, text: impl Into<String>) -> Failure {
        Failure { status, text: text.into() }
    }

    pub fn forbidden(text: impl Into<String>) -> Failure {
        Failure::new(StatusCode::FORBIDDEN, text)
    }

    pub fn not_found(text: impl Into<String>) -> Failure {
        Failure::new(StatusCode::NOT_FOUND, text)
    }
}

impl From<AdminError> for Failure {
    fn from(error: AdminError) -> Failure {
        match error {
            AdminError::Refused { code, remark, .. } if proto::acl::is_refusal(code, &remark) => {
                Failure::forbidden(remark)
            }
            AdminError::Refused { code: TOPIC_NOT_EXIST, .. } => Failure::not_found(
                "No running broker has this topic. Check its name, or create it with `mqadmin updateTopic`.",
            ),
            AdminError::Refused { address, remark, .. } if !remark.is_empty() => {
                Failure::new(StatusCode::BAD_GATEWAY, format!("{address} refuses: {remark}"))
            }
            AdminError::NoNameserver => Failure::not_found("No running broker names a nameserver in `namesrvAddr`."),
            AdminError::IllegalMessage { why } => Failure::new(StatusCode::BAD_REQUEST, why),
            AdminError::Call(CallError::Timeout { .. } | CallError::Closed { .. }) => {
                Failure::new(StatusCode::GATEWAY_TIMEOUT, error.to_string())
            }
            _ => Failure::new(StatusCode::BAD_GATEWAY, error.to_string()),
        }
    }
}

impl From<anyhow::Error> for Failure {
    fn from(error: anyhow::Error) -> Failure {
        error
            .downcast::<AdminError>()
            .map_or_else(|it| Failure::new(StatusCode::BAD_GATEWAY, format!("{it:#}")), Failure::from)
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        let body = serde_json::json!({ "error": self.text }).to_string();
        (self.status, super::assets::response("application/json", body)).into_response()
    }
}
