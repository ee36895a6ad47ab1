/** A database's clock cannot be advanced, so these statements move every stored time back instead. */
export function advanceStatements(seconds: number): string[] {
  const ms = Math.round(seconds * 1_000);
  return [
    `update kinetis_queue_jobs set due_at = due_at - ${ms}, stored_at = stored_at - ${ms}`,
    `update kinetis_queue_groups set due_at = due_at - ${ms}, full_at = full_at - ${ms}, paused_until = paused_until - ${ms}`,
  ];
}

export const RESET_STATEMENTS = ['jobs', 'groups', 'group_arrivals', 'outcomes'].map(
  (table) => `delete from kinetis_queue_${table}`,
);
