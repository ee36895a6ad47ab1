-- Kinetis Queue, schema version 5, SQLite 3.42 or later. Only the inbox's column on_duplicate needs it. Without
-- version 4, it changes nothing. It may be run again: two processes that migrate at once, or a second run, change nothing.
-- SQLite cannot add a column only if it is missing. The queue therefore adds on_duplicate to kinetis_queue_inbox by
-- itself, when it migrates or a worker starts. To have the column before that, run this statement once:
--
--   alter table kinetis_queue_inbox add column on_duplicate text

insert into kinetis_queue_schema (version, applied_at)
select 5, cast(round(unixepoch('subsec') * 1000) as integer) from kinetis_queue_schema where version = 4
on conflict (version) do nothing;
