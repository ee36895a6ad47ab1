-- name: configureRound
-- A condition that is always true, for the statement that takes the lock of a queue's groups.
-- The settings end with the transaction. They bound the wait for the lock, and how long a frozen worker can keep it. They
-- also keep the later statements on their indexes, whatever the statistics say about tables that change this fast. One
-- plan therefore fits all values.
concat(
  set_config('lock_timeout', '1s', true),
  set_config('idle_in_transaction_session_timeout', :idleMs, true),
  set_config('enable_seqscan', 'off', true),
  set_config('enable_bitmapscan', 'off', true),
  set_config('enable_sort', 'off', true),
  set_config('plan_cache_mode', 'force_generic_plan', true),
  set_config('jit', 'off', true)
) <> ''

-- name: lockRecords
-- Locks the existing records in the order of the lists, and compares their versions. owner: the change that a write is part of.
-- Each list is joined by record separators (U+001E), which needs no escaping. A null is empty.
-- The separator comes from a subquery, which hides the length of the lists.
-- The server would otherwise plan every small batch again.
-- lockWaitMs: the longest wait for a row, after which the batch is sent again in parts.
found as materialized (
  select
    owner, is_check, kind, name, given.version, updated_at, coalesce(due_at, due_after) as due_at,
    coalesce(given.expires_at, expires_after) as expires_at, list_group, list_position, coalesce(value, '') as value,
    if_version, stored.version is not null as has_row,
    if_version is not distinct from (case when stored.expires_at <= updated_at then null else stored.version end) as matches
  from (
    select
      kinetis_list(:owner)::bigint as owner, kinetis_list(:isCheck) as is_check, kinetis_list(:kind) as kind,
      kinetis_list(:name) as name, kinetis_list(:ifVersion) as if_version, kinetis_list(:version) as version,
      kinetis_list(:dueAt)::bigint as due_at, now + kinetis_list(:dueInMs)::bigint as due_after,
      kinetis_list(:expiresAt)::bigint as expires_at, now + kinetis_list(:expiresInMs)::bigint as expires_after,
      kinetis_list(:group) as list_group, kinetis_list(:position)::bigint as list_position, kinetis_list(:value) as value,
      now as updated_at
    from (select kinetis_now() as now, e'\x1e' as separator, set_config('lock_timeout', :lockWaitMs::text, true) offset 0) as once
  ) as given
  left join lateral (
    select version, expires_at from kinetis_queue_state_records where kind = given.kind and name = given.name for update
  ) as stored on true
)

-- name: createRecords
-- Inserts the other records of `accepted`, in order. It fails if another connection has just created one of them.
insert into kinetis_queue_state_records (kind, name, version, updated_at, due_at, expires_at, list_group, list_position, value)
select kind, name, version, updated_at, due_at, expires_at, list_group, list_position, value
from accepted where not has_row and version is not null

-- name: replaceRecords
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

-- name: removeRecords
-- A write of `accepted` that has no version deletes its record.
removed as (
  delete from kinetis_queue_state_records as records
  using accepted
  where accepted.version is null and is_check is null and records.kind = accepted.kind and records.name = accepted.name
)

-- name: storeUniformJobs
-- Stores one job, or several that differ only in id and body, in the order of the lists. None has a unique key.
-- state: 0 (ready) or 1 (delayed). A list of bodies has a record separator (U+001E) before each.
insert into kinetis_queue_jobs (@include newJobColumns, stored_at, body)
select
  /*if several: unnest */ (:id::text /*if several: [] */),
  :queue::text, :state::smallint, clock.now + :delayMs::bigint, :rank::integer, :v::bigint, :serial::bigint,
  :attempts::bigint, :deferrals::bigint, :graceRounds::bigint, :leaseSeconds::double precision, :priority::integer, clock.now,
  /*if several: unnest((string_to_array( */ :body::text /*if several: , e'\x1e'))[2:]) */
from (select kinetis_now() as now offset 0) as clock

