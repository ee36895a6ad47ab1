-- Deletes those of the jobs that still wait, with or without a group. It needs no column of version 3.
-- state: 0 (ready), 1 (delayed) or -1 (both). A job that is due counts as ready.
delete /*if mysql: kinetis_queue_jobs */ from kinetis_queue_jobs /*if mysql: force index (primary) */
where
  kinetis_seq_is_given()
  and (state <> 2 or (due_at >= kinetis_group_ready() and token is null))
  and :state in (
    -1, case when state <> 0 and due_at - (state - 1) * kinetis_group_timed() > kinetis_now() then 1 else 0 end
  );
