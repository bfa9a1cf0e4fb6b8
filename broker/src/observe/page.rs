//! The page `/metrics`: the counters of the registry, and what the broker's state says at that moment.

use super::lag;
use crate::server::Server;
use catalog::{Catalog, table_sizes};
use config::counters::labels;
use config::disk_space;
use ha::Role;
use messaging::Broker;
use node::clock::wall_ms;
use node::metrics::{Gauges, Labels, page};
use node::shared_page::Headers;
use proto::BrokerId;
use proto::body::Storage;
use proto::remoting::MAX_FRAME;
use proto::topic::SCHEDULE_TOPIC;
use std::sync::atomic::Ordering;

/// Pairs of topic and group whose popped messages are shown.
const MOST_IN_FLIGHT_SAMPLES: usize = 50_000;

/// Answers `GET /metrics`.
pub(crate) fn answer(server: &Server) -> (Headers, String) {
    let broker = &server.broker;
    let mut gauges = Gauges::new(&server.metrics.constant);
    roles(&mut gauges, broker);
    storage(&mut gauges, broker);
    care(&mut gauges, server);
    topics(&mut gauges, server);
    let settings = broker.catalog.settings();
    let ((producers, consumers), conflicts) = {
        let clients = broker.groups.clients();
        (clients.count(), clients.conflicts())
    };
    gauges.one("rocketmq_broker_permission", "2 write, 4 read", f64::from(broker.replica.live().broker_permission));
    gauges.one("rocketmq_topic_number", "Topics", settings.topics.count() as f64);
    gauges.one("rocketmq_consumer_group_number", "Consumer groups", settings.groups.count() as f64);
    gauges.one("rocketmq_producer_connections", "Producers connected", producers as f64);
    gauges.one("rocketmq_consumer_connections", "Consumers connected", consumers as f64);
    let help = "Consumer groups whose members want different messages";
    gauges.one("baton_groups_with_different_subscriptions", help, conflicts.different_subscriptions.len() as f64);
    let help = "Consumer groups in which several live members have the same client id";
    gauges.one("baton_groups_with_same_client_ids", help, conflicts.same_client_ids.len() as f64);
    gauges.many(
        "baton_delayed_messages_waiting",
        "Messages of a delay level that are not delivered yet",
        waiting(broker),
    );
    let open = if broker.config.is_fixed_slave() { Vec::new() } else { broker.transactions.open_by_topic() };
    let open = open.into_iter().map(|(topic, count)| (labels(&topic), count as f64));
    gauges.many("rocketmq_half_messages", "Transactional messages neither committed nor rolled back", open);
    let timers = if broker.replica.is_master() { timers(&broker.catalog) } else { Vec::new() };
    gauges.many("rocketmq_timing_messages", "Messages that are to be delivered at a later time", timers);
    gauges.one("baton_held_pulls", "Pulls that wait for a message", broker.groups.long_polling().count() as f64);
    gauges.one("baton_held_pops", "Pops that wait for a message", broker.pops.count_all_waiting() as f64);
    let in_flight = broker.pops.in_flight();
    let in_flight = in_flight.into_iter().take(MOST_IN_FLIGHT_SAMPLES).map(|(topic, group, count)| {
        let group = [("consumer_group", group.to_string())];
        (labels(&topic).into_iter().chain(group).collect(), count as f64)
    });
    let help = "Messages that a group has popped and not acknowledged";
    gauges.many("rocketmq_consumer_inflight_messages", help, in_flight);
    let help = "Requests on their way to the master, or waiting for one";
    gauges.one("baton_forward_waiting", help, server.forward.count() as f64);
    let waiting = [("send", broker.replication.unconfirmed_writes()), ("forward", server.forward.count())];
    let waiting = waiting.map(|(name, count)| (vec![("processor", name.to_owned())], count as f64));
    gauges.many("rocketmq_processor_watermark", "Requests that wait for replicas, or for the master", waiting);
    let table = |(name, share): (&str, f64)| (vec![("table", name.to_owned())], share);
    let help = "Share of a remoting frame that a table fills; from 1 on RocketMQ's slaves and tools do not get it";
    gauges.many("baton_table_frame_ratio", help, table_sizes::shares(&broker.config.root()).map(table));
    lag::write_gauges(&mut gauges, broker);
    let registration = server.metrics.registration_bytes.load(Ordering::Relaxed) as f64 / MAX_FRAME as f64;
    let help = "Size of the registration with nameservers, of the largest request that they read";
    gauges.one("baton_registration_frame_ratio", help, registration);
    gauges.process();
    page(&[&server.metrics.registry], &gauges)
}

