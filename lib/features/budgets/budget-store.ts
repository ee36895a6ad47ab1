import { hash } from 'node:crypto';
import type { BudgetWait } from '../../contract/index.js';
import { Batcher } from '../../internal/batcher.js';
import { formatAge, formatJobs } from '../../internal/format.js';
import type { QueueConnection } from '../../queue/index.js';
import { isAhead, Records, type RecordView } from '../../state/index.js';
import {
  type Bucket,
  type BudgetRecord,
  budgetRecordType,
  msUntilAllCovered,
  refilled,
  waitsIn,
} from './budget-record.js';

/** Returns undefined to leave the record as it is. */
type Change = (record: BudgetRecord) => BudgetRecord | undefined;

interface Request {
  readonly bucket: Bucket;
  readonly change: Change | undefined;
}

/** A budget at the time of a request. `waits` has the milliseconds that are left for each waiting call. */
export interface BudgetState {
  readonly createdAt: number;
  readonly now: number;
  readonly waits: ReadonlyMap<string, number>;
}

/** The records of one connection's budgets. The calls of one tick share a read and a write of each. */
export class BudgetStore {
  readonly #records: Records<BudgetRecord>;
  readonly #requests = new Batcher<Request, Promise<BudgetState>>({
    send: async (requests) => {
      const byId = Map.groupBy(requests, ({ bucket }) => idOf(bucket));
      const states = new Map([...byId].map(([id, own]) => [id, this.#apply(id, own)]));
      return requests.map(({ bucket }) => states.get(idOf(bucket)) as Promise<BudgetState>);
    },
  });

  constructor(connection: QueueConnection) {
    this.#records = new Records(() => connection.state('A budget'), budgetRecordType(connection.storedName));
  }

  /** Without `change`, it only reads. A change that throws may have been applied. */
  async request(bucket: Bucket, change?: Change): Promise<BudgetState> {
    return this.#requests.add({ bucket, change });
  }

  /** Returns the budget of a queue if jobs wait for it, and then up to `groups` budgets of its groups. */
  async waitsOf(queue: string, groups: number): Promise<BudgetWait[]> {
    const [own, { views }] = await Promise.all([
      this.waitOf(queue, null),
      this.#records.list(queue, groups + 1),
    ]);
    const ofGroups = views.flatMap((view) => (view.value?.group && waitIn(view)) || []);
    return [...(own ? [own] : []), ...ofGroups.slice(0, groups)];
  }

  async waitOf(queue: string, group: string | null): Promise<BudgetWait | null> {
    return waitIn(await this.#records.read(idOf({ queue, group })));
  }

  async #apply(id: string, requests: readonly Request[]): Promise<BudgetState> {
    const { bucket } = requests[0] as Request;
    const { value, now } = await this.#records.update(id, (stored, view) => {
      let record = refilled(stored, bucket, view.now);
      const unchanged = record;
      for (const { change } of requests) record = change?.(record) ?? record;
      // A time from a clock that has gone back would stop the refill.
      return record !== unchanged || isAhead(stored?.at ?? 0, view.now) ? record : undefined;
    });
    // Workers with different sizes must agree on who is covered, so a reader goes by the stored size.
    const record = refilled(value, value === null ? bucket : bucketOf(value), now);
    return { createdAt: record.createdAt, now, waits: waitsIn(record) };
  }
}

export function describeBudgetWait({ group, jobIds, waitSeconds }: BudgetWait, label = group): string {
  const jobs = `${formatJobs(jobIds.length, 'running')} ${jobIds.length === 1 ? 'waits' : 'wait'}`;
  const owner = group === null ? 'the queue' : `the group "${label}"`;
  return `${jobs} for the budget of ${owner}, for up to ${formatAge(waitSeconds)}`;
}

/** A group can have characters that the name of a record cannot. */
function idOf({ queue, group }: Pick<Bucket, 'queue' | 'group'>): string {
  return group === null ? queue : `${queue}:${hash('sha256', group).slice(0, 32)}`;
}

function bucketOf({ queue, group, max, perSeconds }: BudgetRecord): Bucket {
  return { queue, group, max, perSeconds };
}

function waitIn({ value, now }: RecordView<BudgetRecord>): BudgetWait | null {
  const record = value && refilled(value, bucketOf(value), now);
  if (!record?.waiting.length) return null;
  return {
    group: record.group,
    jobIds: [...new Set(record.waiting.map(([id]) => id.slice(0, id.lastIndexOf(':'))))],
    waitSeconds: Math.ceil(msUntilAllCovered(record) / 1_000),
  };
}
