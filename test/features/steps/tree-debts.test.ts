// @module-tag no-server
import { describe, expect, it } from 'vitest';
import { ClearableQueue } from '../../../lib/index.js';
import { BROKER, childOf, DAY, families } from './support.js';

describe.for([
  ['a database', {}],
  ['a broker', BROKER],
])('on %s', ([, memory]) => {
  const family = families(memory);
  /** The order has failed and is undone, but its grandchild still owes a refund. */
  const grandchildInDebt = () =>
    family(
      {
        order: (run) => run.charge('a').then(() => run.child('middle')),
        middle: (run) => run.child('pay'),
        pay: (run) => run.charge('b').then(() => run.step('ship')),
      },
      'undo b',
      'ship',
    );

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

  it("goes on within seconds after a grandchild's debt is paid", async () => {
    const { site, job } = await family(
      {
        order: (run) => run.charge('a').then(() => run.child('middle')),
        middle: (run) => run.child('pay'),
        pay: (run) => run.charge('b').then(() => run.step('ship')),
      },
      'ship',
      'undo b',
    );
    await site.repair(job).then(() => site.pass(2));
    expect(site.ran).toEqual(['a', 'b', 'undo a', 'undo b', 'a', 'b', 'ship']);
  });

  it('pays the debt below a cancelled child before the next round', async () => {
    const { site, job, child } = await family(
      {
        order: (run) => run.charge('a').then(() => run.child('upper')),
        upper: (run) => run.child('lower'),
        lower: (run) => run.child('pay'),
        pay: (run) => run.charge('b').then(run.nap),
      },
      'undo b',
    );
    await site.admin.cancel(child.id).then(() => site.drain());
    await site.pass(10).then(() => site.repair(job));
    await site.pass(10);
    expect(site.ran).toEqual(['a', 'b', 'undo a', 'undo b', 'a', 'b']);
  });

  it('pays the debt below a child that is retried and cleared', async () => {
    const { site, job, child } = await grandchildInDebt();
    await site.admin.failed.retry(child.id, site.here);
    await new ClearableQueue(site.main.queue).clear(site.name);
    await site.passEach(10, 3).then(() => site.repair(job));
    await site.passEach(10, 3);
    expect(site.ran).toEqual(['a', 'b', 'undo a', 'undo b', 'a', 'b', 'ship']);
  });

  it('starts no round over an undo that fails again below a cancelled child', async () => {
    const { site, child } = await family(
      {
        order: (run) => run.charge('a').then(() => run.child('middle')),
        middle: (run) => Promise.all([run.child('pay'), run.child('send')]),
        pay: (run) => run.charge('b').then(run.nap),
        send: (run) => run.later('ship'),
      },
      'undo b',
      'ship',
    );
    await site.passEach(10, 2);
    await site.admin.failed.retryAll(site.here);
    await site.admin.cancel(child.id);
    await site.passEach(10, 6);
    expect(site.ran).toEqual(['a', 'b', 'undo a']);
  });

  it('starts no round while a grandchild works below a child that was retried just now', async () => {
    const { site, job, child } = await grandchildInDebt();
    const retry = ({ id }) => site.admin.failed.retry(id, site.here);
    await retry(await childOf(site.main.queue.job(child.id)));
    await site.dieAfter(/claimMs/, (process) => site.drain(process));
    await retry(job);
    let meanwhile;
    const intercept = async (_, send, args) => {
      if (/startsAfresh/.test(JSON.stringify(args))) await (meanwhile ??= retry(child));
      return send();
    };
    await site.drain(site.process({ intercept }));
    await site.passEach(60, 4);
    expect(site.ran).toEqual(['a', 'b', 'undo a']);
  });

  /** The child is in a queue of its own, and has failed to refund. */
  async function debtorElsewhere() {
    const all = await family(
      {
        order: (run) => run.child('pay', { queue: 'other' }),
        pay: (run) => run.charge().then(() => run.step('ship')),
      },
      'undo charge',
      'ship',
    );
    return all.site.work('other').then(() => all);
  }

  it('does not resume a child whose undos are retried before its parent learns of its failure', async () => {
    const { site, job, child } = await debtorElsewhere();
    for (const isResumed of [false, true]) {
      if (isResumed) {
        site.down.add('undo charge').add('ship');
        await site.admin.failed.retry(job.id, site.here).then(() => site.drain());
        await site.work('other');
      }
      site.down.clear();
      await site.admin.steps.retryUndos(child.id).then(() => site.work('other'));
      await site.drain().then(() => site.work('other'));
      expect([site.ran.splice(0), await site.stateOf(job)]).toEqual([['charge', 'undo charge'], 'failed']);
    }
  });

  it('refunds a resumed child that is cancelled after its worker has crashed', async () => {
    const { site, job } = await debtorElsewhere();
    await site.drain().then(() => site.repair(job));
    await site.dieAfter(/claimMs.*resumedAt/, (process) => site.work('other', process));
    await job.cancel();
    for (let time = 0; time < 20; time += 1) await site.pass(10).then(() => site.work('other'));
    expect([site.ran, await site.owed()]).toEqual([['charge', 'undo charge'], []]);
  });

  it('pays the debt below a retried child whose queue has a backlog', async () => {
    const { site, child } = await family(
      {
        order: (run) => run.charge('a').then(() => run.child('middle', { queue: 'other' })),
        middle: (run) => run.child('pay'),
        pay: (run) => run.charge('b').then(() => run.step('ship')),
      },
      'undo b',
      'ship',
    );
    const runAll = async () => {
      for (let time = 0; time < 10; time += 1) await site.work('other').then(() => site.pass(10));
    };
    await runAll().then(() => site.down.clear());
    await site.admin.failed.retry(child.id, { queue: 'other' });
    await site.main.worker({ queues: ['other'] }).processNext(0.001);
    await site.drain().then(() => site.passEach(10, 3).then(runAll));
    expect(site.ran).toEqual(['a', 'b', 'undo a', 'undo b', 'a', 'b', 'ship']);
  });

  it('does not believe a success that a crashed worker has noted for a cancelled child', async () => {
    const { site, job, child } = await family(
      {
        order: (run) => run.charge('a').then(() => run.child('pay', { queue: 'other' })),
        pay: (run) => run.charge('b'),
      },
      'undo b',
    );
    await new Promise((died) => {
      let isDead = false;
      const intercept = async (_, send, args) => {
        if (!isDead && !/job-unsettled.*succeeded/.test(JSON.stringify(args))) return send();
        if (!isDead) died(site.admin.cancel(child.id).then(send));
        return ((isDead = true), new Promise(() => undefined));
      };
      void site.work('other', site.process({ intercept }));
    });
    for (let time = 0; time < 4; time += 1) await site.pass(60).then(() => site.work('other'));
    await site.pass(10 * DAY).then(() => site.repair(job));
    for (let time = 0; time < 2; time += 1) await site.work('other').then(() => site.drain());
    expect(site.ran).toEqual(['a', 'b', 'undo a', 'undo b', 'a', 'b']);
  });

  it('replaces no child in debt if its parent is retried while the tree is forgotten', async () => {
    const { site, job, child } = await family(
      {
        order: (run) => run.child('middle'),
        middle: (run) => run.child('pay'),
        pay: (run) => run.charge().then(() => run.step('ship')),
      },
      'undo charge',
      'ship',
    );
    let meanwhile;
    const intercept = async (_, send, args) => {
      const reply = await send();
      if (/isRetired/.test(JSON.stringify(args)))
        await (meanwhile ??= site.admin.failed.retry(child.id, site.here).then(() => site.drain()));
      return reply;
    };
    await site.process({ intercept }).admin.failed.forget(job.id, site.here);
    await site.passEach(10, 2);
    expect([site.ran, await site.owed()]).toEqual([['charge'], ['charge']]);
  });
});
