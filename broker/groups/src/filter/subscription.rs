//! What consumers subscribe to: tags such as `TagA || TagB`, or an SQL92 expression.

use super::{FilterError, SqlFilter};
use parking_lot::Mutex;
use proto::properties::java_hash;
use std::sync::Arc;

pub(crate) const TAG: &str = "TAG";
pub const SQL92: &str = "SQL92";
const ALL: &str = "*";

/// The tags codes that a consumer wants. Different tags may have the same code, so the client compares the tags again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TagFilter {
    All,
    /// The pulls of a subscription share the codes. They are sorted, and take about as much memory as their text.
    Codes(Arc<[i32]>),
}

/// As `String#trim`, which leaves the white space of other scripts. A tag may end with such a character.
fn java_trim(text: &str) -> &str {
    text.trim_matches(|c| c <= ' ')
}

impl TagFilter {
    /// An empty expression or `*` wants everything. `None` if the expression has `||` but no tag.
    pub fn parse(expression: &str) -> Option<TagFilter> {
        let expression = java_trim(expression);
        if expression.is_empty() || expression == ALL {
            return Some(TagFilter::All);
        }
        let mut codes: Vec<i32> =
            expression.split("||").map(java_trim).filter(|it| !it.is_empty()).map(java_hash).collect();
        codes.sort_unstable();
        codes.dedup();
        (!codes.is_empty()).then(|| TagFilter::Codes(codes.into()))
    }

    pub fn wants(&self, tags_code: i64) -> bool {
        match self {
            TagFilter::All => true,
            TagFilter::Codes(codes) => i32::try_from(tags_code).is_ok_and(|code| codes.binary_search(&code).is_ok()),
        }
    }
}

/// An SQL92 expression. It is compiled when the first read needs it.
#[derive(Debug)]
pub struct SqlExpression {
    pub expression: String,
    compiled: Mutex<Option<Result<Arc<SqlFilter>, FilterError>>>,
}

impl SqlExpression {
    pub fn new(expression: &str) -> SqlExpression {
        SqlExpression { expression: expression.to_owned(), compiled: Mutex::default() }
    }

    pub(crate) fn compiled(&self) -> Result<Arc<SqlFilter>, FilterError> {
        self.compiled.lock().get_or_insert_with(|| SqlFilter::compile(&self.expression).map(Arc::new)).clone()
    }

    /// Frees the compiled form, which may take 50 times the memory of the text. The next read compiles it again.
    pub(crate) fn forget_compiled(&self) {
        *self.compiled.lock() = None;
    }
}

/// Whether an expression type means tags; absent and empty do.
pub fn is_tag(expression_type: Option<&str>) -> bool {
    expression_type.is_none_or(|expression_type| expression_type.is_empty() || expression_type == TAG)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tags_are_split_trimmed_and_hashed_as_java_does() {
        let codes = [2_598_919, 2_598_920];
        assert_eq!(TagFilter::parse("TagB || TagA"), Some(TagFilter::Codes(codes.into())));
        assert_eq!(TagFilter::parse(" * "), Some(TagFilter::All));
        assert_eq!(TagFilter::parse(""), Some(TagFilter::All));
        assert_eq!(TagFilter::parse(" || "), None);
        assert_eq!(TagFilter::parse("A\u{3000} "), Some(TagFilter::Codes([java_hash("A\u{3000}")].into())));
    }

    #[test]
    fn a_filter_lets_only_its_tags_through() {
        let filter = TagFilter::parse("TagA").expect("one tag");
        assert!(filter.wants(2_598_919));
        assert!(!filter.wants(2_598_920));
        assert!(!filter.wants(0), "a message without tags");
    }
}
