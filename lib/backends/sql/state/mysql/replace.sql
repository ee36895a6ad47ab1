-- Replaces records whose rows are locked. The list of values is repeated for each record.
insert into kinetis_queue_state_records (kind, name, version, updated_at, due_at, expires_at, list_group, list_position, value)
values (
  :kind, :name, :version, :now, coalesce(:dueAt, :now + :dueInMs), coalesce(:expiresAt, :now + :expiresInMs), :group,
  :position, :value
)
on duplicate key update
  version = values(version), updated_at = values(updated_at), due_at = values(due_at), expires_at = values(expires_at),
  list_group = values(list_group), list_position = values(list_position), value = values(value);
