import {
  encodeEnvelope,
  InvalidQueueArgumentException,
  type QueuedJob,
  readyAfter,
} from '../contract/index.js';
import { asError } from './failure-of.js';
import type { Feature, FollowUps, HeldDelivery, Verdict } from './feature.js';
import { type CheckedPush, encodePush, type PushRequest } from './prepare-push.js';
import { assertSameTransaction } from './push-options.js';
import type { Pusher } from './pusher.js';
import { carrierOf, type TelemetryGuard } from './telemetry.js';

/** Stores the first job of a chain, with the later links in its body. Returns the ids of all links. */
export async function pushChain(pusher: Pusher, requests: readonly PushRequest[]): Promise<string[]> {
  const pushes = pusher.check(requests);
  const [first, ...later] = pushes;
  if (first === undefined) throw new InvalidQueueArgumentException('chain(): pass at least one job.');
  assertChain([first, ...later]);
  await pusher.storeOne([first, ...later], (push, span) => encodePush(push, span, later));
  return pushes.map(({ id }) => id);
}

export function assertChain(pushes: readonly [CheckedPush, ...CheckedPush[]]): void {
  const [first] = pushes;
  for (const { call, definition, uniqueKey, options } of pushes) {
    if (uniqueKey !== null) {
      throw new InvalidQueueArgumentException(
        `${call}: job ${definition.name} has a uniqueKey, but a duplicate would end the chain unnoticed. ` +
          'Remove the key, or push the job outside the chain.',
      );
    }
    if (options.runAt !== undefined && options !== first.options) {
      throw new InvalidQueueArgumentException(
        `${call}: only the first job of a chain can have runAt. Use delaySeconds, which counts from the previous job's success.`,
      );
    }
    // The later links are stored inside the first job, so they need not repeat its transaction.
    if (options.transaction !== undefined) assertSameTransaction(call, options, first.options.transaction);
  }
}

/** Continues chains: the ack of each job stores the next one. */
export class Chains implements Feature {
  readonly #telemetry: TelemetryGuard;
  readonly #now: () => number;

  constructor(telemetry: TelemetryGuard, now = (): number => Date.now()) {
    this.#now = now;
    this.#telemetry = telemetry;
  }

  afterRun(delivery: HeldDelivery, verdict: Verdict): Verdict | undefined {
    if (verdict.action !== 'succeed' || delivery.job.body.chain.length === 0) return undefined;
    const followUps = delivery.withinSpan(() => this.nextLink(delivery.job));
    return followUps && { action: 'succeed', followUps };
  }

  /** Returns the next job, with the rest of the chain in its body. This starts a span, which the caller must end. */
  nextLink(job: QueuedJob): FollowUps | undefined {
    const [link, ...chain] = job.body.chain;
    if (link === undefined) return undefined;
    // Every other field of the link is a field of the body.
    const { id, queue, priority, leaseSeconds, delaySeconds, metadata: own, ...fields } = link;
    const spans = this.#telemetry.startPush(id, link.class, queue);
    // The inherited metadata has the carrier of the previous push, which the new carrier replaces.
    const metadata = { ...job.metadata, ...carrierOf(spans.shared), ...own };
    const dueAt = link.expiresInSeconds && Math.ceil(this.#now() + delaySeconds * 1_000);
    const envelope = encodeEnvelope(
      {
        id,
        pushedAt: new Date().toISOString(),
        ...fields,
        metadata,
        chain,
        dueAt,
        readyAt: readyAfter(delaySeconds),
      },
      { leaseSeconds, priority, uniqueKey: null },
    );
    let hasEnded = false;
    return {
      jobs: [{ id, queue, ...envelope, delaySeconds, group: link.group }],
      end(error, status = 'unknown') {
        if (hasEnded) return;
        hasEnded = true;
        spans.end(error, [error === undefined ? { status: 'applied' } : { status, error: asError(error) }]);
      },
    };
  }
}