-- name: notifyWorkers
-- Notifies the workers of `queue` at the commit. It sends nothing while the server's notification queue is nearly full, because
-- that would fail the commit. Transactions that notify commit one at a time, each with its own wait for the disk. So with
-- `mayYield`, it leaves the notification to the caller while another push has one, and returns 'yielded' (ADR 0053).
case
  when queue is null or pg_notification_queue_usage() >= 0.9 then ''
  when :mayYield::integer = 1 and not pg_try_advisory_xact_lock(hashtext('kinetis notifies')) then 'yielded'
  else pg_notify(:channel, queue)::text
end

-- name: leaseJob
-- The assignments that lease a job without a group. leaseSeconds: the lease of a job that has none of its own.
state = 2,
token = :token,
serial = kinetis_next_serial(),
due_at = (select kinetis_now()) + round(
  1000 * case when lease_seconds > 0 and lease_seconds < 1e12 then lease_seconds else :leaseSeconds end
)::bigint

-- name: claimLease
-- The assignment that stores a worker's claim with the first lease of a job that may be lazy (ADR 0094). On MySQL it must
-- precede that of the serial.
claim = case when v = 2 and serial < 2 then :leaseClaim else claim end

-- name: keepOutcomes
-- Appends the outcomes of the acks in `gone` on PostgreSQL. The lists have an entry for each ack with an outcome.
-- keptValue: the values, with a record separator (U+001E) before each.
kept as (
  insert into kinetis_queue_outcomes (finished_at, expires_at, id, queue, value)
  select finished_at, (select kinetis_now()) + kept_ms, id, queue, value
  from unnest(
    (select :keptSeq::bigint[]), (select :finishedAt::bigint[]), (select :keptMs::bigint[]), (select :keptId::uuid[]),
    (select (string_to_array(:keptValue, e'\x1e'))[2:])
  ) as given (seq, finished_at, kept_ms, id, value)
  join gone using (seq)
  on conflict do nothing
)

-- name: isGivenOutcome
-- Takes the values of `textList()`. Each text must be an id.
/*if postgresql: id = any ((select :texts::text[]::uuid[])::uuid[]) */ /*if sqlite mysql: kinetis_is_given(id) */

-- name: isLeased
-- Whether a job of the queue is reserved and has no group. `is true` keeps the condition from choosing an index.
(queue = :queue and state = 2 and due_at < kinetis_group_ready()) is true

-- name: indexedLeases
-- Returns reserved jobs without a group. Their index also has the delayed jobs, so it is read to its end only if the queue's
-- row does not list them (ADR 0042). Its first entries are always read, for the jobs of workers that do not have the limit yet.
-- The subquery hides their number from the planner, which would otherwise sort all entries when it estimates that they are few.
select seq from (
  select seq, state from kinetis_queue_jobs
  where queue = :queue and queue between (select :queue) and (select :queue) and state > 0 and due_at < kinetis_group_ready()
  order by due_at
  limit (select 100)
) as earliest
where state = 2
union
select seq from kinetis_queue_jobs
where
  own.held_by is null and queue = :queue and queue between (select :queue) and (select :queue)
  and state > 0 and state = 2 and due_at < kinetis_group_ready()

-- name: newestJobs
-- The jobs of all queues after a position. kind: `ready`, `grouped` as in `probe`, or null for any other job.
select
  seq, queue, rank,
  case
    when state = 0 then 'ready'
    when state = 2 and due_at between kinetis_group_ready() and kinetis_group_timed() then 'grouped'
  end as kind
from kinetis_queue_jobs
/*if mysql: force index (primary) where seq > :after */
/*if postgresql: where seq between (select :after::bigint + 1) and (select 9007199254740991) */
order by seq
limit kinetis_limit()

-- name: inboxColumns
-- The columns of a row of the inbox. Oversized texts are cut or left out, and SQLite's bytes are read as text.
/*if postgresql:
  id, name, queue, priority, inserted_at, grace_from, kinetis_now() as now, octet_length(args) as bytes,
  case when octet_length(args) <= :maxBytes then args end as args, extract(epoch from run_at) as run_at,
  left(unique_key, :maxLength) as unique_key, left(metadata, :maxLength) as metadata, left(on_duplicate, :maxLength) as policy */
