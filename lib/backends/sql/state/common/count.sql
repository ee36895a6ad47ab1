-- Counts the records of a group, including expired ones.
select count(*) as records from kinetis_queue_state_records where kind = :kind and list_group = :group;
