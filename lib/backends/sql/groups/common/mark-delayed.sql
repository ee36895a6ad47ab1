-- Completes return.sql for grouped jobs. A reserve makes them ready when they are due, which also wakes their groups.
update kinetis_queue_jobs /*if mysql: force index (primary) */ set group_state = 1 where kinetis_seq_is_given();
