-- Deletes failed jobs that were retried.
delete from kinetis_queue_failed_jobs where kinetis_seq_is_given();
