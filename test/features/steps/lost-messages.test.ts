import { expect, it, vi } from 'vitest';
import { STEPS_PREFIX } from '../../../lib/features/steps/index.js';
import { firedBy } from '../../support/feature-fixture.js';
import { describeOnEachSite } from '../../support/feature-sites.js';
import { LabelledJob } from '../../support/worker/worker-fixture.js';
import { BROKER, childOf, Order, shop, Site } from './support.js';

/** A job that has charged a customer, and waits for a signal. */
async function parkedOrder(memory = {}) {
  const site = await shop(undefined, memory);
  const job = await site.begin(
    async (steps) => {
      await site.charge(steps);
      await steps.waitFor('paid');
      await site.step(steps, 'ship');
    },
    { uniqueKey: 'order' },
  );
  const { jobs } = site.servers;
  const loseMessage = async () => expect(await jobs.removeJob(site.name, job.id)).toBe(true);
  const passWithoutWorker = (seconds: number) => (
    (site.clock.ms += seconds * 1_000),
    firedBy(site.main.connection)
  );
  return { site, job, jobs, loseMessage, passWithoutWorker };
}

it.each([
  ['a signal', (job) => job.signal('paid'), 'ship'],
  ['a cancellation', (job) => job.cancel(), 'undo charge'],
])(
  'sends a job again whose wake-up after %s was lost, and frees its key',
  { tags: ['no-server'] },
  async (_, wake, next) => {
    const { site, job, loseMessage } = await parkedOrder();
    await wake(job);
    await loseMessage();
    await site.passEach(30, 2);
    expect(site.ran).toEqual(['charge', next]);
    expect(
      await site.main.queue.push(new Order('next'), { ...site.here, uniqueKey: 'order' }),
    ).not.toBeNull();
  },
);

it(
  'looks for a job in a backlog ever less often, and sends it again only once it is missing',
  { tags: ['no-server'] },
  async () => {
    const { site, job, jobs, loseMessage, passWithoutWorker } = await parkedOrder();
    await job.signal('paid');
    const lookUps = vi.spyOn(jobs, 'findJob');
    for (let minute = 0; minute < 60; minute += 1) await passWithoutWorker(60);
    expect(lookUps.mock.calls.length).toBeLessThan(10);
    expect(await jobs.count(site.name)).toMatchObject({ ready: 1 });
    await loseMessage();
    await site.pass(3_600);
    expect(site.ran).toEqual(['charge', 'ship']);
  },
);

it('does not send a job again on a broker, which cannot look it up', { tags: ['no-server'] }, async () => {
  const { site, job, jobs, passWithoutWorker } = await parkedOrder(BROKER);
  await job.signal('paid');
  await passWithoutWorker(3_600);
  expect(await jobs.count(site.name)).toMatchObject({ ready: 1 });
});

/** A parent that waits for two children in a queue without a worker. */
async function parkedParent() {
  const site = await shop();
  const job = await site.begin(async (steps, label) => {
    if (label === 'with steps') return site.charge(steps);
    const children = [new LabelledJob('plain'), new Order('with steps')];
    await Promise.all(children.map((child) => steps.job(child.label, child, { queue: 'children' })));
    await site.step(steps, 'ship');
  });
  const ids = (await job.steps()).steps.map(({ childId }) => childId);
  return { site, job, ids, jobs: site.servers.jobs };
}

it.for([[0], [1], [0, 1]])(
  'pushes the children again whose first messages were lost (%#)',
  { tags: ['no-server'] },
  async (lost) => {
    const { site, job, ids, jobs } = await parkedParent();
    for (const index of lost) expect(await jobs.removeJob('children', ids[index])).toBe(true);
    await site.work('children');
    await site.drain();
    await site.pass(61);
    expect(await jobs.count('children')).toMatchObject({ ready: lost.length });
    await site.work('children');
    await site.drain();
    expect([await site.stateOf(job), site.ran.toSorted()]).toEqual([
      'succeeded',
      ['charge', 'plain', 'ship'],
    ]);
    expect((await job.steps()).steps.flatMap(({ childId }) => childId ?? [])).toEqual(ids);
  },
);

it('finds a lost child although a later one waits in another queue', { tags: ['no-server'] }, async () => {
  const site = await shop();
  const job = await site.begin((steps) =>
    Promise.all(['first', 'second'].map((queue) => steps.job(queue, new LabelledJob(queue), { queue }))),
  );
  expect(await site.servers.jobs.removeJob('first', (await childOf(job)).id)).toBe(true);
  await site.pass(61);
  expect(await site.servers.jobs.count('first')).toMatchObject({ ready: 1 });
});

it(
  'looks for the children in a backlog ever less often, and does not push them again',
  { tags: ['no-server'] },
  async () => {
    const { site, jobs } = await parkedParent();
    const lookUps = vi.spyOn(jobs, 'findJob');
    await site.passEach(60, 60);
    expect(lookUps.mock.calls.length).toBeLessThan(10);
    expect(await jobs.count('children')).toMatchObject({ ready: 2 });
  },
);

describeOnEachSite('a wake-up', (servers, backend) => {
  it.runIf(backend !== 'rabbitmq' && backend !== 'sqs').each([{}, { group: 'acme' }])(
    'that was stored before the last message was acked is sent again only if it is missing (%o)',
    async (options) => {
      const site = new Site(servers);
      site.code = async (steps) => {
        await site.undoable(steps, 'charge');
        throw new Error('No.');
      };
      const job = await site.push(options);
      await site.main.worker({ queues: [site.name] }).processNext(20);
      const readyAfter = async (hours: number) => {
        const { connection } = site.main;
        const name = STEPS_PREFIX + job.id;
        const { record, now } = await connection.state('A test').read(connection.timers.kind, name);
        await connection.timers.fire(name, { record, now: now + hours * 3_600_000 }, () => undefined);
        return (await servers.jobs.count(site.name)).ready;
      };
      expect(await readyAfter(1)).toBe(1);
      expect(await servers.jobs.removeJob(site.name, job.id)).toBe(true);
      expect(await readyAfter(2)).toBe(1);
      await site.work(site.name);
      expect(site.ran).toEqual(['charge', 'undo charge']);
    },
  );
});
