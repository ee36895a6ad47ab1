-- Replaces the records of `accepted` that have a row. An upsert always uses the primary key.
replaced as (
  insert into kinetis_queue_state_records (kind, name, version, updated_at, due_at, expires_at, list_group, list_position, value)
  select kind, name, version, updated_at, due_at, expires_at, list_group, list_position, value
  from accepted where has_row and version is not null
  on conflict (kind, name) do update set
    version = excluded.version, updated_at = excluded.updated_at, due_at = excluded.due_at,
    expires_at = excluded.expires_at, list_group = excluded.list_group, list_position = excluded.list_position,
    value = excluded.value
)
