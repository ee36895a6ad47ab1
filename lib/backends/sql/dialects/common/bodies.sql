-- Returns the bodies of jobs.
select seq, id, v, jobs.body from kinetis_queue_jobs jobs /*if mysql: force index (primary) */ where kinetis_seq_is_given();
