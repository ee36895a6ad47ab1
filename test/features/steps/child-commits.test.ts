// @module-tag no-server
// A step is committed with its child, and a child's outcome with its parent's wake-up.
import { expect, it, vi } from 'vitest';
import { type Commit, type CommitOutcome, ConnectionFailed } from '../../../lib/contract/index.js';
import { LabelledJob } from '../../support/worker/worker-fixture.js';
import { shop, type Site } from './support.js';

const UNKNOWN = { status: 'unknown', error: new ConnectionFailed('Down.') } as const;

type Send = () => Promise<CommitOutcome>;

/** Calls `replace` in place of the first commit that stores a job and writes a record of this kind. */
function onCommit(site: Site, kind: string, replace: (send: Send) => Promise<CommitOutcome>) {
  const { commits } = site.main.connection.state('A test');
  const atOnce = commits.atOnce.bind(commits);
  const replaced = vi.fn(replace);
  vi.spyOn(commits, 'atOnce').mockImplementation((commit: Commit) => {
    const matches = commit.store?.length && commit.writes.some((write) => write.kind === kind);
    return matches && replaced.mock.calls.length === 0 ? replaced(() => atOnce(commit)) : atOnce(commit);
  });
  return replaced;
}

const parentIn = (site: Site) => (steps) => steps.job('ship', new LabelledJob('ship'), { queue: site.name });

it.for([
  ['steps-page', 'reply'],
  ['steps-page', 'request'],
  ['steps-child', 'reply'],
  ['steps-child', 'request'],
])('runs a child once if the commit with its %s loses its %s', async ([kind, lost]) => {
  const site = await shop();
  let late: Send;
  const replaced = onCommit(site, kind, async (send) => {
    late = send;
    if (lost === 'reply') await send();
    return UNKNOWN;
  });
  const job = await site.begin(parentIn(site));
  expect(replaced).toHaveBeenCalled();
  await late().then(() => site.drain());
  expect([site.ran, await job.result(), (await job.status()).attempts]).toEqual([['ship'], 'ship', 1]);
});

it('starts no child for a worker that was frozen while another one finished the job', async () => {
  const site = await shop();
  onCommit(site, 'steps-page', async (send) => {
    site.clock.ms += 100_000;
    await site.drain(site.process());
    return send();
  });
  const job = await site.begin(parentIn(site));
  expect([site.ran, await job.result()]).toEqual([['ship'], 'ship']);
});

it('pushes children in the order of their steps if only the commit of the first one conflicts', async () => {
  const site = await shop();
  const [committing, hasSecond] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  onCommit(site, 'steps-page', async (send) => {
    committing.resolve();
    await hasSecond.promise;
    return send();
  });
  await site.begin(async (steps, _, delivery) => {
    const child = (name: string) => steps.job(name, new LabelledJob(name), site.here);
    const first = child('first');
    await committing.promise;
    // The commit requires the version of the status that it has seen.
    await delivery.progress(1);
    const second = child('second');
    hasSecond.resolve();
    return Promise.all([first, second]);
  });
  expect(site.ran).toEqual(['first', 'second']);
});
