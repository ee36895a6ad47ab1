-- Returns the names of the queues that have jobs. The server skips from name to name in an index. A recursive query would
-- read all rows after each name.
select distinct queue from kinetis_queue_jobs order by queue;
