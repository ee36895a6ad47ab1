create schema if not exists queue;

do $$
declare
  queue_table text;
begin
  for queue_table in
    select tablename from pg_tables where schemaname = 'public' and starts_with(tablename, 'kinetis_queue_')
  loop
    execute format('alter table public.%I set schema queue', queue_table);
  end loop;
end $$;
