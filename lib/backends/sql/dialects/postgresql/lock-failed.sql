-- Locks and returns the failed jobs that still exist.
select seq, id, queue, serial, unique_key from kinetis_queue_failed_jobs where seq = any (:seqs::bigint[]) order by seq for update;
