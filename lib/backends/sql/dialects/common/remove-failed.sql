-- Deletes failed jobs by position.
delete from kinetis_queue_failed_jobs where kinetis_seq_is_given();
