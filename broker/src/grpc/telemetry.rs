//! The calls by which a client comes, stays and goes: Telemetry, Heartbeat, NotifyClientTermination.

use super::call::{Arrival, group_name, topic_name};
use super::cluster::Target;
use super::codec::Reply;
use super::session::{Session, Stream};
use super::{lite, questions, renewal, route, settings};
use auth::Check;
use bytes::Bytes;
use catalog::attributes::BOUND_TO;
use futures_util::{StreamExt, TryStreamExt, stream};
use node::grpc::RequestMemory;
use node::task::join_all;
use proto::body::{LiteAction, LiteSubscription};
use proto::code::request::{HEART_BEAT, UNREGISTER_CLIENT};
use proto::grpc::v2::settings::PubSub;
use proto::grpc::v2::telemetry_command::Command;
use proto::grpc::v2::{self, ClientType, Code, Status};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tonic::{Extensions, Streaming};

/// Of so many topics a client's settings make the broker ask for the route. Most topics lie in the same sets.
const TOPICS_LOOKED_UP: usize = 32;

struct Telemetry {
    arrival: Arrival,
    inbound: Streaming<Bytes>,
    memory: Option<RequestMemory>,
    /// From the client's first settings on.
    attached: Option<Attached>,
}

struct Attached {
    session: Arc<Session>,
    stream: Stream,
    commands: mpsc::Receiver<Vec<u8>>,
}

impl Attached {
    /// `None` when the session has ended. A client that lives then opens another stream.
    async fn next_command(&mut self) -> Option<Vec<u8>> {
        let command = self.session.ended.run_until_cancelled(self.commands.recv()).await.flatten();
        // Node.js's SDK does so even while it shuts down, and its process then never ends.
        if command.is_none() && self.session.has_terminated.load(Ordering::Relaxed) {
            std::future::pending::<()>().await;
        }
        command
    }
}

impl Drop for Attached {
    fn drop(&mut self) {
        self.session.remove_stream(&self.stream);
    }
}

pub fn open(arrival: Arrival, inbound: Streaming<Bytes>, extensions: &Extensions) -> Reply {
    let stop = arrival.peer().graceful_stop.clone().cancelled_owned();
    let telemetry = Box::new(Telemetry { arrival, inbound, memory: extensions.get().cloned(), attached: None });
    let commands =
        stream::try_unfold(telemetry, async |mut it| it.next().await.map(|next| next.map(|next| (next, it))));
    // An SDK reads no status from a command, so a refusal has to end the stream.
    let refusal = |status: Status| match status.code() {
        Code::Unauthorized => tonic::Status::permission_denied(status.message),
        Code::InternalServerError => tonic::Status::internal(status.message),
        _ => tonic::Status::invalid_argument(status.message),
    };
    Ok(tonic::Response::new(commands.map_err(refusal).take_until(stop).boxed()))
}

impl Telemetry {
    /// The next command for the client. `None` ends the stream.
    async fn next(&mut self) -> Result<Option<Vec<u8>>, Status> {
        loop {
            let written = tokio::select! {
                biased;
                written = self.inbound.message() => written.map_err(|it| Code::BadRequest.because(it.message()))?,
                Some(command) = async { Some(self.attached.as_mut()?.next_command().await) } => return Ok(command),
            };
            let Some(written) = written else { return Ok(None) };
            self.memory.iter().for_each(RequestMemory::release_body);
            let v2::TelemetryCommand { status, command } = proto::grpc::decode(written)?;
            match (command, &self.attached) {
                (Some(Command::Settings(mut settings)), _) => {
                    let session = Box::pin(complete(&self.arrival, &mut settings)).await?;
                    self.attach(session);
                    return Ok(Some(questions::encoded(Command::Settings(settings))));
                }
                (Some(answer), Some(Attached { session, .. })) => {
                    Box::pin(questions::on_answer(session, status.unwrap_or_default(), answer)).await;
                }
                _ => {}
            }
        }
    }

    fn attach(&mut self, session: Arc<Session>) {
        if self.attached.is_none() {
            let (sender, commands) = mpsc::channel(1);
            let source = self.arrival.peer().source.ip();
            let stream = Stream { commands: sender, source, ended: CancellationToken::new() };
            session.add_stream(stream.clone());
            self.attached = Some(Attached { session, stream, commands });
        }
    }
}

