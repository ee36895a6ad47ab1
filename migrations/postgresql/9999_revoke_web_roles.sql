-- Kinetis Queue, PostgreSQL 13 or later. This file is not a schema version. Run it after the others, whichever of them you run,
-- as the owner of the tables. It may be run again, also while workers run.
--
-- Supabase gives its web clients the roles anon and authenticated, and grants them everything on new objects in public. This
-- revokes those permissions. It leaves a table with row-level security alone, and changes nothing without those roles.
-- Many tools split a script at semicolons, whatever quotes they are in, so those of the block are written as \x3b.

select pg_advisory_xact_lock(hashtext('kinetis_queue_schema'));

do E'declare
  roles oid[] := array_remove(array[to_regrole($$anon$$), to_regrole($$authenticated$$)], null)\x3b
  names text := array_to_string(roles::regrole[], $$, $$)\x3b
  tables oid[] := array(
    select oid from pg_class
    where not relrowsecurity and pg_has_role(relowner, $$usage$$) and oid in (
      to_regclass($$kinetis_queue_jobs$$), to_regclass($$kinetis_queue_failed_jobs$$),
      to_regclass($$kinetis_queue_paused_queues$$), to_regclass($$kinetis_queue_schema$$),
      to_regclass($$kinetis_queue_state_records$$), to_regclass($$kinetis_queue_groups$$),
      to_regclass($$kinetis_queue_group_arrivals$$), to_regclass($$kinetis_queue_inbox$$),
      to_regclass($$kinetis_queue_outcomes$$)
    )
  )\x3b
  target text\x3b
begin
  if cardinality(roles) = 0 then return\x3b end if\x3b
  for target in
    select oid::regclass::text from pg_class
    where
      oid = any (tables || array(
        select objid from pg_depend
        where refclassid = $$pg_class$$::regclass and refobjid = any (tables) and classid = refclassid and deptype = $$i$$
      ))
      and exists (
        select from (select relacl union all select attacl from pg_attribute where attrelid = pg_class.oid) as lists (acl), aclexplode(acl)
        where grantee = any (roles)
      )
  loop
    execute concat($$revoke all on $$, target, $$ from $$, names, $$ cascade$$)\x3b
  end loop\x3b
  -- Everyone may call a new function, which includes those roles. The trigger fires without that permission.
  for target in
    select oid::regprocedure::text from pg_proc
    where
      oid = to_regprocedure($$kinetis_queue_inbox()$$) and to_regclass($$kinetis_queue_inbox$$) = any (tables)
      and pg_has_role(proowner, $$usage$$)
      and exists (select from unnest(roles) as web (id) where has_function_privilege(web.id, pg_proc.oid, $$execute$$))
  loop
    execute concat($$revoke all on function $$, target, $$ from public, $$, names, $$ cascade$$)\x3b
  end loop\x3b
end';
