import { ok, problem, warning } from '../../contract/findings.js';
import type { Finding } from '../../contract/index.js';
import { sleep } from '../../internal/time.js';
import { LONGEST_RELAY_PAUSE_MS, type Outbox } from '../../features/outbox/index.js';
import { formatAge, formatJobs } from '../terminal.js';

/** Finds an outbox that nothing relays, and jobs that its target rejected. `target` is the name of that connection. */
export async function checkOutbox(
  outbox: Outbox,
  target: string,
  waitedSeconds: number,
  observeSeconds: number,
): Promise<Finding[]> {
  const { name, queue, backend } = outbox;
  const flags = `--connection=${name} --queue=${queue}`;
  const findings: Finding[] = [];
  await backend.connect();
  const { ready, failed, oldestReadySeconds, paused } = await outbox.counts();
  const backlog = `has ${formatJobs(ready)} waiting`;
  if (paused) {
    const fix = `to resume it, run npx kinetis-queue resume ${flags}`;
    findings.push(warning('outbox', `is paused, and ${backlog}`, fix));
  } else if (oldestReadySeconds !== null && oldestReadySeconds >= waitedSeconds) {
    const late = `${backlog}, the oldest for ${formatAge(oldestReadySeconds)}`;
    if (await isRelayed(outbox, observeSeconds)) {
      const fix = `look for outbox.failing in the logs of the workers of "${target}"`;
      findings.push(warning('outbox', `${late}, because its relays are failing or behind`, fix));
    } else {
      const fix = `start a worker that has the outbox option: node dist/worker --connection=${target}`;
      findings.push(problem('outbox', `${late}, and no worker is relaying them`, fix));
    }
  }
  if (failed) {
    const message = `has ${formatJobs(failed)} that "${target}" rejected`;
    findings.push(warning('outbox', message, `npx kinetis-queue failed list ${flags}`));
  }
  return findings.length > 0
    ? findings
    : [ok('outbox', `is ready on the connection "${name}", and ${backlog}`)];
}

/** Relays do not register anywhere, but each try changes the first row, even if it fails. */
async function isRelayed({ backend, queue }: Outbox, observeSeconds: number): Promise<boolean> {
  const firstRow = async () => (await backend.listJobs({ queue, state: 'ready', limit: 1 })).jobs[0];
  const before = await firstRow();
  if ((await backend.count(queue)).reserved) return true;
  // If the row was tried before, its relay may be pausing.
  await sleep(observeSeconds * 1_000 + (before?.header?.serial ? LONGEST_RELAY_PAUSE_MS : 0));
  const after = await firstRow();
  return after?.id !== before?.id || after?.header?.serial !== before?.header?.serial;
}
