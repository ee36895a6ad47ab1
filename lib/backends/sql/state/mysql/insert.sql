-- Creates a record, and fails if its row exists. It reads nothing and locks only the new row, so it is safe in the
-- application's transaction. The list of values is repeated for each record.
insert into kinetis_queue_state_records (kind, name, version, updated_at, due_at, expires_at, list_group, list_position, value)
values (
  :kind, :name, :version, :now, coalesce(:dueAt, :now + :dueInMs), coalesce(:expiresAt, :now + :expiresInMs), :group,
  :position, :value
);
