//! Shrinks the schedules that lead to a violation, and draws the shortest run as a sequence diagram.

use crate::faults::{Kind, PROBLEMS, Schedule};
use crate::history::{Event, History};
use crate::model::{Id, NODES, Tick};
use crate::models::System;
use crate::world::Tracing;

/// So many of the shortest runs are shrunk. The search is greedy, so a still shorter run may exist.
const SHRUNK: usize = 3;
const COLUMN: usize = 5;

/// `None` if no seed leads to a violation.
pub fn shortest(system: &System, seeds: u64) -> Option<String> {
    let violates = |it: &Schedule| {
        let history = (system.run)(it, Tracing::Off);
        history.two_leaders().is_some() || history.lost().next().is_some()
    };
    let draw = |it: &Schedule| diagram(&(system.run)(it, Tracing::On));
    let all = (0..seeds).flat_map(|seed| PROBLEMS.map(|it| Schedule::draw(it, seed)));
    let mut found: Vec<_> = all.filter(violates).collect();
    found.sort_by_cached_key(|it| draw(it).map(|it| it.len()));
    let shrink = |first| std::iter::successors(Some(first), |it: &Schedule| it.simpler().into_iter().find(violates));
    let diagrams = found.into_iter().take(SHRUNK).flat_map(shrink).filter_map(|it| draw(&it));
    diagrams.min_by_key(Vec::len).map(|it| it.join("\n") + "\n")
}

/// Shows faults, leaders, the messages of elections after the first fault, and the writes that prove the violation.
fn diagram(history: &History) -> Option<Vec<String>> {
    let (values, last, result) = match history.two_leaders() {
        Some([newer, older]) => {
            let result =
                format!("Two leaders: the older one took w{older} after the newer one had acknowledged w{newer}.");
            (vec![newer, older], Event::Acknowledges(older), result)
        }
        None => {
            let lost = history.lost().next()?;
            (vec![lost], Event::Drops(lost), format!("Lost: w{lost} was acknowledged, and the last leader lacks it."))
        }
    };
    let events = &history.events;
    let first_fault = events.iter().position(|it| matches!(it.2, Event::Fails(_))).unwrap_or(0);
    let end = events.iter().rposition(|it| it.2 == last).map_or(events.len(), |it| it + 1);
    let is_shown = |(index, it): &(usize, &(Tick, Id, Event))| match &it.2 {
        Event::Takes(value) | Event::Acknowledges(value) | Event::Drops(value) => values.contains(value),
        Event::Receives { .. } => *index > first_fault,
        _ => true,
    };
    let shown: Vec<_> = events[..end].iter().enumerate().filter(is_shown).map(|it| it.1).collect();
    let names: Vec<_> = (0..NODES).map(|id| format!("n{id}")).chain(history.service.map(str::to_owned)).collect();
    let mut lines = vec![format!("tick  {}", names.join(&" ".repeat(COLUMN - 2)))];
    for alike in shown.chunk_by(|a, b| (a.0, &a.2) == (b.0, &b.2)) {
        let ((now, _, event), nodes) = (alike[0], alike.iter().map(|it| it.1).collect::<Vec<_>>());
        lines.push(format!("{now:>4}  {}  {}", lifelines(names.len(), &nodes, event), label(*now, event)));
    }
    lines.push(result);
    Some(lines)
}

fn lifelines(count: usize, nodes: &[Id], event: &Event) -> String {
    let mut line: Vec<_> =
        (0..=(count - 1) * COLUMN).map(|it| if it.is_multiple_of(COLUMN) { '|' } else { ' ' }).collect();
    if let Event::Receives { from, .. } = event {
        nodes.iter().for_each(|to| line[from.min(to) * COLUMN..from.max(to) * COLUMN].fill('-'));
        nodes.iter().for_each(|to| line[to * COLUMN] = if to < from { '<' } else { '>' });
        line[from * COLUMN] = 'o';
    } else {
        nodes.iter().for_each(|it| line[it * COLUMN] = '*');
    }
    line.into_iter().collect()
}

fn label(now: Tick, event: &Event) -> String {
    match event {
        Event::Receives { sent, message, .. } if sent + 1 < now => format!("{message}, sent at {sent}"),
        Event::Receives { message, .. } => message.clone(),
        Event::Fails(Kind::Partition) => "is cut off".into(),
        Event::Fails(Kind::Delay) => "its messages are held up".into(),
        Event::Fails(Kind::Pause) => "stands still".into(),
        Event::Fails(Kind::Crash) => "crashes".into(),
        Event::Recovers(Kind::Crash) => "restarts".into(),
        Event::Recovers(_) => "is back".into(),
        Event::Leads => "leads".into(),
        Event::StepsDown => "steps down".into(),
        Event::Takes(value) => format!("takes w{value}"),
        Event::Acknowledges(value) => format!("acknowledges w{value}"),
        Event::Drops(value) => format!("drops w{value}"),
    }
}
