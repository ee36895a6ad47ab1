-- Makes the jobs ready that pick-due.sql has locked. An expired lease counts as an attempt.
-- The order of the assignments matters on MySQL, where each sees those before it.
update kinetis_queue_jobs as jobs /*if mysql: force index (primary) */
set
  attempts = case when group_state = 2 and attempts between 0 and 9007199254740990 then attempts + 1 else attempts end,
  serial = case when serial between 0 and 9007199254740990 then serial + 1 else serial end,
  /*if mysql: jobs.*/rank = case when group_state = 2 then priority else jobs.rank end,
  due_at = due_at - kinetis_group_timed() + kinetis_group_ready(),
  token = null,
  group_state = 0
where kinetis_seq_is_given();