/// Admits what the client says of itself, and adds what the server decides.
async fn complete(arrival: &Arrival, settings: &mut v2::Settings) -> Result<Arc<Session>, Status> {
    let (session, backoff) = match &mut settings.pub_sub {
        Some(PubSub::Publishing(publishing)) => {
            let resources: Vec<_> = publishing.topics.iter().cloned().map(Some).collect();
            let topics = resources.iter().map(topic_name).collect::<Result<Vec<_>, _>>()?;
            let checks: Vec<_> = topics.iter().copied().map(Check::publish).collect();
            let session = arrival.admit(HEART_BEAT, &checks).await?;
            topics.iter().for_each(|it| session.publishes(it));
            if let Some(access_point) = settings.access_point.clone() {
                route::form(arrival, &session, access_point).await?;
            }
            if !session.chooses_sets.load(Ordering::Relaxed) {
                reach_all_sets(&session, &topics).await;
            }
            (session, settings::complete_publishing(publishing, &arrival.cluster().broker().replica.live()))
        }
        Some(PubSub::Subscription(subscription)) => subscribe(arrival, subscription).await?,
        None => {
            return Err(Code::UnrecognizedClientType.because("the settings are neither a producer's nor a consumer's"));
        }
    };
    (settings.backoff_policy, settings.metric) = (Some(backoff), Some(v2::Metric::default()));
    Ok(session)
}

/// Behind a balancer the sends may go to other replicas, but only this one can ask the producer about them.
async fn reach_all_sets(session: &Session, topics: &[&str]) {
    let reach = |topic| async move {
        for set in session.cluster.sets(topic).await.unwrap_or_default().iter() {
            session.reaches(Target { set: &set.name, topic });
        }
    };
    let reaching: Vec<_> = topics.iter().copied().take(TOPICS_LOOKED_UP).map(reach).collect();
    join_all(reaching).await;
}

async fn subscribe(
    arrival: &Arrival,
    subscription: &mut v2::Subscription,
) -> Result<(Arc<Session>, v2::RetryPolicy), Status> {
    let (cluster, group) = (arrival.cluster(), group_name(&subscription.group)?);
    let topics = subscription.subscriptions.iter().map(|it| topic_name(&it.topic)).collect::<Result<Vec<_>, _>>()?;
    let checks: Vec<_> = topics.iter().copied().map(Check::subscribe).chain([Check::join(group)]).collect();
    let session = arrival.admit(HEART_BEAT, &checks).await?;
    session.joins(group);
    session.roles.send_modify(|it| it.subscriptions.retain(|topic, _| topics.contains(&&**topic)));
    for (topic, entry) in topics.iter().zip(&subscription.subscriptions) {
        session.subscribes(topic, &entry.expression.clone().unwrap_or_default());
    }
    // The group may exist only in the sets that have its topics.
    let topic = topics.first().copied().unwrap_or_default();
    let sets = if topics.is_empty() { None } else { cluster.sets(topic).await.ok() };
    let set = sets.as_ref().map_or(cluster.own_set(), |it| &cluster.nearest(it).name);
    let mut group = cluster.group(Target { set, topic }, group).await?;
    // The SDK has one way to consume for all its topics.
    for topic in topics.iter().copied().skip(1).take(TOPICS_LOOKED_UP) {
        if !group.consume_message_orderly
            && let Ok(sets) = cluster.sets(topic).await
            && cluster.is_fifo(Target { set: &cluster.nearest(&sets).name, topic }).await?
        {
            Arc::make_mut(&mut group).consume_message_orderly = true;
        }
    }
    session.began_in_order.get_or_init(|| group.consume_message_orderly);
    Ok((session, settings::complete_subscription(subscription, &group, arrival.abilities())))
}

pub async fn heartbeat(arrival: Arrival, request: v2::HeartbeatRequest) -> Result<(), Status> {
    if request.client_type() == ClientType::Producer || request.group.is_none() {
        return arrival.admit(HEART_BEAT, &[]).await.map(drop);
    }
    let group = group_name(&request.group)?;
    arrival.admit(HEART_BEAT, &[Check::join(group)]).await.map(|it| it.joins(group))
}

/// The messages that the client still holds go to others.
pub async fn terminate(arrival: Arrival, _: v2::NotifyClientTerminationRequest) -> Result<(), Status> {
    let session = arrival.admit(UNREGISTER_CLIENT, &[]).await?;
    session.lite.lock().take();
    let group = session.roles.borrow().group.clone().unwrap_or_default();
    let settings = session.cluster.broker().catalog.settings().groups.get(&group).cloned();
    if let Some(topic) = settings.and_then(|it| it.attributes.get(BOUND_TO).cloned()) {
        let (action, client_id) = (LiteAction::CompleteRemove, session.id.clone());
        let none = LiteSubscription { action, client_id, group, topic, ..Default::default() };
        let _expires_anyway = lite::tell_masters(&session, none).await;
    }
    session.has_terminated.store(true, Ordering::Relaxed);
    session.end();
    // A client does not wait long for this answer.
    node::task::spawn(async move { renewal::release(&session).await });
    Ok(())
}
