import type { Mark } from '../../contract/index.js';
import { partsOf } from '../../internal/batcher.js';
import type { SqlDialect } from './dialects/sql-dialect.js';
import { all, run, seqList, textList } from './dialects/statement.js';
import type { SqlSession } from './executor/sql-executor.js';
import { seqsOf } from './job-row.js';
import { MAX_REMOVALS } from './remove-jobs.js';

/** Marks the messages that still have their serials, and returns their ids. It must run in a transaction. */
export async function markJobs(
  session: SqlSession,
  { sql }: SqlDialect,
  marks: readonly Mark[],
): Promise<ReadonlySet<string>> {
  const marked = new Set<string>();
  for (const part of partsOf(marks, MAX_REMOVALS)) {
    const byId = new Map(part.map((mark) => [mark.id, mark]));
    // A worker's own mark changes nothing. The new record that this transaction holds keeps the job from ending elsewhere.
    const find = part.every(({ isOwn }) => isOwn) ? sql.serialsOf : sql.lockToMark;
    const rows = (await all(session, find, textList([...byId.keys()]))).filter((row) => {
      const mark = byId.get(String(row['id']));
      if (mark?.isUnclaimed && row['claim']) return false;
      return mark?.queue === String(row['queue']) && mark.serial === Number(row['serial']);
    });
    const changed = rows.filter((row) => !byId.get(String(row['id']))?.isOwn);
    if (changed.length > 0) await run(session, sql.mark, seqList(seqsOf(changed)));
    for (const row of rows) marked.add(String(row['id']));
  }
  return marked;
}
