//! Key-value settings (100, 101, 102, 219).

use super::{Answer, Content, Keeping, Nameserver, Result, Save, success};
use crate::kv::{KvConfig, WRITE_PERM_WIPED};
use proto::code::response;
use proto::header::{
    DeleteKvConfigRequest, GetKvConfigRequest, GetKvConfigResponse, GetKvListByNamespaceRequest, PutKvConfigRequest,
};
use proto::remoting::Frame;
use std::sync::Arc;

impl Nameserver {
    pub(super) fn put_kv(&mut self, request: &Frame) -> Result<Answer> {
        let header: PutKvConfigRequest = request.header()?;
        let (Some(namespace), Some(key)) = (header.namespace, header.key) else {
            return Ok(Frame::error(response::SYSTEM_ERROR, "namespace or key is null").into());
        };
        if !self.kv.has_room_for(&namespace, &key, header.value.as_deref()) {
            let most = crate::kv::LARGEST >> 20;
            let why = format!("the key-value settings would take more than {most} MiB: delete some (deleteKvConfig)");
            return Ok(Frame::error(response::SYSTEM_ERROR, why).into());
        }
        Ok(self.change_kv(success(), Keeping::Required, |kv| kv.put(&namespace, &key, header.value)))
    }

    pub(super) fn delete_kv(&mut self, request: &Frame) -> Result<Answer> {
        let header: DeleteKvConfigRequest = request.header()?;
        let (Some(namespace), Some(key)) = (header.namespace, header.key) else {
            return Ok(Frame::error(response::SYSTEM_ERROR, "namespace or key is null").into());
        };
        Ok(self.change_kv(success(), Keeping::Required, |kv| kv.delete(&namespace, &key)))
    }

    pub(super) fn get_kv(&self, request: &Frame) -> Result {
        let header: GetKvConfigRequest = request.header()?;
        let (namespace, key) = (header.namespace.unwrap_or_default(), header.key.unwrap_or_default());
        Ok(match self.kv.get(&namespace, &key) {
            Some(value) => success().with_header(&GetKvConfigResponse { value: Some(value.to_owned()) }),
            None => {
                Frame::error(response::QUERY_NOT_FOUND, format!("No config item, Namespace: {namespace} Key: {key}"))
            }
        })
    }

    pub(super) fn list_kv(&self, request: &Frame) -> Result {
        let header: GetKvListByNamespaceRequest = request.header()?;
        let namespace = header.namespace.unwrap_or_default();
        let Some(keys) = self.kv.namespace(&namespace) else {
            return Ok(Frame::error(response::QUERY_NOT_FOUND, format!("No config item, Namespace: {namespace}")));
        };
        let table = keys.iter().filter_map(|(key, value)| Some((key.clone(), value.clone()?))).collect();
        Ok(success().with_body(proto::json::to_vec(&proto::body::KvTable { table })))
    }

    /// Changes the settings, and answers `command` when they are saved.
    pub(super) fn change_kv(&mut self, command: Frame, keeping: Keeping, change: impl FnOnce(&mut KvConfig)) -> Answer {
        self.settings_revision += 1;
        change(Arc::make_mut(&mut self.kv));
        self.apply_kv();
        let save = Save { path: self.config.kv_path(), content: Content::KeyValues(self.kv.clone(), keeping) };
        Answer { command, save: Some(save) }
    }

    /// Gives the route table what the settings say about it.
    pub(crate) fn apply_kv(&mut self) {
        self.table.set_wiped(self.kv.namespace(WRITE_PERM_WIPED).iter().flat_map(|it| it.keys().cloned()).collect());
    }
}
