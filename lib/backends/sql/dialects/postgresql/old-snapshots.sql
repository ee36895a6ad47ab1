-- Returns what keeps vacuum from removing the dead rows of this database, oldest first. `transactions` counts those begun
-- since. `seconds` is null for a slot, and for another user's session unless this user has pg_read_all_stats.
select * from (
  select
    case when datname is null then 'standby' else 'session' end as kind,
    pid::text as name,
    greatest(age(backend_xmin), age(backend_xid)) as transactions,
    extract(epoch from statement_timestamp() - xact_start)::integer as seconds
  from pg_stat_activity
  where
    (datname = current_database() or datname is null) and usename is not null and pid <> pg_backend_pid()
    and pid not in (select pid from pg_stat_progress_vacuum)
  union all
  select 'prepared', gid, age(transaction), extract(epoch from statement_timestamp() - prepared)::integer
  from pg_prepared_xacts
  where database = current_database()
  union all
  select 'slot', slot_name::text, greatest(age(xmin), case when not active then age(catalog_xmin) end), null
  from pg_replication_slots
) as holders
where transactions >= 10000 or (transactions >= 1000 and seconds >= 10) or (transactions >= 0 and seconds >= 60)
order by transactions desc
limit 5;
