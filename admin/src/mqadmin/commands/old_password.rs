//! A user's second password. Brokers that cannot keep one ignore its fields and report success, so this finds them.

use super::users::get_user;
use crate::mqadmin::options::{Given, Opt};
use crate::mqadmin::servers::Servers;
use crate::mqadmin::{Context, note};
use anyhow::ensure;
use futures_util::future::join_all;
use proto::body::{KNOWS_OLD_PASSWORDS, UserInfo};
use proto::remoting::Frame;

pub(super) const KEEP: Opt =
    Opt::flag("keepOldPassword", "keepOldPassword", "Baton: the present password works too, until --dropOldPassword");
pub(super) const DROP: Opt =
    Opt::flag("dropOldPassword", "dropOldPassword", "Baton: end the password that --keepOldPassword has kept")
        .one_of_values();

const CURE: &str = "upgrade to this release of Baton, or give the application a second user";

/// Fails before anything is changed, so that no set gets the new password while another one cannot. A replica that
/// does not answer this question is left to [`check_answer`].
pub(super) async fn check_replicas(context: &Context, given: &Given) -> anyhow::Result<()> {
    let replicas = Servers::Replicas.find(context, given).await?.servers;
    let question = get_user(given.required("u"));
    let answers = join_all(replicas.iter().map(|it| context.admin.succeed(&it.address, question.clone()))).await;
    let unable = replicas.iter().zip(answers).filter(|(_, answer)| answer.as_ref().is_ok_and(|it| !knows(it)));
    let unable = Vec::from_iter(unable.map(|(replica, _)| replica.address.as_str())).join(", ");
    ensure!(unable.is_empty(), "nothing was changed: {unable} cannot keep two passwords for a user; {CURE}");
    Ok(())
}

/// Fails if the master has ignored a second password in the request.
pub(super) fn check_answer(address: &str, request: &Frame, answer: &Frame) -> anyhow::Result<()> {
    let user: UserInfo = proto::json::from_slice(&request.body).unwrap_or_default();
    let has_two = user.baton_next_password.is_some() || user.baton_old_password.is_some_and(|it| !it.is_empty());
    ensure!(!has_two || knows(answer), "{address} or its master has not kept two passwords for the user; {CURE}");
    Ok(())
}

fn knows(answer: &Frame) -> bool {
    answer.ext.contains_key(KNOWS_OLD_PASSWORDS)
}

/// An old password that is forgotten stays a way in.
pub(super) fn note_users(users: &[UserInfo]) {
    let names = users.iter().filter(|it| it.baton_old_password.is_some()).filter_map(|it| it.username.as_deref());
    for name in names {
        note(&format!("the old password of {name} works too, until `updateUser --dropOldPassword`"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn success_counts_only_from_a_broker_that_knows_old_passwords() {
        let (of_others, own) = (Frame::response(0), Frame::response(0).with_ext(KNOWS_OLD_PASSWORDS, true));
        for (body, needs_own) in [
            (r#"{"batonNextPassword":"new"}"#, true),
            (r#"{"password":"new","batonOldPassword":"old"}"#, true),
            (r#"{"batonOldPassword":""}"#, false),
            (r#"{"password":"new"}"#, false),
            ("", false),
        ] {
            let check = |answer| check_answer("a:1", &Frame::request(3002).with_body(body), answer);
            assert_eq!((check(&own).is_ok(), check(&of_others).is_err()), (true, needs_own), "{body}");
        }
    }
}
