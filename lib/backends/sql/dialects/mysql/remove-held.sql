-- Deletes those jobs of one reserve whose leases still hold. given: a JSON list of seq.
-- Only MariaDB runs it, because MySQL cannot make a delete fail at once on a locked row.
/*M! set statement innodb_lock_wait_timeout = 0 for */
delete kinetis_queue_jobs
from json_table(:given, '$[*]' columns (wanted bigint path '$')) as given
straight_join kinetis_queue_jobs force index (primary) on seq = given.wanted
where token = :token;
