import { createHmac, randomBytes } from 'node:crypto';
import { canBrowse } from '../../contract/index.js';
import { mayHaveSecrets, REDACTED } from '../../jobs/index.js';
import { jobIn, type QueueConnection } from '../../queue/index.js';
import { SAMPLE_SIZE } from './job-lists.js';
import { Summarizer } from './job-summary.js';

/** A short secret could be guessed from a plain hash. */
const FINGERPRINT_KEY = randomBytes(16);

/**
 * Returns a function that gives the name of a group as it may be shown. A backend lists groups without their jobs, so the
 * first jobs of the queue must tell whether a name is a sensitive argument. Without any, all are hidden. A hidden name gets a fingerprint.
 */
export async function groupLabels(
  connection: QueueConnection,
  queue: string,
): Promise<(group: string) => string> {
  const { backend, registry } = connection;
  const classes =
    registry?.()
      .definitions()
      .filter(({ args }) => mayHaveSecrets(args)) ?? [];
  if (classes.length === 0 || !canBrowse(backend)) return (group) => group;
  const unseen = new Set(
    classes.filter((each) => each.group && each.queue === queue).map(({ name }) => name),
  );
  const summarizer = new Summarizer(connection, false, false);
  const isSecret = new Map<string, boolean>();
  for (const state of ['ready', 'delayed', 'reserved'] as const)
    for (const stored of (await backend.listJobs({ queue, state, limit: SAMPLE_SIZE })).jobs) {
      const body = jobIn(stored)?.body;
      if (body?.group === undefined) continue;
      const { group } = body;
      unseen.delete(body.class);
      isSecret.set(group, isSecret.get(group) || summarizer.ofBody(queue, body, null).group !== group);
    }
  const hidesOthers =
    unseen.size > 0 ||
    (isSecret.size === 0 && classes.some((each) => each.queue === queue)) ||
    [...isSecret.values()].includes(true);
  return (group) => ((isSecret.get(group) ?? hidesOthers) ? hiddenName(group) : group);
}

export function hiddenName(group: string): string {
  return `${REDACTED} ${createHmac('sha256', FINGERPRINT_KEY).update(group).digest('hex').slice(0, 8)}`;
}
