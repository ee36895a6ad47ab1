-- Returns the queue's tables that MariaDB's PUBLIC role can use, as far as this user may see the grants of others.
-- Result: grantee, table_name.
select distinct 'PUBLIC' as grantee, ours.table_name as table_name
from information_schema.tables as ours
join (
  select grantee, privilege_type, '%' as in_schema, null as on_table from information_schema.user_privileges
  union all
  select grantee, privilege_type, table_schema, null from information_schema.schema_privileges
  union all
  select grantee, privilege_type, table_schema, table_name from information_schema.table_privileges
  union all
  select grantee, privilege_type, table_schema, table_name from information_schema.column_privileges
) as grants on ours.table_schema like grants.in_schema and ours.table_name = coalesce(grants.on_table, ours.table_name)
where
  ours.table_schema = coalesce(:schema, database()) and ours.table_name in (:tables)
  and grants.grantee = '''PUBLIC''@''''' and grants.privilege_type in ('SELECT', 'INSERT', 'UPDATE', 'DELETE', 'DROP')
order by 2;
