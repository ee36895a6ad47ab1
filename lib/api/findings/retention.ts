// Finds what the default retention lets pile up or cuts short.
import { warning } from '../../contract/findings.js';
import { isNamedLikeOutbox } from '../../features/outbox/index.js';
import {
  DEFAULT_HISTORY_COUNT,
  DefaultCount,
  FINISHED_STATES,
  Tracker,
} from '../../features/tracking/index.js';
import { formatAge, formatCount, formatJobs, secondsSince } from '../../internal/format.js';
import { readEach } from '../../queue/index.js';
import { aboutJobs, commandFor, type Scope } from './finding.js';
import type { Found } from './repeats.js';

const LARGE_PILE = 10_000;

export async function checkFailedPiles({ connection, counts }: Scope): Promise<Found[]> {
  return [...(await counts())].flatMap(([queue, { failed }]) => {
    if ((failed ?? 0) < LARGE_PILE || isNamedLikeOutbox(queue)) return [];
    const message = `has ${formatJobs(failed ?? 0, 'failed')}, which take up space on the server`;
    const fix =
      `retry them with ${commandFor(connection, 'failed retry --all', { queue })}, or delete them with ` +
      commandFor(connection, 'failed flush', { queue });
    return {
      ...warning(`queue ${queue}`, message, fix),
      ...aboutJobs(connection, 'failed-pile', queue, 'failed'),
    };
  });
}

export async function checkHistories({ connection, counts }: Scope): Promise<Found[]> {
  const { records } = connection.feature(Tracker);
  const limit = new DefaultCount(records);
  const queues = [...(await counts()).keys()].filter((queue) => records.hasDefaultCount(queue));
  const findingsOfQueue = async (queue: string): Promise<Found[]> => {
    const findings: Found[] = [];
    const { maxAgeSeconds } = records.historyOf(queue);
    for (const state of FINISHED_STATES) {
      const oldest = await limit.oldestOfFull(records.groupOf(queue, state));
      if (oldest === null || secondsSince(oldest) >= maxAgeSeconds) continue;
      const message =
        `keeps the statuses of ${state} jobs for only ${formatAge(secondsSince(oldest))} instead of ` +
        `${formatAge(maxAgeSeconds)}, because its history holds ${formatCount(DEFAULT_HISTORY_COUNT)} of them`;
      const fix = 'set `history.maxCount` to what the server has room for, or keep the history on SQL';
      findings.push({
        ...warning(`queue ${queue}`, message, fix),
        ...aboutJobs(connection, 'history-full', queue, state),
      });
    }
    return findings;
  };
  return (await readEach(connection, queues, findingsOfQueue)).flat();
}
