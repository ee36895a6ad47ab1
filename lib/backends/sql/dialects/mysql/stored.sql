-- Returns those of the ids that exist.
select id from kinetis_queue_jobs where id in (:ids);
