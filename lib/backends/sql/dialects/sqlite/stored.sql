-- Returns those of the ids that exist. given: a JSON list of ids.
select id from kinetis_queue_jobs where id in (select value from json_each(:given));
