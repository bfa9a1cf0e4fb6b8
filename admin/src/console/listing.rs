//! One page of topics or groups. Only its rows cost the brokers work, however many names there are.

use super::caller::Answer;
use futures_util::{StreamExt, stream};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeSet;

pub(super) const ROWS: usize = 25;
/// Queues or clients that are listed for one topic or group. Sums count all.
pub(super) const DETAILS: usize = 256;
const ROWS_AT_ONCE: usize = 4;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Listing {
    filter: String,
    /// From 0.
    page: usize,
    with_built_in: bool,
}

impl Listing {
    /// A row whose `figures` fail has the error in their place, because a user may have rights for only some names.
    pub async fn page(
        &self,
        names: &BTreeSet<String>,
        is_built_in: impl Fn(&str) -> bool,
        figures: impl AsyncFn(&str) -> Answer,
    ) -> Value {
        let filter = self.filter.trim().to_lowercase();
        let matching = names.iter().filter(|it| it.to_ascii_lowercase().contains(&filter));
        let shown: Vec<_> = matching.filter(|it| self.with_built_in || !is_built_in(it)).collect();
        let pages = shown.len().div_ceil(ROWS);
        let page = self.page.min(pages.saturating_sub(1));
        let row = async |name: &str| {
            let mut row = figures(name).await.unwrap_or_else(|why| json!({ "error": why.text }));
            row["name"] = name.into();
            row
        };
        let rows = stream::iter(shown.iter().skip(page * ROWS).take(ROWS)).map(|it| row(it));
        let rows: Vec<_> = rows.buffered(ROWS_AT_ONCE).collect().await;
        json!({ "total": shown.len(), "page": page, "pages": pages, "rows": rows })
    }
}
