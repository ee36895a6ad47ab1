-- Returns the serial of a job, if its lease still holds. complete-job.ts also runs it with a lock.
select serial, stored_at from kinetis_queue_jobs where seq = :seq and token = :token;
