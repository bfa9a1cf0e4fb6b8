//! What expressions choose, how errors read, and which limits hold.

use super::*;
use expect_test::{Expect, expect};
use proptest::prelude::*;

/// The results of RocketMQ's own filters. tests/interop compares them with RocketMQ's code.
const ROCKETMQ: &str = include_str!("rocketmq.txt");

fn result(expression: &str, properties: &str) -> &'static str {
    let pairs = properties.split(',').filter_map(|it| it.split_once('='));
    match SqlFilter::compile(expression) {
        Ok(filter) if filter.check(&proto::properties::build(pairs)).is_wanted => "yes",
        Ok(_) => "no",
        Err(_) => "refused",
    }
}

#[test]
fn every_expression_has_the_result_that_rocketmq_gives_it() {
    let mut findings = Vec::new();
    for line in ROCKETMQ.lines().filter(|it| !it.is_empty() && !it.starts_with('#')) {
        let columns: Vec<&str> = line.split(" | ").collect();
        let [expression, properties, wanted] = columns[..] else { panic!("three columns: {line}") };
        let found = result(expression, properties);
        if found != wanted {
            findings.push(format!("{line}, but here {found}"));
        }
    }
    assert!(findings.is_empty(), "{}", findings.join("\n"));
}

/// RocketMQ reads each of these only up to its first complete condition, and refuses the number 0.0.
#[test]
fn what_differs_from_rocketmq_is_known() {
    for half_read in ["a = 1)", "a = 1 b = 2", "a LIKE 'x%'", "a = 1 - 1", "a + 1 = 2", "a = 01"] {
        assert_eq!(result(half_read, "a=1"), "refused", "{half_read}");
    }
    assert_eq!((result("a > 0.0", "a=0.5"), result("a > 0.0", "a=0")), ("yes", "no"));
    assert_eq!(result("a = 1 -- the end", "a=1"), "yes");
}

#[track_caller]
fn check_error(expression: &str, expect: Expect) {
    expect.assert_eq(&SqlFilter::compile(expression).expect_err("refused").to_string());
}

#[test]
fn an_error_shows_the_place_and_what_to_write() {
    check_error(
        "size = 'ä' AND color LIKE 'r%'",
        expect![
            "SQL92 expression, character 22, at `LIKE 'r%'`: want AND, OR, an operator or the end; CONTAINS, STARTSWITH and ENDSWITH replace LIKE"
        ],
    );
    check_error("a != 1", expect!["SQL92 expression, character 3, at `!= 1`: `!` is no operator: want `<>` or NOT"]);
    check_error(
        "a = \"x\"",
        expect![[
            r#"SQL92 expression, character 5, at `"x"`: want single quotes around a string, and none around a name"#
        ]],
    );
    check_error("a = 'x", expect!["SQL92 expression, character 5, at `'x`: the string has no end: want `'`"]);
    check_error("a = 1 AND (b = 2", expect!["SQL92 expression, character 17, at the end: want `)`"]);
    check_error(
        "a BETWEEN 3 AND 1",
        expect![
            "SQL92 expression, character 11, at `3 AND 1`: nothing is between these values: want the lower one first"
        ],
    );
    check_error(
        "a = NULL",
        expect!["SQL92 expression, character 5, at `NULL`: nothing is equal to NULL: want IS NULL or IS NOT NULL"],
    );
    check_error(
        "a > 'x'",
        expect!["SQL92 expression, character 5, at `'x'`: want a number or a property, which have an order"],
    );
    check_error("a IN (1)", expect!["SQL92 expression, character 7, at `1)`: want a string in single quotes"]);
    check_error(
        "a = 1 OR 5",
        expect!["SQL92 expression, character 10, at `5`: this is a value: want a condition, such as a comparison"],
    );
    check_error(
        "",
        expect![
            "SQL92 expression, character 1, at the end: want a property, a string, a number, TRUE, FALSE, NULL or `(`"
        ],
    );
}

/// A client may send any expression. The parser and the evaluation must not need more stack than a thread has.
#[test]
fn depth_and_length_have_limits_and_the_number_of_conditions_has_none() {
    let nested = |depth: usize| format!("{}a = 1{}", "(".repeat(depth), ")".repeat(depth));
    assert_eq!((result(&nested(90), "a=1"), result(&nested(20_000), "a=1")), ("yes", "refused"));
    for deep in
        ["NOT ".repeat(10_000) + "a", "- ".repeat(10_000) + "a = 1", "a = 1".to_owned() + &" = a".repeat(10_000)]
    {
        assert_eq!(result(&deep, "a=1"), "refused", "{}…", &deep[..20]);
    }
    let many = vec!["a = 2"; 5_000].join(" OR ");
    assert_eq!((result(&many, "a=1"), result(&many, "a=2")), ("no", "yes"));
    assert_eq!(result(&format!("a = '{}'", "x".repeat(MAX_EXPRESSION_BYTES)), "a=x"), "refused");
}

/// The caller limits the sum of this number, so it has to grow with the time that a decision takes.
#[test]
fn a_decision_counts_what_it_has_examined() {
    let properties = proto::properties::build([("a", "x".repeat(10_000).as_str())]);
    let examined = |expression: &str| SqlFilter::compile(expression).expect("compiled").check(&properties).examined;
    let once = examined("a CONTAINS 'y'");
    assert!((20_000..30_000).contains(&once), "{once}");
    assert!(examined(&vec!["a CONTAINS 'y'"; 100].join(" OR ")) > 1_000_000);
    assert!(examined(&vec!["1=2"; 9_000].join(" OR ")) > 1_000_000, "constants take time, too");
}

#[test]
fn a_decision_that_takes_too_long_skips_no_message() {
    let filter = SqlFilter::compile(&vec!["a CONTAINS 'y'"; 2_000].join(" OR ")).expect("compiled");
    let decision = filter.check(&proto::properties::build([("a", "x".repeat(30_000).as_str())]));
    assert!(decision.is_wanted && decision.examined < 5 << 20, "{decision:?}");
}

proptest! {
    #[test]
    fn any_text_is_compiled_or_refused(
        words in proptest::collection::vec(
            prop_oneof![
                "[ -~äß]{0,3}",
                proptest::sample::select(vec![
                    "a", "b", "1", "1.5", "'x'", "(", ")", "=", "<>", "<", "-", "+", "NOT", "AND", "OR", "IS", "NULL", "IN",
                    "BETWEEN", "CONTAINS", "TRUE", ",", "--", "/*", "*/", "\n",
                ]).prop_map(str::to_owned),
            ],
            0..12,
        ),
    ) {
        let expression = words.join(" ");
        match SqlFilter::compile(&expression) {
            Ok(filter) => { filter.check("a\u{1}1\u{2}b\u{1}x\u{2}"); }
            Err(error) => prop_assert!(error.character <= expression.chars().count() + 1),
        }
    }
}
