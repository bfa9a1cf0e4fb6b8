//! The operator of `baton_tests::operations`, on real processes and with the real tools.

mod processes;

use baton_tests::operations;
use processes::Processes;

#[test]
fn no_order_of_commands_loses_a_message() {
    operations::check_seeds::<Processes>(3);
}

/// Slips that span several sets or need a tool. Those within one broker are in `broker/remoting/tests`.
mod slips {
    #[track_caller]
    fn play(steps: &str) {
        baton_tests::operations::play::<super::Processes>(steps);
    }

    #[test]
    fn an_undeleted_topic_has_its_retention_although_it_was_created_again() {
        play(
            "Declare Orders Reserved; Send Orders Plain A; Consume; Expire; Delete Orders; Declare Orders Default; \
             Undelete Orders; Expire",
        );
    }

    #[test]
    fn a_set_that_was_down_keeps_a_topic_that_was_deleted_and_undeleted() {
        play("AddSet; Send Orders Plain B; StopSet; Delete Orders; Undelete Orders; StartSet");
    }

    #[test]
    fn a_set_that_was_down_undoes_its_deletion() {
        play("AddSet; Send Orders Plain B; Delete Orders; StopSet; Undelete Orders; StartSet");
    }

    #[test]
    fn a_further_set_gets_an_undeleted_topic() {
        play("Delete Orders; Undelete Orders; AddSet");
    }

    #[test]
    fn a_line_that_is_left_out_needs_a_consent_and_can_be_put_back() {
        play("Declare Orders Reserved; Send Orders Plain A; Consume; Expire; Declare Orders Default; Expire");
    }

    #[test]
    fn a_pruned_group_goes_on_when_its_entry_returns() {
        play("Send Orders Plain A; Expire; PruneGroup Billing; PruneGroup Shipping; Expire; DeclareGroup Billing");
    }

    #[test]
    fn a_group_that_counts_again_is_owed_new_messages_although_older_ones_have_expired() {
        let missed = "Send Orders Plain A; Expire";
        play(&format!(
            "PruneGroup Billing; PruneGroup Shipping; {missed}; DeclareGroup Billing; {missed}; Consume; \
             Update Orders ExpireUnread; {missed}; Update Orders Default; {missed}"
        ));
    }

    #[test]
    fn dead_letters_stay_for_a_group_that_begins_at_an_expired_offset() {
        play("Send Orders Plain A; DeadLetter Orders; Expire; WatchDeadLetters; Expire");
    }

    #[test]
    fn a_retiring_set_passes_on_the_dead_letters_in_its_packs() {
        play("AddSet; Send Orders Plain B; DeadLetter Orders; WatchDeadLetters; Expire; ForgetDeadLetters; RetireSet");
    }
}
