-- Creates a record, or replaces an expired one. It changes no row if the record exists.
insert into kinetis_queue_state_records (kind, name, version, updated_at, due_at, expires_at, list_group, list_position, value)
values (
  :kind, :name, :version, :now, coalesce(:dueAt, :now + :dueInMs), coalesce(:expiresAt, :now + :expiresInMs), :group,
  :position, :value
)
on conflict (kind, name) do update set
  version = excluded.version, updated_at = excluded.updated_at, due_at = excluded.due_at, expires_at = excluded.expires_at,
  list_group = excluded.list_group, list_position = excluded.list_position, value = excluded.value
where expires_at <= excluded.updated_at;
