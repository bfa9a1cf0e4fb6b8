# Bugs in reading what earlier releases have stored.

- name: Format1ReplayedByLaterRules
  what: a log of format 1 is applied by the rules of format 2, and another replica counts as in sync
  test: stored::a_log_and_a_snapshot_give_the_state_that_their_release_has_read_in_them
  edits:
    - sound: state.version == 1
      faulty: 'false'

- name: Format1EventsAreDropped
  what: the history in a backup of format 1 is forgotten
  test: stored::a_backup_is_restored_with_its_history
  edits:
    - sound: completed(events)
      faulty: EventLog::default()

- name: Format1DeletionsAreForgotten
  what: a rebuild of the queues brings back a topic that format 1 has deleted
  test: stored::a_cluster_goes_on_with_every_acknowledged_message_and_no_deleted_one
  edits:
    - sound: self.note_deletions_of_format_1(begin)?
      faulty: ()
