-- Replaces a record, if it has the expected version.
update kinetis_queue_state_records
set
  version = :version, updated_at = :now, due_at = coalesce(:dueAt, :now + :dueInMs),
  expires_at = coalesce(:expiresAt, :now + :expiresInMs), list_group = :group, list_position = :position, value = :value
where kind = :kind and name = :name and version = :ifVersion and (expires_at is null or expires_at > :now);
