-- Returns the clock and the earliest due time of a kind, without a lock. Result: now, due_at.
-- PostgreSQL's range excludes nothing. After a vacuum under an old snapshot has recorded the table as empty, it keeps the ordered
-- index scan cheaper for the planner than reading and sorting the whole kind.
select kinetis_now() as now, (
  select due_at from kinetis_queue_state_records
  where
    kind = :kind /*if sqlite mysql: and due_at is not null */
    /*if postgresql: and due_at between (select -9007199254740991) and (select 9007199254740991) */
    and (expires_at is null or expires_at > kinetis_now())
  order by due_at
  limit 1
) as due_at;
