// @module-tag no-server
import { describe, expect, it, vi } from 'vitest';
import { ClearableQueue } from '../../../lib/index.js';
import { BROKER, DAY, families } from './support.js';

async function inTurn(...calls: (() => unknown)[]) {
  for (const call of calls) await call();
}

describe.for([
  ['a database', {}],
  ['a broker', BROKER],
])('on %s', ([, memory]) => {
  const family = families(memory);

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

  it('sends once what failed below a child whose deadline is long past', async () => {
    const { site } = await family(
      {
        order: (run) =>
          inTurn(
            run.charge,
            () => run.child('middle'),
            run.months,
            () => run.step('check'),
          ),
        middle: (run) => run.child('mail').catch(() => undefined),
      },
      'mail',
      'check',
    );
    for (let day = 0; day < 70; day += 10) await site.pass(10 * DAY);
    await site.repair();
    expect(site.ran).toEqual(['charge', 'undo charge', 'charge', 'mail']);
  });

  it.for(['order', 'middle'])(
    'lets a retried child of "%s" go on if the order fails again',
    async (parent) => {
      const mail = (run) => run.child('mail').catch(() => undefined);
      const { site, end } = await family(
        {
          order: (run) =>
            inTurn(
              () => (parent === 'order' ? mail(run) : run.child('middle')),
              () => run.step('next'),
              () => run.step('check'),
            ),
          middle: mail,
          mail: (run) => run.step('render').then(() => run.later('send')),
        },
        'render',
        'check',
      );
      site.down.delete('render');
      await site.admin.failed.retryAll(site.here).then(() => site.drain());
      await site.repair().then(() => site.pass(5));
      expect([site.ran, await end()]).toEqual([
        ['next', 'render', 'check', 'send'],
        ['succeeded', 0],
      ]);
    },
  );

  describe.for([
    ['failed.forget()', ({ admin, here }, id) => admin.failed.forget(id, here)],
    ['failed.flush()', ({ admin, here }) => admin.failed.flush(here)],
    ['steps.forget()', ({ admin }, id) => admin.steps.forget(id)],
  ])('after %s of its parent', ([, forget]) => {
    it.for([
      ['charge', ['charge', 'undo charge']],
      ['step', ['charge', 'ship']],
    ])('a retried child ships only for an order that stands (%s)', async ([kind, ran]) => {
      const { site, job, child } = await family(
        { order: (run) => run[kind]('charge').then(() => run.child('ship')) },
        'ship',
      );
      site.down.clear();
      await site.admin.failed.retry(child.id, site.here);
      await forget(site, job.id).then(() => site.drain());
      expect(site.ran).toEqual(ran);
    });
  });

  describe('after a crash in forget()', () => {
    async function interrupted(forget, ...down: string[]) {
      const tree = await family(
        { order: (run) => run.charge().then(() => run.child('ship')) },
        'ship',
        ...down,
      );
      await tree.site.dieAfter(/forgotten/, ({ admin }) => forget(admin, tree.job.id, tree.site.here));
      return tree;
    }
    const debtor = () => interrupted((admin, id, here) => admin.failed.forget(id, here), 'undo charge');

    it('a retry still ships once', async () => {
      const { site, job } = await interrupted((admin, id) => admin.steps.forget(id));
      await site.repair(job).then(() => site.repair());
      expect(site.ran).toEqual(['charge', 'undo charge', 'charge', 'ship']);
    });

    it('a frozen worker leaves the children of the next journal alone', async () => {
      const { site, job } = await family(
        { order: (run) => run.child('pay'), pay: (run) => run.step('charge').then(() => run.step('ship')) },
        'charge',
        'ship',
      );
      await site.dieAfter(/forgotten/, ({ admin }) => admin.steps.forget(job.id));
      site.down.delete('charge');
      await site.admin.failed.retry(job.id, site.here);
      let meanwhile;
      const frozen = site.process({
        async intercept(_, send, args) {
          if (JSON.stringify(args).includes('steps-page')) await (meanwhile ??= site.pass(100));
          return send();
        },
      });
      await site.drain(frozen).then(() => site.repair(job));
      expect(site.ran).toEqual(['charge', 'ship']);
    });

    it('no undo is promised', async () => {
      const { site, job } = await debtor();
      expect(await site.admin.steps.retryUndos(job.id)).toBe('missing');
    });

    it('a worker finishes the call', async () => {
      const { site, end } = await debtor();
      await site.pass(60);
      expect([await site.owed(), await end()]).toEqual([[], ['failed', 0]]);
    });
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
    expect((await job.status()).error.message).toContain(child.id);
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
