//! How fast messages arrive and are consumed, and what follows for the backlog. Pure.

use super::{Facts, HANGS_MS, Reason, count};
use proto::body::FlowSample;

/// Rates are taken over so long. Consumers that pull commit only every 5 s.
const WINDOW_MS: i64 = 30_000;
/// A group that has committed nothing for so long, while it had messages and consumers, stands still.
const STILL_MS: i64 = 15_000;

/// Rates are per second.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Pace {
    Still { seconds: i64, arriving: f64 },
    Moving { consumed: f64, arriving: f64 },
}

impl Pace {
    /// `None` if the samples are too few to tell.
    pub(super) fn of(samples: &[FlowSample]) -> Option<Pace> {
        let last = samples.last()?;
        // The middle one of the last three, because a burst that is over adds nothing to the backlog any more.
        let periods = samples.windows(2).rev().take(3);
        let mut arrivals: Vec<f64> = periods.map(|it| per_second(&it[0], &it[1], |it| it.written)).collect();
        arrivals.sort_by(f64::total_cmp);
        let arriving = *arrivals.get(arrivals.len().checked_sub(1)? / 2)?;
        let is_unmoved = |it: &&FlowSample| it.consumed == last.consumed && it.backlog() > 0 && !it.is_offline;
        let still_ms = samples.iter().rev().take_while(is_unmoved).last().map_or(0, |it| last.at_ms - it.at_ms);
        // A job may take longer than the window, so its last two steps tell the pace.
        let mut steps = samples.windows(2).rev().filter(|it| it[1].consumed > it[0].consumed).map(|it| &it[1]);
        let step = steps.next().zip(steps.next()).filter(|(_, before)| before.backlog() > 0);
        let step_ms = step.map_or(0, |(newest, before)| newest.at_ms - before.at_ms);
        if still_ms >= STILL_MS.max(3 * step_ms) {
            return Some(Pace::Still { seconds: still_ms / 1000, arriving });
        }
        if let Some((newest, before)) = step.filter(|_| step_ms >= STILL_MS) {
            return Some(Pace::Moving { consumed: per_second(before, newest, |it| it.consumed), arriving });
        }
        // The time before the group had work, or was started, says nothing about its speed.
        let window = samples.iter().skip_while(|it| it.at_ms < last.at_ms - WINDOW_MS);
        let idle = window.clone().next()?.consumed;
        let first = window.clone().find(|it| it.consumed > idle).filter(|it| it.at_ms < last.at_ms)?;
        let busy = window.skip_while(|it| it.at_ms < first.at_ms).find(|it| it.backlog() > 0 && it.at_ms < last.at_ms);
        let consumed = per_second(busy.unwrap_or(first), last, |it| it.consumed);
        (consumed > 0.0).then_some(Pace::Moving { consumed, arriving })
    }
}

fn per_second(from: &FlowSample, to: &FlowSample, of: fn(&FlowSample) -> i64) -> f64 {
    (of(to) as f64 - of(from) as f64) * 1000.0 / to.at_ms.saturating_sub(from.at_ms).max(1) as f64
}

fn rate(per_second: f64) -> String {
    let digits = [0.1, 10.0].iter().filter(|limit| per_second > 0.0 && per_second < **limit).count();
    format!("{per_second:.digits$}")
}

fn span(seconds: f64) -> String {
    let units = [(86_400.0, "days"), (3_600.0, "h"), (60.0, "min")];
    let (size, unit) = units.into_iter().find(|it| seconds >= 2.0 * it.0).unwrap_or((1.0, "s"));
    format!("{:.0} {unit}", (seconds / size).max(1.0))
}

impl Facts {
    /// How long a message may wait in a consumer that has fetched so many. `None` unless the group has a rate.
    pub(super) fn patience_ms(&self, fetched: i64) -> Option<i64> {
        let Pace::Moving { consumed, .. } = Pace::of(&self.flow)? else { return None };
        let turn_ms = fetched as f64 * self.members.len() as f64 * 1000.0 / consumed;
        Some(HANGS_MS.saturating_add((2.0 * turn_ms) as i64))
    }

