// @module-tag no-server
// @module-tag release
// Each case runs workers on several kinds of backend.
import { describe, expect, it } from 'vitest';
import { ConnectionFailed } from '../../../lib/contract/index.js';
import { sleep } from '../../../lib/internal/time.js';
import { deferred, eventually } from '../../support/eventually.js';
import { FeatureFixture, memoryServers } from '../../support/feature-fixture.js';
import { job, jobs, openSite, slow } from '../../support/site.js';
import { useVirtualTime } from '../../support/time.js';

useVirtualTime();

const KEYED = { uniqueKey: 'k', track: true };
const inSteps = (_, call) => call();

describe.for([
  ['one commit', {}, undefined],
  ['separate requests', {}, inSteps],
  ['a broker', { unique: false, browse: false }, inSteps],
] as const)('with %s', ([, capabilities, intercept]) => {
  async function open() {
    const site = await openSite(capabilities);
    return Object.assign(site, { queue: site.process(intercept).queue });
  }

  it.for(['drop', 'join'] as const)(
    'accepts a %s after result(), although the ack is missing',
    async (onDuplicate) => {
      const site = await open();
      const first = await site.queue.push(job('first'), KEYED);
      await site.dieBeforeSettlement();
      await site.queue.job(first).result();
      if (onDuplicate === 'join') await site.admin.history.clear({ queue: 'default' });
      const second = await site.queue.push(job('second'), { uniqueKey: 'k', onDuplicate });
      expect([null, first]).not.toContain(second);
      expect(await site.queue.push(job('third'), KEYED)).toBeNull();
      await site.skip(11);
      expect((await site.runAll()).toSorted()).toEqual(['first', 'second']);
    },
  );

  it.for([
    ['drop', true],
    ['drop', false],
    ['join', true],
    ['join', false],
  ] as const)('frees the keys of a cancelled batch for a %s (tracked: %s)', async ([onDuplicate, track]) => {
    const site = await open();
    const entries = (label) =>
      Array.from({ length: 120 }, (_, index) => ({ job: job(label), uniqueKey: `k${index}`, track }));
    await (await site.queue.batch(entries('old'))).cancel();
    await site.queue.pushMany(entries('new'), { onDuplicate });
    expect(await site.runAll()).toEqual(Array(120).fill('new'));
  });

  it('does not join a job that has expired in a backlog', async () => {
    const site = await open();
    await site.queue.push(job('old'), { ...KEYED, expiresInSeconds: 5 });
    site.jump(6);
    await site.queue.push(job('new'), { ...KEYED, onDuplicate: 'join' });
    expect(await site.runAll()).toEqual(['new']);
  });

  it('lets a join wait for the handler of a cancelled batch', async () => {
    const site = await open();
    const held = deferred();
    site.handler = (_, { label }) => label === 'old' && held.promise;
    const batch = await site.queue.batch([{ job: job('old'), ...KEYED }]);
    site.main.start({ concurrency: 2 });
    await eventually('the member', () => site.runs.length > 0);
    await batch.cancel();
    const id = await site.queue.push(job('new'), { ...KEYED, onDuplicate: 'join' });
    await sleep(3_000);
    expect(site.runs).toEqual(['old']);
    held.resolve();
    await site.queue.job(id).result();
    expect(site.runs).toEqual(['old', 'new']);
  });

  it('keeps a key for a replacement that still waits in the state store', async () => {
    const site = await open();
    await site.queue.push(job('old'), { uniqueKey: 'k' });
    site.handler = (_, { label }) =>
      label === 'old' && site.queue.push(job('new'), { ...KEYED, onDuplicate: 'replace' });
    await site.main.worker().processNext(1);
    expect(await site.queue.push(job('late'), KEYED)).toBeNull();
    await site.skip(2);
    expect(await site.runAll()).toEqual(['old', 'new']);
  });
});

it.for(['succeeds', 'fails'])(
  'does not repeat a job that %s and leaves the history before it is settled',
  async (outcome) => {
    const site = await openSite();
    site.handler = () => (outcome === 'fails' ? Promise.reject(new Error('No.')) : 1);
    await site.queue.push(job(), { track: true });
    await site.dieBeforeSettlement();
    expect(await site.admin.history.clear({ queue: 'default' })).toBe(1);
    site.jump(11);
    expect(await site.runAll()).toEqual(['a']);
    expect(await site.queue.counts('default')).toMatchObject({
      reserved: 0,
      failed: Number(outcome === 'fails'),
    });
  },
);

it('shows an untracked job as failed if a broker rejects it after its delay', async () => {
  const site = await openSite({ unique: false, browse: false });
  const id = await site.queue.push(job(), { uniqueKey: 'k', delaySeconds: 5 });
  site.servers.jobs.store = async () => [{ status: 'refused', error: new Error('Too large.') }];
  await site.skip(6);
  expect(await site.stateOf(id)).toBe('failed');
});

it('accepts an untracked job while a separate state store is down', async () => {
  const servers = { jobs: (await memoryServers()).jobs, state: (await memoryServers()).state };
  const intercept = (name, call) =>
    name.startsWith('state.') ? Promise.reject(new ConnectionFailed('Down.')) : call();
  const { queue } = new FeatureFixture(servers, { intercept });
  expect(await queue.push(job(), { uniqueKey: 'k' })).not.toBeNull();
  expect(await queue.push(job(), { uniqueKey: 'k' })).toBeNull();
});

it('ends a pushMany() of keys that a worker is draining', async () => {
  const site = await openSite();
  const entries = jobs(600).map((each) => ({ job: each, uniqueKey: each.label, track: true }));
  await site.queue.pushMany(entries);
  site.handler = () => sleep(40);
  site.main.start();
  const { queue } = site.process(
    slow(50, (name) => name === 'commit'),
    { keepsStore: true },
  );
  expect((await queue.pushMany(entries)).at(-1)).toBeNull();
});

it('runs one of several jobs that transactions push while their key is ending', async () => {
  const site = await openSite({ transactionalPush: true });
  await (await site.queue.batch([{ job: job('old'), ...KEYED }])).cancel();
  const ids = [];
  for (const each of jobs(3)) ids.push(await site.queue.push(each, { ...KEYED, transaction: {} }));
  await site.skip(1);
  await site.runAll();
  expect([await site.stateOf(ids[0]), ...ids.slice(1)]).toEqual(['succeeded', null, null]);
});
