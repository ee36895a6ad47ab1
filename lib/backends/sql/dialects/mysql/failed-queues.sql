-- Returns the names of the queues that have failed jobs. The server skips from name to name in an index.
select distinct queue from kinetis_queue_failed_jobs;
