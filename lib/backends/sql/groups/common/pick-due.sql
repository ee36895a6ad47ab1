-- Locks and returns those of the grouped jobs that are still due. Rows that are locked are skipped.
select seq, group_name from kinetis_queue_jobs /*if mysql: force index (primary) */
where kinetis_seq_is_given() and due_at between kinetis_group_timed() and kinetis_group_timed() + kinetis_now()
order by due_at, seq
/*if postgresql mysql: for update skip locked */;
