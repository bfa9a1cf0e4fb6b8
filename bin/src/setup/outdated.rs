//! Mends a host that has joined with a token from before a change of the secret.

use super::files::NAMESERVER_PORT;
use super::host::Host;
use super::rotation::connect;
use node::access::{JavaSignature, Keys, Secret};

/// Whether the cluster has the secret `given`, and refuses `own`. A token does not tell how old it is, so this asks the
/// `others`. One of them may be as outdated as the token, so none may take `own`.
pub async fn is_replaced(own: &str, given: &str, others: &[&Host]) -> anyhow::Result<bool> {
    let is_proved = async |key: &str| {
        let secret = Secret::fixed(Secret::USUAL_NAME, Keys::only(key), JavaSignature::Refused);
        let nameservers = others.iter().map(|host| host.with_port(NAMESERVER_PORT)).collect();
        anyhow::Ok(connect(nameservers, &secret)?.cluster_info().await.is_ok())
    };
    Ok(own != given && is_proved(given).await? && !is_proved(own).await?)
}
