//! Where packs lie: in a history, or in a replica's own store. A pack is a folder of *parts*, which this crate checks,
//! compresses and encrypts, and does not look into.

use crate::bucket::{ArchiveError, Bucket};
use crate::envelope;
use crate::folder::Folder;
use crate::history::{History, computing};
use futures_util::{StreamExt, TryStreamExt, stream};
use std::path::Path;
use std::sync::Arc;

pub(crate) const PACKS: &str = "packs";
const PARALLEL_DELETIONS: usize = 4;

/// Cheap to clone.
#[derive(Clone)]
pub struct Shelf {
    bucket: Arc<dyn Bucket>,
    history: Option<History>,
}

impl History {
    pub fn shelf(&self) -> Shelf {
        Shelf { bucket: self.bucket.clone(), history: Some(self.clone()) }
    }
}

impl Shelf {
    /// The folder `packs` of a store.
    pub fn in_store(root: &Path) -> Result<Shelf, ArchiveError> {
        Ok(Shelf { bucket: Arc::new(Folder::open(root)?), history: None })
    }

    pub fn history(&self) -> Option<&str> {
        self.history.as_ref().map(History::id)
    }

    /// Returns how many bytes are stored.
    pub async fn put(&self, pack: &str, part: &str, content: Vec<u8>) -> Result<u64, ArchiveError> {
        let name = format!("{PACKS}/{pack}/{part}");
        let (key, wrapped) = (self.history.as_ref().and_then(|it| it.keyring().writing), name.clone());
        let object = computing(move || envelope::wrap(&wrapped, &content, key)).await?;
        let bytes = object.len() as u64;
        match &self.history {
            Some(history) => history.put_object(name, |_| Ok(object)).await?,
            None => self.bucket.put(&name, object).await?,
        }
        Ok(bytes)
    }

    pub async fn get(&self, pack: &str, part: &str) -> Result<Vec<u8>, ArchiveError> {
        let name = format!("{PACKS}/{pack}/{part}");
        if let Some(history) = &self.history {
            return history.get(&name).await;
        }
        let object = self.bucket.get(&name).await?;
        computing(move || envelope::unwrap(&name, &name, &object, None)).await
    }

    /// Also those that are not whole.
    pub async fn packs(&self) -> Result<Vec<String>, ArchiveError> {
        self.bucket.folders(&self.full_name(PACKS)).await
    }

    pub async fn parts(&self, pack: &str) -> Result<Vec<String>, ArchiveError> {
        self.bucket.list(&self.full_name(&format!("{PACKS}/{pack}")), "", usize::MAX).await
    }

    /// The part `first` goes before all others, so that it can stand for a whole pack.
    pub async fn delete(&self, pack: &str, first: &str) -> Result<(), ArchiveError> {
        let folder = self.full_name(&format!("{PACKS}/{pack}"));
        self.bucket.delete(&format!("{folder}/{first}")).await?;
        let delete = async |part: String| self.bucket.delete(&format!("{folder}/{part}")).await;
        stream::iter(self.parts(pack).await?).map(delete).buffered(PARALLEL_DELETIONS).try_collect::<()>().await?;
        if let Some(path) = self.bucket.path().map(|it| it.join(folder)) {
            // It may still have what an interrupted put has left.
            let _or_stays = node::task::blocking(move || std::fs::remove_dir_all(path)).await;
        }
        Ok(())
    }

    fn full_name(&self, name: &str) -> String {
        self.history.as_ref().map_or_else(|| name.to_owned(), |it| it.full_name(name))
    }
}
