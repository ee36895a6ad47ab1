import type {
  ConsumeOptions,
  Consumption,
  FailedJobsPage,
  FailedJobsQuery,
  NewJob,
  ReservedItem,
  SettleOutcome,
  Settlement,
  StoreOutcome,
} from '../../../lib/contract/index.js';
import type { Delivery } from './channel.js';
import { LimitedBackend } from './limited-backend.js';

const APPLIED = { status: 'applied' } as const;

/** Acknowledges the original although the broker did not confirm its replacement. */
class LosesTheOriginal extends LimitedBackend {
  protected override async returnOriginal({ inner }: Delivery): Promise<void> {
    await this.inner.settle([{ operation: 'ack', receipt: inner, followUps: [] }]);
  }
}

/** Treats an unconfirmed publish as stored. */
class TrustsThePublish extends LimitedBackend {
  override async store(jobs: readonly NewJob[]): Promise<readonly StoreOutcome[]> {
    return (await super.store(jobs)).map((outcome) => (outcome.status === 'unknown' ? APPLIED : outcome));
  }
}

/** Sends the settlement of a closed channel over the one that is open now. */
class SettlesOnAnyChannel extends LimitedBackend {
  override settle(settlements: readonly Settlement[]): Promise<readonly SettleOutcome[]> {
    const closed = settlements.filter(({ receipt }) => (receipt as Delivery).channel.closed);
    return closed.length === 0 ? super.settle(settlements) : Promise.resolve(closed.map(() => APPLIED));
  }
}

/** Never reports that a delivery was lost with its channel. */
class KeepsQuietAboutLosses extends LimitedBackend {
  override async reserve(queues: readonly string[], limit: number): Promise<readonly ReservedItem[]> {
    const items = await super.reserve(queues, limit);
    return items.map((item) => ({ ...item, lost: new AbortController().signal }));
  }
}

/** Ignores the prefetch limit. */
class IgnoresPrefetch extends LimitedBackend {
  override consume(queue: string, options: ConsumeOptions): Promise<Consumption> {
    return super.consume(queue, { ...options, prefetch: options.prefetch + 10 });
  }
}

/** Lists the newest of a store that it can only read from the oldest on. */
class ScansBackwards extends LimitedBackend {
  override async listFailed(query: FailedJobsQuery): Promise<FailedJobsPage> {
    const { jobs } = await super.listFailed({ ...query, limit: 1_000 });
    return { jobs: jobs.toReversed().slice(0, query.limit), cursor: null };
  }
}

/** Uses the status of the whole batch and ignores a rejected entry. */
class ForgetsRefusedEntries extends LimitedBackend {
  override async store(jobs: readonly NewJob[]): Promise<readonly StoreOutcome[]> {
    return (await super.store(jobs)).map((outcome) => (outcome.status === 'refused' ? APPLIED : outcome));
  }

  override async settle(settlements: readonly Settlement[]): Promise<readonly SettleOutcome[]> {
    const outcomes = await super.settle(settlements);
    return outcomes.map((outcome) => (outcome.status === 'refused' ? APPLIED : outcome));
  }
}

/** Returns outcomes in the order of the response, which lists successful entries first. */
class MixesUpEntries extends LimitedBackend {
  override async store(jobs: readonly NewJob[]): Promise<readonly StoreOutcome[]> {
    return (await super.store(jobs)).toSorted((a, b) => a.status.localeCompare(b.status));
  }
}

export interface LimitedMutant {
  readonly Backend: typeof LimitedBackend;
  /** Cases that must fail on it; others may. */
  readonly caughtBy: readonly string[];
}

export const rabbitmqMutants: { readonly [what: string]: LimitedMutant } = {
  'loses the original when its replacement is not confirmed': {
    Backend: LosesTheOriginal,
    caughtBy: ['silence: a release whose request is lost is unknown, and the job comes again'],
  },
  'takes an unconfirmed publish for a stored job': {
    Backend: TrustsThePublish,
    caughtBy: ['silence: a push whose request is lost rejects, and never as if nothing had been sent'],
  },
  'answers for a closed channel as if it were open': {
    Backend: SettlesOnAnyChannel,
    caughtBy: ['lost: ack after its channel was closed is stale and reaches nobody'],
  },
  'never tells that a delivery is lost': {
    Backend: KeepsQuietAboutLosses,
    caughtBy: ['lost: a delivery whose channel was closed is told so, and comes again'],
  },
  'sends more than the prefetch': {
    Backend: IgnoresPrefetch,
    caughtBy: ['consume: never more come than the prefetch, until one is settled'],
  },
  'scans failed jobs from the newest on': {
    Backend: ScansBackwards,
    caughtBy: ['failed: failed jobs are read from the oldest on, without pages'],
  },
};

export const sqsMutants: { readonly [what: string]: LimitedMutant } = {
  'forgets an entry of a batch that failed in part': {
    Backend: ForgetsRefusedEntries,
    caughtBy: [
      'refusal: pushMany() answers for each entry when one is refused',
      'refusal: a settlement that is refused is named, and the others of its batch are applied',
    ],
  },
  'mixes up the entries of a batch that failed in part': {
    Backend: MixesUpEntries,
    caughtBy: ['refusal: pushMany() answers for each entry when one is refused'],
  },
};
