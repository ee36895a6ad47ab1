-- A write of `accepted` that has no version deletes its record.
removed as (
  delete from kinetis_queue_state_records as records
  using accepted
  where accepted.version is null and is_check is null and records.kind = accepted.kind and records.name = accepted.name
)