/*if mysql:
  cast(id as char) as id, rtrim(name) as name, queue, priority, unix_timestamp(inserted_at) * 1000 as inserted_at, grace_from,
  kinetis_now() as now, length(args) as bytes, if(length(args) <= :maxBytes, args, null) as args,
  unix_timestamp(run_at) as run_at, left(unique_key, :maxLength) as unique_key, left(metadata, :maxLength) as metadata,
  on_duplicate as policy */
/*if sqlite:
  cast(id as text) as id, inserted_at, grace_from, kinetis_now() as now, length(cast(args as blob)) as bytes,
  substr(cast(name as text), 1, :maxLength) as name, substr(cast(queue as text), 1, :maxLength) as queue,
  iif(length(cast(args as blob)) <= :maxBytes, cast(args as text), null) as args, unixepoch(run_at, 'subsec') as run_at,
  substr(cast(priority as text), 1, :maxLength) as priority,
  substr(cast(unique_key as text), 1, :maxLength) as unique_key, substr(cast(metadata as text), 1, :maxLength) as metadata,
  substr(cast(on_duplicate as text), 1, :maxLength) as policy */

-- name: isUnknownInboxRow
-- A row of the inbox that has none of the names, and whose grace is over or has not begun. If a worker that has its class has
-- postponed it, that worker gets a minute to try it again.
grace_from <= kinetis_now() - :graceMs and retry_at <= kinetis_now() - 60000
and /*if postgresql: name <> all ((select :names::text[])::text[]) */ /*if mysql: (name in (:names)) is not true */
/*if sqlite: name not in (select value from json_each(:givenNames) as given) */

-- name: requeueFailed
-- Copies failed jobs to their queues. Their counters start again, and their serials continue. The caller adds the `from` clause.
insert into kinetis_queue_jobs (@include newJobColumns, unique_key, stored_at, body)
select
  id, queue, 0, kinetis_now(), priority, v, kinetis_next_serial(), 0, 0, 0, lease_seconds, priority, unique_key,
  kinetis_now(), body

-- name: isAmongOldestFailed
-- Whether a failed job is among the `limit` oldest ones of its queue. The range of queues is explained in `failedEnds`.
seq = any (array(
  select seq from kinetis_queue_failed_jobs where queue >= :queue and queue <= :queue order by queue, seq limit kinetis_limit()
))

-- name: isFailedInboxRow
-- A failed job that holds a row of the inbox. lib/backends/sql/inbox/failed-rows.ts writes its body. An oversized row has
-- version 0, with which any other job would have failed as undecodable.
(case when v = 0 then cause <> 'undecodable' else substr(body, 1, 11) = '{"inboxRow"' end)

-- name: mayHaveGroup
-- A failed job whose body must be decoded to find its group. A grouped job has version 2, and its body may be stored as base64.
(case when v = 2 then body like '%"group"%' or body like 'base64%' else false end)

-- name: lockedFailedColumns
-- What a retry reads of a failed job.
seq, id, queue, v, serial, lease_seconds, priority, unique_key, @include isFailedInboxRow as is_inbox_row,
case when @include mayHaveGroup then body end as body

-- name: failedBody
-- The body of a failed job, without the arguments of a large or an oversized row of the inbox. A few of those would fill the heap.
case
  when v = 0 and cause <> 'undecodable' then ''
  when v = -1 and cause <> 'undecodable'
    then /*if postgresql: split_part(body, chr(10), 1) */ /*if sqlite: substr(body, 1, instr(body, char(10)) - 1) */
    /*if mysql: substring_index(body, char(10 using utf8mb4), 1) */
  else body
end

-- name: listedColumns
-- The columns with which a lookup or a list of jobs begins.
id, queue, v, serial, attempts, deferrals, grace_rounds, lease_seconds, priority, rank, unique_key

-- name: bodyBytes
-- The size of a job's stored body.
/*if sqlite: length(cast(jobs.body as blob)) */ /*if postgresql mysql: octet_length(jobs.body) */

-- name: scannedColumns
-- The columns of `findJobs`, and the size of the body. A body of more than `inlineBytes` is null.
@include listedColumns, seq, due_at, state, token, kinetis_now() as now, @include bodyBytes as bytes,
case when @include bodyBytes <= :inlineBytes then jobs.body end as body

