import { ok, warning } from '../../contract/findings.js';
import { settingOf } from '../../contract/index.js';
import {
  checkInboxSecurity,
  countInbox,
  describeRows,
  failedRowsNote,
  sumOfRows,
} from '../../features/inbox/index.js';
import { outboxOf } from '../../features/outbox/index.js';
import type { HealthFinding, Scope } from './finding.js';

const MAX_LISTED_QUEUES = 10;
const FIX =
  "check that a worker with `inbox: true` runs and has the job's class. A row with an unknown job name stays until such a worker " +
  'watches the row\'s queue, or "default" if it has none. A lock can also hold rows back. Look for inbox.postponed and ' +
  "inbox.failing in the workers' logs";

type InboxScope = Pick<Scope, 'connection' | 'named' | 'waitedSeconds'>;

export async function checkInbox(scope: InboxScope): Promise<HealthFinding[]> {
  const [findings, security] = await Promise.all([checkRows(scope), checkInboxSecurity(scope.connection)]);
  if (security === null) return findings;
  const hasLateRows = findings.some(({ level }) => level !== 'ok');
  // The policies may hold back the workers although they do not restrict this user, such as the table's owner.
  if (security.level === 'ok') return hasLateRows ? [...findings, { ...security, cause: 'inbox' }] : findings;
  // A count that the policies may have cut short is no good news.
  return [{ ...security, cause: 'inbox' }, ...(hasLateRows ? findings : [])];
}

/** Each queue gets its own finding, because a user of the dashboard may see only some queues. */
async function checkRows({ connection, named, waitedSeconds }: InboxScope): Promise<HealthFinding[]> {
  const inbox = await countInbox(connection, named);
  if (inbox === null) return [];
  const total = `on "${inbox.connection}" has ${describeRows(inbox)}`;
  if (inbox.option === 'off') {
    const { backend } = outboxOf(connection) ?? connection;
    const message = `${total}, but the option inbox is off in this configuration`;
    const fix = `set ${settingOf(backend, 'inbox', true)}, and restart the workers`;
    return [{ ...warning('inbox', message, fix), cause: 'inbox' }];
  }
  const late = inbox.queues.filter(({ oldestSeconds }) => oldestSeconds >= waitedSeconds);
  if (late.length === 0)
    return [{ ...ok('inbox', total + failedRowsNote(inbox, connection.name)), cause: 'checked' }];
  const unlisted = late.splice(MAX_LISTED_QUEUES);
  const findings = late.map(({ queue, ...rows }): HealthFinding => {
    const where = queue === null ? 'with no queue or an invalid one' : `for the queue "${queue}"`;
    return {
      ...warning('inbox', `has ${describeRows(rows)} ${where}`, FIX),
      cause: 'inbox',
      queue: queue ?? undefined,
    };
  });
  if (unlisted.length > 0) {
    const message = `has ${describeRows(sumOfRows(unlisted))} for other queues`;
    findings.push({ ...warning('inbox', message, FIX), cause: 'inbox' });
  }
  return findings;
}
