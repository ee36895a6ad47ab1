-- Returns those of the ids that exist. The column has a binary collation, which some clients cannot read as text.
select convert(id using utf8mb4) as id from kinetis_queue_jobs where id in (:ids);