/// The number of waiting messages for each delay level that has a queue.
fn waiting(broker: &Broker) -> Vec<(Labels, f64)> {
    let of = |level: i32| {
        let (_, end) = broker.queues.get(SCHEDULE_TOPIC, level - 1).bounds()?;
        let left = end - broker.catalog.delay_offset(level);
        Some((vec![("level", level.to_string())], left.max(0) as f64))
    };
    (1..=broker.replica.delay_levels.max()).filter_map(of).collect()
}

/// The number of waiting timers for each topic.
fn timers(catalog: &Catalog) -> Vec<(Labels, f64)> {
    catalog.timers(|timers| timers.waiting.iter().map(|(topic, count)| (labels(topic), *count as f64)).collect())
}

fn roles(gauges: &mut Gauges, broker: &Broker) {
    let role = broker.role.borrow().clone();
    let is = |it: bool| f64::from(u8::from(it));
    let each = [
        ("master", role.role == Role::Master),
        ("slave", matches!(role.role, Role::Slave { .. })),
        ("unassigned", role.role == Role::Unassigned),
    ];
    let each = each.map(|(name, has)| (vec![("role", name.to_owned())], is(has)));
    gauges.many("baton_role", "1 for the role that this replica has", each);
    gauges.one("baton_has_controllers", "1 if controllers elect the master", is(broker.config.has_controllers()));
    gauges.one("baton_broker_id", "The id that the controllers gave", role.broker_id.get() as f64);
    gauges.one("baton_master_epoch", "Epoch of the master", f64::from(role.master_epoch.get()));
    let is_slave = matches!(role.role, Role::Slave { .. });
    // A slave with a fixed role knows only which replicas are registered.
    let size = (broker.config.has_controllers() || !is_slave).then(|| (Vec::new(), role.sync_state_set.len() as f64));
    gauges.many("baton_sync_state_set_size", "Members of the SyncStateSet", size);
    // A slave that its master refuses is connected for a while at each attempt.
    let copies = broker.replication.copies_master() && broker.replication.trouble().is_none();
    let copies_nothing = is(is_slave && !copies);
    gauges.one("baton_slave_copies_nothing", "1 on a slave that does not copy its master's log", copies_nothing);
    let lease = broker.replication.lease_left_ms() as f64 / 1000.0;
    gauges.one("baton_lease_remaining_seconds", "Of the lease that the controllers gave this master", lease);
    let status = broker.replication.status();
    let end = status.master_max_offset;
    let slave = |id: BrokerId| vec![("broker_id", id.to_string())];
    let lags = status.slaves.iter().map(|it| (slave(it.id), (end - it.ack_offset).max(0) as f64));
    gauges.many("baton_slave_lag_bytes", "Bytes that a connected slave has not confirmed", lags);
    let speeds = status.slaves.iter().map(|it| (slave(it.id), it.progress.bytes_per_second as f64));
    gauges.many("baton_slave_copied_bytes_per_second", "Bytes of the log that a connected slave copies", speeds);
    let left = status.slaves.iter().filter_map(|it| Some((slave(it.id), it.progress.seconds_left? as f64)));
    gauges.many("baton_slave_catch_up_seconds", "Until a slave that is far behind has caught up", left);
    let members = status.slaves.iter().map(|it| (slave(it.id), is(it.in_sync)));
    gauges.many("baton_slave_in_sync", "1 for a connected slave that is in the SyncStateSet", members);
}

