-- name: list
-- Returns the records of a group that follow a position and a name, in order.
-- On MySQL, a row comparison would not use the index. The redundant ranges are explained in `nextDue`.
select name, version, value, updated_at, kinetis_now() as now, list_position
from kinetis_queue_state_records /*if mysql: force index (kinetis_queue_state_records_list) */
where
  kind = :kind and list_group = :group
  /*if sqlite postgresql: and (list_position, name) > (:position, :name) */
  /*if mysql: and (list_position > :position or (list_position = :position and name > :name)) */
  /*if postgresql: and list_group between :group and :group and kind between :kind and :kind */
  and (expires_at is null or expires_at > kinetis_now())
order by list_position /*if reversed: desc */, name /*if reversed: desc */
limit :limit /*if sliced: offset :offset */;

-- name: listBefore
-- Like `list`, for the records that precede a position and a name, last first.
select name, version, value, updated_at, kinetis_now() as now, list_position
from kinetis_queue_state_records /*if mysql: force index (kinetis_queue_state_records_list) */
where
  kind = :kind and list_group = :group
  /*if sqlite postgresql: and (list_position, name) < (:position, :name) */
  /*if mysql: and (list_position < :position or (list_position = :position and name < :name)) */
  /*if postgresql: and list_group between :group and :group and kind between :kind and :kind */
  and (expires_at is null or expires_at > kinetis_now())
order by list_position desc, name desc
limit :limit;

-- name: listPlaces
-- Like `list`, for the places alone. It includes those of expired records.
select list_position, name
from kinetis_queue_state_records /*if mysql: force index (kinetis_queue_state_records_list) */
where
  kind = :kind and list_group = :group
  /*if postgresql: and list_group between :group and :group and kind between :kind and :kind */
order by list_position /*if reversed: desc */, name /*if reversed: desc */
limit :limit;

-- name: listGroups
-- Returns the records of several groups, those of each group in order.
select list_group, name, version, value, updated_at, kinetis_now() as now
from kinetis_queue_state_records
  /*if sqlite: indexed by kinetis_queue_state_records_list */ /*if mysql: force index (kinetis_queue_state_records_list) */
where kind = :kind and kinetis_is_given(list_group) and (expires_at is null or expires_at > kinetis_now())
order by list_group, list_position, name
limit :limit;

-- name: nextKind
-- Returns the kind that follows a kind, or no row.
select kind from kinetis_queue_state_records where kind > :kind order by kind limit 1;

-- name: scan
-- Returns the records of a kind that follow a name, in order. Leaving out the expired ones here would make a page's cost unbounded.
select name, version, value, updated_at, expires_at, list_group, kinetis_now() as now
from kinetis_queue_state_records /*if mysql: force index (primary) */
where kind = :kind and name > :name
order by name
limit :limit;

-- name: findNames
-- Returns those of the names that have a record. Some clients of MySQL cannot read a binary collation as text.
-- On PostgreSQL, `xmax` leaves out a row that an old snapshot shows although another transaction has deleted it.
select /*if mysql: convert(name using utf8mb4) as */ name from kinetis_queue_state_records
where kind = :kind and kinetis_is_given(name) /*if postgresql: and xmax = 0 */;

-- name: count
-- Counts the records of a group, including expired ones.
select count(*) as records from kinetis_queue_state_records where kind = :kind and list_group = :group;

-- name: countGroups
-- Counts up to `limit` records of several groups. PostgreSQL would sort all of them if it compared with the whole list at once.
select count(*) as records from (
  select 1 as one from /*if postgresql: unnest(:texts::text[]) as given (wanted), lateral (select 1 from */
    kinetis_queue_state_records
    /*if sqlite: indexed by kinetis_queue_state_records_list */ /*if mysql: force index (kinetis_queue_state_records_list) */
  where kind = :kind and (expires_at is null or expires_at > kinetis_now())
    /*if sqlite mysql: and kinetis_is_given(list_group) */
    /*if postgresql: and list_group = wanted order by list_position limit kinetis_limit()) as of_group */
  limit kinetis_limit()
) as counted;

-- name: nextDue
-- Returns the clock and the earliest due time of a kind, without a lock. Result: now, due_at, is_read_only.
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
) as due_at, kinetis_is_read_only() as is_read_only;

-- name: findDue
-- Returns the records of a kind that became due first, without a lock. PostgreSQL's `lease` explains the subqueries.
select name, version, value, updated_at, kinetis_now() as now
from kinetis_queue_state_records
where
  kind = :kind and due_at between (select -9007199254740991) and (select kinetis_now())
  and (expires_at is null or expires_at > kinetis_now())
order by due_at
limit (select cast(:limit as bigint));

-- name: firstExcess
-- Returns the place of the first record that a group must not keep, or no row. It reads at most `keep` + 1 index entries.
-- The redundant ranges are explained in `nextDue`.
select list_position, name from kinetis_queue_state_records
where
  kind = :kind and list_group = :group /*if postgresql: and list_group between :group and :group
  and list_position between (select -9007199254740991) and (select 9007199254740991) */
order by list_position, name
limit 1 offset :keep;

-- name: findExpired
-- Returns the records that expired first, without a lock.
select kind, name from kinetis_queue_state_records where expires_at <= kinetis_now() order by expires_at limit :limit;
