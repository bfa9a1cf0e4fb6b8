//! Reads a broker's topics or groups page by page, because all of them may not fit into one frame.

use super::{Admin, Result, bad_header, parse};
use proto::body::{DataVersion, SubscriptionGroupWrapper, TopicConfigSerializeWrapper};
use proto::code::request;
use proto::header::{
    GetAllSubscriptionGroupRequest, GetAllSubscriptionGroupResponse, GetAllTopicConfigRequest,
    GetAllTopicConfigResponse, HeaderError,
};
use proto::remoting::Frame;
use serde::de::DeserializeOwned;

/// Entries of a page, as in RocketMQ's tools.
const PAGE: i32 = 2_000;
/// How often the reading begins anew if the table changes meanwhile.
const ATTEMPTS: usize = 5;

/// A table, or a page of it.
pub(super) trait Table: DeserializeOwned {
    const CODE: i32;

    /// Asks for the page from entry `first` on. A broker whose table has another version answers with its first page.
    fn page(first: i32, version: Option<String>) -> Frame;
    /// The number of all entries. `None` from a broker that knows no pages, and has sent all.
    fn total(answer: &Frame) -> std::result::Result<Option<i32>, HeaderError>;
    fn version(&self) -> DataVersion;
    fn count(&self) -> usize;
    fn append(&mut self, page: Self);
}

impl Admin {
    pub(super) async fn table<T: Table>(&self, broker: &str) -> Result<T> {
        for _ in 0..ATTEMPTS {
            if let Some(table) = self.pages(broker).await? {
                return Ok(table);
            }
        }
        // A single answer has one version, however often the table changes.
        self.body(broker, Frame::request(T::CODE)).await
    }

    /// `None` if the table has changed between two pages.
    async fn pages<T: Table>(&self, broker: &str) -> Result<Option<T>> {
        let answer = self.succeed(broker, T::page(0, None)).await?;
        let total = T::total(&answer).map_err(|it| bad_header(it, broker, T::CODE))?.unwrap_or(0);
        let mut table: T = parse(&answer, broker, T::CODE)?;
        let version = String::from_utf8_lossy(&proto::json::to_vec(&table.version())).into_owned();
        while let Some(first) = i32::try_from(table.count()).ok().filter(|it| *it < total) {
            let page: T = self.body(broker, T::page(first, Some(version.clone()))).await?;
            let is_same = page.version() == table.version();
            table.append(page);
            if !is_same || table.count() == first as usize {
                return Ok(None);
            }
        }
        Ok(Some(table))
    }
}

impl Table for TopicConfigSerializeWrapper {
    const CODE: i32 = request::GET_ALL_TOPIC_CONFIG;

    fn page(first: i32, data_version: Option<String>) -> Frame {
        let header = GetAllTopicConfigRequest { topic_seq: Some(first), data_version, max_topic_num: Some(PAGE) };
        Frame::request(Self::CODE).with_header(&header)
    }

    fn total(answer: &Frame) -> std::result::Result<Option<i32>, HeaderError> {
        Ok(answer.header::<GetAllTopicConfigResponse>()?.total_topic_num)
    }

    fn version(&self) -> DataVersion {
        self.data_version
    }

    fn count(&self) -> usize {
        self.topic_config_table.len()
    }

    fn append(&mut self, page: Self) {
        self.topic_config_table.extend(page.topic_config_table);
        self.topic_queue_mapping_detail_map.extend(page.topic_queue_mapping_detail_map);
        self.topic_queue_mapping_info_map.extend(page.topic_queue_mapping_info_map);
    }
}

impl Table for SubscriptionGroupWrapper {
    const CODE: i32 = request::GET_ALL_SUBSCRIPTIONGROUP_CONFIG;

    fn page(first: i32, data_version: Option<String>) -> Frame {
        let header = GetAllSubscriptionGroupRequest { group_seq: Some(first), data_version, max_group_num: Some(PAGE) };
        Frame::request(Self::CODE).with_header(&header)
    }

    fn total(answer: &Frame) -> std::result::Result<Option<i32>, HeaderError> {
        Ok(answer.header::<GetAllSubscriptionGroupResponse>()?.total_group_num)
    }

    fn version(&self) -> DataVersion {
        self.data_version
    }

    fn count(&self) -> usize {
        self.subscription_group_table.len()
    }

    fn append(&mut self, page: Self) {
        self.subscription_group_table.extend(page.subscription_group_table);
        self.forbidden_table.extend(page.forbidden_table);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::AdminOptions;
    use crate::fake::Server;
    use node::remoting::Reply;
    use proto::code::response;
    use std::sync::atomic::{AtomicI64, Ordering};

    /// The broker sends two groups at most. Its table changes once, after the first page.
    #[tokio::test]
    async fn all_pages_are_of_one_version() {
        let requests = AtomicI64::new(0);
        let broker = Server::start(move |_, request| {
            let counter = requests.fetch_add(1, Ordering::Relaxed).min(1);
            let names = if counter == 0 { ["a", "b", "c", "d", "e"] } else { ["b", "c", "d", "e", "f"] };
            let data_version = DataVersion { counter, ..DataVersion::default() };
            let asked: GetAllSubscriptionGroupRequest = request.header().unwrap();
            let is_same = asked.data_version.map(String::into_bytes) == Some(proto::json::to_vec(&data_version));
            let first = asked.group_seq.filter(|_| is_same).unwrap_or(0) as usize;
            let page = names.iter().skip(first).take(2).map(|it| (it.to_string(), Default::default()));
            let page = SubscriptionGroupWrapper {
                data_version,
                subscription_group_table: page.collect(),
                ..Default::default()
            };
            let answer = Frame::response(response::SUCCESS).with_body(proto::json::to_vec(&page));
            Reply::Now(answer.with_header(&GetAllSubscriptionGroupResponse { total_group_num: Some(5) }))
        })
        .await;
        let all = Admin::new(AdminOptions::default()).all_group_config(&broker.address).await.unwrap();
        assert_eq!(Vec::from_iter(all.subscription_group_table.into_keys()), ["b", "c", "d", "e", "f"]);
    }
}