-- name: failedColumns
-- The columns with which a failed job is read.
seq, id, queue, v, serial, attempts, deferrals, grace_rounds, lease_seconds, priority, unique_key, cause, error, message,
stack, failed_at, @include failedBody as body

-- name: newJobColumns
-- The columns with which every insert of jobs begins.
id, queue, state, due_at, rank, v, serial, attempts, deferrals, grace_rounds, lease_seconds, priority

-- name: insertFailed
-- The caller adds the `select`.
insert into kinetis_queue_failed_jobs (
  id, queue, v, serial, attempts, deferrals, grace_rounds, lease_seconds, priority, unique_key, body, cause, error,
  message, stack, failed_at
)

-- name: insertRecord
-- Inserts one record on MySQL or SQLite.
insert into kinetis_queue_state_records (kind, name, version, updated_at, due_at, expires_at, list_group, list_position, value)
values (
  :kind, :name, :version, :now, coalesce(:dueAt, :now + :dueInMs), coalesce(:expiresAt, :now + :expiresInMs), :group,
  :position, :value
)

-- name: makeJobReady
-- The assignments of `promote`. Their order matters on MySQL, where each sees those before it.
-- An invalid counter is left as it is, so that the decoder rejects it.
attempts = case when state = 2 and attempts between 0 and 9007199254740990 then attempts + 1 else attempts end,
serial = kinetis_next_serial(),
rank = case when state = 2 then priority else rank end,
token = null,
state = 0

-- name: reservedColumns
-- What a reserve returns on PostgreSQL. The integers share a column, because each one costs both the server and the driver time.
concat_ws(',', seq, rank, v, serial, attempts, deferrals, grace_rounds, priority) as numbers,
queue, lease_seconds, unique_key, body

-- name: heldUntil
-- When the hold of the group of the row `turns` ends, or null if it has none. holds: see holdsOf().
select holds.due_at from kinetis_queue_groups holds /*if mysql: force index (primary) */
where holds.group_name = turns.group_name and /*if postgresql: (holds.queue = :holds) is true */ /*if mysql sqlite: holds.queue = :holds */

-- name: holderRetryInMs
-- How long the job that holds the ordered group of the row `turns` is still delayed. `+ 0` keeps the planner on the id.
select jobs.due_at - kinetis_group_timed() - kinetis_now()
from kinetis_queue_jobs jobs /*if mysql: force index (kinetis_queue_jobs_id) */
where id = turns.held_by and jobs.queue = turns.queue and jobs.group_name = turns.group_name and group_state + 0 = 1
limit 1

-- name: queueTables
-- PostgreSQL's tables, by their names after the prefix. `relation` is null for one that is missing.
(
  values
    ('jobs', to_regclass('kinetis_queue_jobs')), ('failed_jobs', to_regclass('kinetis_queue_failed_jobs')),
    ('paused_queues', to_regclass('kinetis_queue_paused_queues')), ('schema', to_regclass('kinetis_queue_schema')),
    ('state_records', to_regclass('kinetis_queue_state_records')), ('groups', to_regclass('kinetis_queue_groups')),
    ('group_arrivals', to_regclass('kinetis_queue_group_arrivals')), ('inbox', to_regclass('kinetis_queue_inbox')),
    ('outcomes', to_regclass('kinetis_queue_outcomes'))
) as tables (table_name, relation)

-- name: serverId
-- Identifies a database of PostgreSQL until its server restarts. It begins with the database's name. A copy that has taken that name
-- has another oid, which is part of each path. Some hosts hide pg_database. No setting of a session changes how these values are written.
concat_ws(' ',
  encode(convert_to(current_database(), current_setting('server_encoding')), 'hex'),
  extract(epoch from pg_postmaster_start_time())::numeric, current_setting('port'),
  pg_relation_filepath('pg_class')
)

-- name: pollFacts
-- The columns of PostgreSQL's polls that table-guard.ts watches. `policies` is null unless row-level security applies to this user.
(select @include serverId) as server,
(
  select string_agg(concat(table_name, (select string_agg(xmin::text, ',' order by oid) from pg_policy where polrelid = relation)), ' ')
  from @include queueTables
  where row_security_active(relation)
) as policies
