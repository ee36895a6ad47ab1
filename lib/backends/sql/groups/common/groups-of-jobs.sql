-- Returns the groups of jobs.
select seq, group_name from kinetis_queue_jobs /*if mysql: force index (primary) */ where kinetis_seq_is_given();
