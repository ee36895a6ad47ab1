-- Deletes the jobs that a failed push has written in the application's transaction.
delete kinetis_queue_jobs from kinetis_queue_jobs force index (kinetis_queue_jobs_id) where id in (:ids);
