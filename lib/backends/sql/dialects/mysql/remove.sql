-- Deletes a job, if its lease still holds.
-- It fails at once on a locked row: MariaDB by the setting, and MySQL by the subquery. Each skips the other's comments.
/*M! set statement innodb_lock_wait_timeout = 0 for */
delete from kinetis_queue_jobs
where
  seq = /*!80001 (select seq from (select seq from kinetis_queue_jobs where seq = */ :seq /*!80001 for update nowait) as held) */
  and token = :token;
