-- Returns the quoted name of the schema in which this connection finds the table, or no row.
select relnamespace::regnamespace::text as name from pg_class
where oid = to_regclass(concat('"' || :schema::text || '".', :table::text));
