-- Returns the queue's tables that everyone can use, or the roles that Supabase and PostgREST give to web clients. A table with
-- row-level security and no policy is closed to them. Result: grantee, table_name.
select case when grantee = 'public' then 'PUBLIC' else grantee end as grantee, relname::text as table_name
from
  pg_class as tables,
  (select 'public' union all select rolname::text from pg_roles where rolname in ('anon', 'authenticated')) as roles (grantee)
where
  tables.oid in (
    'kinetis_queue_jobs'::regclass, 'kinetis_queue_failed_jobs'::regclass, 'kinetis_queue_paused_queues'::regclass,
    'kinetis_queue_schema'::regclass, to_regclass('kinetis_queue_state_records'),
    to_regclass('kinetis_queue_groups'), to_regclass('kinetis_queue_group_arrivals')
  )
  and has_schema_privilege(grantee, relnamespace, 'usage')
  and (
    has_any_column_privilege(grantee, tables.oid, 'select, insert, update')
    or has_table_privilege(grantee, tables.oid, 'delete, truncate')
  )
  and (not relrowsecurity or exists (select from pg_policy where polrelid = tables.oid))
order by 1, 2;
