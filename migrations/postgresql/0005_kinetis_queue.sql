-- Kinetis Queue, schema version 5, PostgreSQL 13 or later. Only the inbox's column on_duplicate needs it. Without
-- version 4, it changes nothing. Every statement may be run again: a second run changes nothing. Run the file in one
-- transaction (psql -1): the lock makes processes that migrate at once take turns.

select pg_advisory_xact_lock(hashtext('kinetis_queue_schema'));

-- The value is null, 'drop' or 'replace'. A worker checks it, so that a wrong one does not abort the producer's transaction.
alter table if exists kinetis_queue_inbox
  add column if not exists on_duplicate text;

insert into kinetis_queue_schema (version, applied_at)
select 5, (extract(epoch from statement_timestamp()) * 1000)::bigint from kinetis_queue_schema where version = 4
on conflict (version) do nothing;
