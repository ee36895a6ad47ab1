import { describe, expect, it, vi } from 'vitest';
import { ClearableQueue } from '../../../lib/index.js';
import { LabelledJob } from '../../support/worker/worker-fixture.js';
import { BROKER, DAY, Order, shop } from './support.js';

const childOf = async (job) => ({ id: (await job.steps()).steps.find(({ childId }) => childId).childId });

describe.for([
  ['a database', {}],
  ['a broker', BROKER],
])('on %s', ([, memory]) => {
  /** Each handler is named after the label of its job. */
  async function family(handlers, ...down: string[]) {
    const site = await shop(undefined, memory);
    for (const name of down) site.down.add(name);
    const job = await site.begin((steps, label) =>
      handlers[label]({
        step: (name) => site.step(steps, name),
        charge: (name) => site.charge(steps, name),
        entity: () =>
          steps.run('entity', () => (site.call('entity'), site.down.has('value') ? new Map() : 1), {
            undo() {},
          }),
        nap: () => steps.sleep('nap', { seconds: 60 }),
        later: (name) => steps.sleep('later', { seconds: 5 }).then(() => site.step(steps, name)),
        child: (name, options = site.here) =>
          steps.job(name, new (name in handlers ? Order : LabelledJob)(name), options),
      }),
    );
    const end = async () => [await site.stateOf(job), (await site.main.queue.counts(site.name)).failed];
    return { site, job, end, child: await childOf(job) };
  }

  it.for(['listed', 'forgotten'])('resumes a %s child and its cancelled sibling', async (how) => {
    const { site, job, child, end } = await family(
      {
        order: (run) => Promise.all([run.child('pay'), run.child('pack')]),
        pay: (run) => run.step('charge').then(() => run.step('ship')),
        pack: (run) => run.step('box').then(run.nap),
      },
      'ship',
    );
    if (how === 'forgotten') await site.admin.failed.forget(child.id, site.here);
    await site.pass(10 * DAY).then(() => site.repair(job));
    expect([site.ran, await end(), await site.stateOf(child)]).toEqual([
      ['charge', 'box', 'ship'],
      ['succeeded', 0],
      'succeeded',
    ]);
  });

  it.for(['all', 'parent', 'child'])(
    'ships once after an undo if the retry begins with: %s',
    async (first) => {
      const { site, job, child, end } = await family(
        { order: (run) => run.charge().then(() => run.child('ship')) },
        'ship',
      );
      await site.pass(10 * DAY).then(() => site.repair({ parent: job, child }[first]));
      expect(await end()).toEqual(['succeeded', 0]);
      await site.pass(10 * DAY).then(() => site.repair());
      expect(site.ran).toEqual(['charge', 'undo charge', 'charge', 'ship']);
    },
  );

  it('ships once if three generations are retried together', async () => {
    const { site } = await family(
      { order: (run) => run.charge().then(() => run.child('middle')), middle: (run) => run.child('ship') },
      'ship',
    );
    await site.repair();
    expect(site.ran).toEqual(['charge', 'undo charge', 'charge', 'ship']);
  });

  it.for([0, 10])('sends once after %d days what failed below children that succeeded', async (days) => {
    const { site, end } = await family(
      {
        order: (run) =>
          run
            .charge()
            .then(() => run.child('upper'))
            .then(() => run.step('check')),
        upper: (run) => run.child('lower'),
        lower: (run) => run.child('notify').catch(() => undefined),
        notify: (run) => run.child('mail'),
      },
      'mail',
      'check',
    );
    await site.pass(days * DAY).then(() => site.repair());
    expect([site.ran, await end()]).toEqual([
      ['charge', 'undo charge', 'charge', 'mail', 'check'],
      ['succeeded', 0],
    ]);
  });

  it('starts no round until an operator has dealt with the unknown effect of a child', async () => {
    const { site, job, child, end } = await family(
      { order: (run) => run.charge().then(() => run.child('pay')), pay: (run) => run.entity() },
      'value',
    );
    await site.repair();
    expect([site.ran.splice(0), await site.owed()]).toEqual([
      ['charge', 'entity', 'undo charge'],
      ['entity'],
    ]);
    await site.admin.steps.forget(child.id).then(() => site.repair(job));
    expect([site.ran, await end()]).toEqual([
      ['charge', 'entity'],
      ['succeeded', 0],
    ]);
  });

  it('warns that a child which has succeeded is not undone', async () => {
    const { site, job, child } = await family({
      order: (run) => run.child('pay').then(run.nap),
      pay: (run) => run.charge(),
    });
    const warn = vi.spyOn(site.main.connection.reporter, 'warn');
    await job.cancel().then(() => site.drain());
    expect(warn).toHaveBeenCalledWith(expect.stringContaining(child.id));
  });

  it('does not rerun an undone parent for a child whose failure it had handled', async () => {
    const { site, child, end } = await family(
      {
        order: (run) =>
          run
            .child('mail')
            .catch(() => run.charge())
            .then(() => run.step('check')),
      },
      'mail',
      'check',
    );
    await site.repair(child);
    expect([site.ran, await end()]).toEqual([
      ['charge', 'undo charge'],
      ['failed', 2],
    ]);
  });

  it('keeps a failure that a resumed child had handled', async () => {
    const { site, job } = await family(
      {
        order: (run) => Promise.all([run.child('pay'), run.later('ship')]),
        pay: (run) => run.step('card').catch(() => run.child('bill')),
        bill: (run) => run.step('invoice').then(run.nap),
      },
      'card',
      'ship',
    );
    await site
      .pass(5)
      .then(() => site.repair(job))
      .then(() => site.pass(60));
    expect([site.ran, await site.stateOf(job)]).toEqual([['invoice', 'ship'], 'succeeded']);
  });

  it('resumes a cancelled child whose undo is retried at the same time', async () => {
    const { site, job } = await family(
      {
        order: (run) => Promise.all([run.child('pay'), run.later('ship')]),
        pay: (run) => run.charge().then(run.nap),
      },
      'undo charge',
      'ship',
    );
    await site
      .pass(5)
      .then(() => site.repair())
      .then(() => site.pass(60));
    expect([site.ran.filter((name) => name !== 'ship'), await site.stateOf(job)]).toEqual([
      ['charge', 'undo charge', 'charge'],
      'succeeded',
    ]);
  });

  it('does not repeat a handler that has finished while its parent failed', async () => {
    const { site, job } = await family(
      { order: (run) => Promise.all([run.child('mail', {}), run.later('ship')]) },
      'ship',
    );
    site.plain = (label) => site.pass(5).then(() => site.call(label));
    const runChild = () =>
      site.main
        .worker()
        .processNext(1)
        .then(() => site.drain());
    await runChild()
      .then(() => site.repair(job))
      .then(runChild);
    expect([site.ran, await job.result()]).toEqual([
      ['mail', 'ship'],
      ['mail', 'ship'],
    ]);
  });

  it('undoes from the youngest on', async () => {
    const { site, job } = await family({
      order: (run) => run.charge('a').then(() => run.child('middle')),
      middle: (run) => run.charge('b').then(() => run.child('last')),
      last: (run) => run.charge('c').then(run.nap),
    });
    await job.cancel().then(() => site.drain());
    expect(site.ran).toEqual(['a', 'b', 'c', 'undo c', 'undo b', 'undo a']);
  });

  it("starts no round before a child's debt is paid", async () => {
    const { site, job, end } = await family(
      {
        order: (run) => run.charge('a').then(() => run.child('pay')),
        pay: (run) => run.charge('b').then(() => run.step('ship')),
      },
      'ship',
      'undo b',
    );
    await site.admin.failed.retryAll(site.here).then(() => site.drain());
    expect(site.ran.splice(0)).toEqual(['a', 'b', 'undo a']);
    await site.repair(job);
    expect([site.ran, await end(), await site.owed()]).toEqual([
      ['undo b', 'a', 'b', 'ship'],
      ['succeeded', 0],
      [],
    ]);
  });

  it('does not repeat a child that an operator has cancelled', async () => {
    const { site, job, child } = await family({
      order: (run) => run.child('pay'),
      pay: (run) => run.step('charge').then(run.nap),
    });
    await site.admin.cancel(child.id).then(() => site.drain());
    await site.repair(job);
    expect([site.ran, await site.stateOf(job)]).toEqual([['charge'], 'failed']);
  });

  it('fails the step of a cleared child', async () => {
    const { site, job } = await family({
      order: (run) => run.charge().then(() => run.child('ship', { queue: 'other' })),
    });
    await new ClearableQueue(site.main.queue).clear('other').then(() => site.drain());
    expect([site.ran, await site.stateOf(job)]).toEqual([['charge', 'undo charge'], 'failed']);
  });

  it('ends the tree of a retried parent that is cleared', async () => {
    const { site, job } = await family(
      { order: (run) => run.charge().then(() => run.child('ship')) },
      'ship',
      'undo charge',
    );
    await site.admin.failed.retry(job.id, site.here);
    await new ClearableQueue(site.main.queue).clear(site.name);
    expect((await site.main.queue.counts(site.name)).failed).toBe(0);
    await site.pass(10 * DAY).then(() => site.repair());
    expect(site.ran).toEqual(['charge', 'undo charge']);
  });

  it('forgets a child with its parent', async () => {
    const { site, job, child, end } = await family(
      { order: (run) => run.child('pay'), pay: (run) => run.step('ship') },
      'ship',
    );
    await site.admin.failed.forget(job.id, site.here);
    expect([await end(), await site.admin.steps.forget(child.id)]).toEqual([['failed', 0], false]);
  });
});
