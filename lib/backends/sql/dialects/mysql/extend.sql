-- Extends leases that are known to hold, to ms from now. given: a JSON list of { seq, ms }.
update json_table(:given, '$[*]' columns (seq bigint path '$.seq', ms bigint path '$.ms')) as given
straight_join kinetis_queue_jobs jobs force index (primary) on jobs.seq = given.seq
set jobs.due_at = kinetis_now() + given.ms;
