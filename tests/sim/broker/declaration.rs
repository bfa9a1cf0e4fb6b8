//! Planted bugs in the pages of the declaration that a master gets from the controllers.

use crate::ctx::SimContext;
use crate::mutants::Mutant;
use crate::packet::SetId;
use catalog::declaration::Value;
use catalog::declaration::layout::{Closed, Layout};
use proto::body::DeclarationPage;
use proto::remoting::Frame;

/// Lets `reader` believe that the other sets are further with the old layouts than they are.
pub(super) fn misreport_other_sets(ctx: &SimContext, reader: SetId, answer: &mut Frame) {
    let misreport: fn(&mut Layout, &str) = match ctx.mutant {
        Some(Mutant::ClosesForOtherSets) => |layout, set| _ = layout.closed.entry(set.to_owned()).or_default(),
        Some(Mutant::FinishesForOtherSets) => {
            |layout, set| layout.closed.get_mut(set).into_iter().for_each(|closed| *closed = Closed::default())
        }
        _ => return,
    };
    let Ok(mut page) = proto::json::from_slice::<DeclarationPage>(&answer.body) else { return };
    for entry in &mut page.entries {
        let Ok(Value::Topic(mut topic)) = proto::json::from_slice(entry.value.as_bytes()) else { continue };
        for layout in topic.layouts.iter_mut().rev().skip(1) {
            ctx.sets().filter(|set| *set != reader).for_each(|set| misreport(layout, set.name()));
        }
        entry.value = String::from_utf8_lossy(&proto::json::to_vec(&Value::Topic(topic))).into();
    }
    answer.body = proto::json::to_vec(&page).into();
}
