-- Returns the rows of one job, except the row `seq`. A push that is repeated after a crash can store a job twice.
select seq, token, serial, jobs.body from kinetis_queue_jobs jobs where id = :id and seq <> :seq;
