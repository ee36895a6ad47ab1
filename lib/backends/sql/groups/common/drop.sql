-- Deletes the rows of groups that have nothing left to remember. groups: their names. given: the same as JSON.
delete from kinetis_queue_groups
where
  /*if postgresql: group_name = any (:groups::text[]) and (queue = :queue) is true */
  /*if sqlite: group_name in (select value from json_each(:given)) and +queue = :queue */;
