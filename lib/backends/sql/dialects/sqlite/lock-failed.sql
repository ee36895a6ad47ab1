-- Returns the failed jobs that still exist. The transaction already has the only write lock. given: a JSON list of seq.
select seq, id, queue, serial, unique_key from kinetis_queue_failed_jobs where seq in (select value from json_each(:given));