    /// For a group with `waiting` messages.
    pub(super) fn progress(&self, waiting: i64, is_ordered: bool) -> Reason {
        let (group, topic, behind) = (&self.group, &self.topic, count(waiting, "message"));
        let reads = match is_ordered {
            true => format!("Group {group} consumes topic {topic} in order: {behind} behind now."),
            false => format!("Group {group} reads topic {topic}: {behind} behind now."),
        };
        let blocked = format!(
            "If `next` of a queue stays, the application fails at that message, which blocks the queue. See its log, \
             and `mqadmin queryMsgByOffset -t {topic} -b SET -i QUEUE -o NEXT`."
        );
        match Pace::of(&self.flow) {
            None if is_ordered => Reason(reads, format!("Run this again in 10 s. {blocked}")),
            None => Reason(reads, "Its rate is not known yet: ask again in 15 s.".to_owned()),
            Some(Pace::Still { seconds, arriving }) => Reason(
                format!(
                    "Group {group} is stuck in topic {topic}: {behind} behind now, and its offsets have not moved for \
                     {seconds} s. Each second {} arrive.",
                    rate(arriving)
                ),
                match is_ordered {
                    true => blocked,
                    false => "One unfinished message holds its queue's offset. Read the application's log.".to_owned(),
                },
            ),
            Some(Pace::Moving { consumed, arriving }) => {
                let rates = format!("Each second {} arrive, and {} are consumed.", rate(arriving), rate(consumed));
                let outlook = outlook(waiting as f64, consumed, arriving);
                Reason(format!("{reads} {rates}"), if is_ordered { format!("{outlook} {blocked}") } else { outlook })
            }
        }
    }
}

fn outlook(waiting: f64, consumed: f64, arriving: f64) -> String {
    /// Rates that differ by less count as equal.
    const NOISE: f64 = 0.05;
    let (gain, more) = (consumed - arriving, "Add consumers or threads, or make the application faster.");
    if gain > consumed * NOISE {
        format!("At these rates the backlog is gone in {}.", span(waiting / gain))
    } else if -gain > consumed * NOISE {
        format!("It works, but too slowly: the backlog grows by {} each second. {more}", rate(-gain))
    } else {
        format!("It keeps pace, about {} behind the producers.", span(waiting / consumed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Samples five seconds apart.
    fn pace(samples: &[(i64, i64)]) -> Option<Pace> {
        let sample = |(at, &(written, consumed)): (i64, _)| FlowSample {
            at_ms: at * 5_000,
            written,
            consumed,
            is_offline: false,
        };
        Pace::of(&Vec::from_iter((0..).zip(samples).map(sample)))
    }

    #[test]
    fn a_burst_that_is_over_and_the_idle_time_before_it_do_not_count() {
        let samples = [(0, 0), (0, 0), (0, 0), (1600, 30), (1600, 130), (1600, 230)];
        assert_eq!(pace(&samples), Some(Pace::Moving { consumed: 20.0, arriving: 0.0 }));
        assert_eq!(pace(&samples[..4]), None);
        assert_eq!(outlook(1370.0, 20.0, 0.0), "At these rates the backlog is gone in 68 s.");
    }

    #[test]
    fn a_consumer_that_has_just_started_is_not_stuck() {
        let sample = |at: i64| FlowSample { at_ms: at * 5_000, written: 1600, consumed: 0, is_offline: at < 8 };
        assert_eq!(Pace::of(&Vec::from_iter((0..10).map(sample))), None);
    }

    #[test]
    fn a_job_of_half_a_minute_is_stuck_only_after_three_times_as_long() {
        let after = |samples: i64| pace(&Vec::from_iter((0..samples).map(|at| (100, (at / 6).min(2)))));
        assert_eq!(after(18), Some(Pace::Moving { consumed: 1.0 / 30.0, arriving: 0.0 }));
        assert_eq!(after(31), Some(Pace::Still { seconds: 90, arriving: 0.0 }));
    }

    #[test]
    fn slow_is_not_stuck() {
        let slow = pace(&[(200, 100), (400, 200), (600, 300), (800, 400)]);
        assert_eq!(slow, Some(Pace::Moving { consumed: 20.0, arriving: 40.0 }));
        assert!(outlook(400.0, 20.0, 40.0).contains("the backlog grows by 20 each second"));
        assert_eq!(outlook(200.0, 40.0, 40.5), "It keeps pace, about 5 s behind the producers.");
        let stuck = pace(&[(0, 0), (200, 100), (400, 100), (600, 100), (800, 100)]);
        assert_eq!(stuck, Some(Pace::Still { seconds: 15, arriving: 40.0 }));
        assert_eq!([pace(&[]), pace(&[(5, 0)]), pace(&[(5, 5), (5, 5), (5, 5), (5, 5), (9, 5)])], [None; 3]);
    }
}