fn storage(gauges: &mut Gauges, broker: &Broker) {
    let store = &broker.store;
    let (min, max) = (store.min_offset(), store.max_offset());
    let behind = |it: i64| (max - it).max(0) as f64;
    gauges.one("baton_log_end_bytes", "Physical offset at which the log ends", max as f64);
    gauges.one("baton_confirm_behind_bytes", "Bytes that consumers may not read yet", behind(store.confirm_offset()));
    gauges.one("rocketmq_storage_size_bytes", "Bytes of messages kept", (max - min) as f64);
    gauges.one("rocketmq_storage_flush_behind_bytes", "Bytes not flushed", behind(store.flushed_offset()));
    let kept =
        Some(crate::remoting::runtime::earliest(&broker.store)).filter(|it| *it > 0).map_or(0, |it| wall_ms() - it);
    gauges.one("rocketmq_storage_message_reserve_time_milliseconds", "Age of the oldest message", kept as f64);
    let dispatch = store.dispatch_behind() as f64;
    gauges.one("rocketmq_storage_dispatch_behind_bytes", "Bytes that are in no consume queue yet", dispatch);
    let age = store.disk_probe_age_ms() as f64 / 1000.0;
    gauges.one("baton_disk_probe_age_seconds", "Since the disk last took a write", age);
    let damage = store.damage_counts();
    let states = [("open", damage.open as f64), ("repaired", damage.repaired as f64), ("lost", damage.lost as f64)];
    let places = states.map(|(state, count)| (vec![("state", state.to_owned())], count));
    gauges.many("baton_damaged_places", "Places where the disk has lost or changed the commit log", places);
    let used = disk_space::fullest(&broker.config).0.used_ratio();
    gauges.one("baton_disk_used_ratio", "Of the store's fullest disk", used);
    let lagging = broker.replica.disk_use.lagging_groups.load();
    let held = lagging.iter().map(|it| {
        (labels(&it.topic).into_iter().chain([("consumer_group", it.group.clone())]).collect(), it.bytes as f64)
    });
    gauges.many("baton_unread_kept_bytes", "Bytes of the log that stay for a group which is far behind", held);
}

fn topics(gauges: &mut Gauges, server: &Server) {
    let Storage { topics, problems, lacking_packs } = crate::packs::watched_storage(server);
    let with = |topic: &str, name, value: &str| labels(topic).into_iter().chain([(name, value.to_owned())]).collect();
    let bytes = topics.iter().flat_map(|it| {
        let places = [("log", it.log_bytes), ("packs", it.local_pack_bytes), ("archive", it.archived_pack_bytes)];
        places.map(|(place, bytes)| (with(&it.topic, "place", place), bytes as f64))
    });
    gauges.many("baton_topic_bytes", "Of a topic with packs, a reserve.time or a limit.storage", bytes);
    let groups =
        topics.iter().flat_map(|it| it.groups.iter().map(|group| (with(&it.topic, "consumer_group", group), 1.0)));
    gauges.many("baton_topic_kept_for_group", "1 for a group that has yet to read packs of a topic", groups);
    let reserved = topics.iter().filter_map(|it| Some((labels(&it.topic), it.reserve_hours? as f64 * 3_600.0)));
    gauges.many("baton_topic_reserve_seconds", "A topic's reserve.time", reserved);
    let limits = topics.iter().filter_map(|it| Some((labels(&it.topic), it.limit_bytes? as f64)));
    gauges.many("baton_topic_limit_bytes", "A topic's limit.storage", limits);
    gauges.one("baton_pack_problems", "Reasons why packs cannot be written, copied or read", problems.len() as f64);
    gauges.one("baton_lacking_packs", "Packs that belong into this store, and are not there", lacking_packs as f64);
}

fn care(gauges: &mut Gauges, server: &Server) {
    let store = &server.broker.store;
    let age = server.scrubber.age_ms() as f64 / 1000.0;
    gauges.one("baton_scrub_age_seconds", "Since the whole log was last verified, or since the start", age);
    let scrub = server.scrubber.status(store);
    let left = (scrub.total_bytes - scrub.verified_bytes) as f64;
    gauges.one("baton_scrub_remaining_bytes", "Bytes that the pass under way has yet to verify", left);
    let help = "Bytes of the log in which only the messages' bodies have checksums";
    gauges.one("baton_log_without_checksums_bytes", help, scrub.bytes_without_checksums as f64);
    let help = "Entries of the queues that the disk had changed, and that were written again";
    gauges.one("baton_corrected_queue_entries", help, scrub.corrected_entries as f64);
    let archive = crate::backup::status(&server.broker);
    let seconds = archive.iter().map(|status| (Labels::new(), status.behind_ms as f64 / 1000.0));
    gauges.many("baton_archive_behind_seconds", "Age of the newest moment that the archive can restore", seconds);
    let bytes = archive.iter().map(|status| (Labels::new(), status.behind_bytes as f64));
    gauges.many("baton_archive_behind_bytes", "Confirmed bytes of the log that the archive lacks", bytes);
}
