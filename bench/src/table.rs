//! Figures of several rounds, as a table and as JSON.

use serde::Serialize;

/// The values of one figure, one for each round.
#[derive(Clone, Debug, Serialize)]
struct Figure {
    scenario: &'static str,
    name: String,
    unit: &'static str,
    values: Vec<f64>,
}

impl Figure {
    fn median(&self) -> f64 {
        let mut sorted = self.values.clone();
        sorted.sort_by(f64::total_cmp);
        sorted[sorted.len() / 2]
    }
}

/// All figures, in the order in which they were first measured.
#[derive(Default, Serialize)]
#[serde(transparent)]
pub struct Figures(Vec<Figure>);

impl Figures {
    pub fn add(&mut self, scenario: impl Into<&'static str>, name: &str, unit: &'static str, value: f64) {
        let scenario = scenario.into();
        match self.0.iter_mut().find(|it| (it.scenario, it.name.as_str()) == (scenario, name)) {
            Some(figure) => figure.values.push(value),
            None => self.0.push(Figure { scenario, name: name.to_owned(), unit, values: vec![value] }),
        }
    }

    /// Returns a Markdown table.
    pub fn text(&self) -> String {
        let mut out = "| scenario | figure | n | min | median | max |\n|---|---|---|---|---|---|\n".to_owned();
        for Figure { scenario, name, unit, values } in &self.0 {
            let mut sorted = values.clone();
            sorted.sort_by(f64::total_cmp);
            let cells = [sorted[0], sorted[sorted.len() / 2], sorted[sorted.len() - 1]].map(number);
            out += &format!("| {scenario} | {name}, {unit} | {} | {} |\n", sorted.len(), cells.join(" | "));
        }
        out
    }

    /// Returns a Markdown table with the medians of these figures in two scenarios, as far as both have them.
    pub fn ratios(&self, base: &str, other: &str, names: &[&str]) -> String {
        let mut out = format!("| median | {base} | {other} | {other}, % of {base} |\n|---|---|---|---|\n");
        for name in names {
            let find = |scenario| self.0.iter().find(|figure| figure.scenario == scenario && figure.name == *name);
            let Some((base, other)) = find(base).zip(find(other)) else { continue };
            let cells = [base.median(), other.median(), other.median() / base.median() * 100.0].map(number);
            out += &format!("| {name}, {} | {} |\n", base.unit, cells.join(" | "));
        }
        out
    }

    /// Returns a Markdown table of medians, with a line for each name and a column for each scenario. A value that is
    /// not a number stands for a failure.
    pub fn grid(&self, title: &str) -> String {
        let scenarios = distinct(self.0.iter().map(|it| it.scenario));
        let mut out = format!("| {title} | {} |\n|---|{}\n", scenarios.join(" | "), "---|".repeat(scenarios.len()));
        for name in distinct(self.0.iter().map(|it| it.name.as_str())) {
            let cell = |scenario: &&str| match self.0.iter().find(|it| it.scenario == *scenario && it.name == name) {
                None => String::new(),
                Some(figure) if figure.values.iter().any(|it| it.is_nan()) => "error".to_owned(),
                Some(figure) => number(figure.median()),
            };
            out += &format!("| {name} | {} |\n", scenarios.iter().map(cell).collect::<Vec<_>>().join(" | "));
        }
        out
    }

    /// Returns the sum of all values of the figures with this name.
    pub fn sum(&self, name: &str) -> f64 {
        self.0.iter().filter(|it| it.name == name).flat_map(|it| &it.values).sum()
    }
}

fn distinct<'a>(texts: impl Iterator<Item = &'a str>) -> Vec<&'a str> {
    let mut seen = std::collections::HashSet::new();
    texts.filter(|it| seen.insert(*it)).collect()
}

fn number(number: f64) -> String {
    match number {
        _ if number.fract() == 0.0 => format!("{number:.0}"),
        _ if number.abs() < 1.0 => format!("{number:.2}"),
        _ => format!("{number:.1}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_of_several_rounds_share_a_line() {
        let mut figures = Figures::default();
        for value in [3.0, 0.256, 12.34] {
            figures.add("start", "a broker accepts a send", "ms", value);
        }
        figures.add("start", "lost", "messages", 0.0);
        expect_test::expect![[r"
            | scenario | figure | n | min | median | max |
            |---|---|---|---|---|---|
            | start | a broker accepts a send, ms | 3 | 0.26 | 3 | 12.3 |
            | start | lost, messages | 1 | 0 | 0 | 0 |
        "]]
        .assert_eq(&figures.text());
        assert_eq!(figures.sum("lost"), 0.0);
    }

    #[test]
    fn a_grid_leaves_gaps_and_hides_no_failed_round() {
        let mut figures = Figures::default();
        for value in [3.0, f64::NAN, 5.0] {
            figures.add("remoting", "send", "1/s", 7.0);
            figures.add("remoting", "query", "1/s", 9.0);
            figures.add("grpc", "send", "1/s", value);
        }
        expect_test::expect![[r"
            | rate | remoting | grpc |
            |---|---|---|
            | send | 7 | error |
            | query | 9 |  |
        "]]
        .assert_eq(&figures.grid("rate"));
    }
}
