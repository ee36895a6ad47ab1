import { IsolationLevel } from '@mikro-orm/core';
import { expect, it, onTestFinished } from 'vitest';
import type { NewJob } from '../../../lib/contract/index.js';
import { deferred, waitFor } from '../../support/eventually.js';
import { isLockAwaited } from '../../support/sql/lock-waits.js';
import {
  backend,
  counts,
  describeWithPayments,
  EMPTY,
  execute,
  expireClaims,
  expireLeases,
  open,
  orm,
  pay,
  payments,
  rollBack,
  runUntilFrozen,
} from '../../support/sql/payments.js';
import type { ServerDriver } from '../../support/sql/servers.js';

/** Pushes a job, and returns a function that stores it again, as a repair does after a crash. */
async function pushForCopying(track = false) {
  let jobs: NewJob[] = [];
  const app = open(undefined, (name, call, [stored]) => {
    if (name === 'store') jobs = stored as NewJob[];
    return call();
  });
  const id = (await app.push('a', { track })) as string;
  return { app, id, storeCopy: () => backend.store(jobs) };
}

async function drain(app: ReturnType<typeof open>): Promise<void> {
  while ((await counts()).ready > 0) await app.runNext();
  expect(await counts()).toMatchObject(EMPTY);
}

describeWithPayments('complete() of a job that is stored twice', (database, driver) => {
  it('commits once if the first copy is acked before the second one runs', async () => {
    const { app, storeCopy } = await pushForCopying();
    await storeCopy();
    await drain(app);
    expect([await payments(), app.begun]).toEqual([['a'], ['a']]);
  });

  it.for(['before', 'after'])(
    'keeps the result of a worker that crashed, with a copy stored %s its commit',
    async (when) => {
      const { app, id, storeCopy } = await pushForCopying(true);
      if (when === 'before') await storeCopy();
      await runUntilFrozen((delivery, _, freeze) => pay(delivery, 'first', { result: 7 }).then(freeze));
      await expireClaims();
      if (when === 'after') await storeCopy();
      while ((await counts()).ready > 0) await app.runNext();
      expect(await app.queue.job(id).status()).toMatchObject({ state: 'succeeded', result: 7 });
      await expireLeases();
      await drain(app);
      expect(await payments()).toEqual(['first']);
    },
  );

  it.for([IsolationLevel.READ_COMMITTED, IsolationLevel.REPEATABLE_READ, IsolationLevel.SERIALIZABLE])(
    'commits once, and fails no copy, if four copies call it together under %s',
    async (level) => {
      const { storeCopy } = await pushForCopying();
      await Promise.all([storeCopy(), storeCopy(), storeCopy()]);
      const allStarted = deferred();
      const app = open(async (delivery) => {
        if (app.begun.length === 4) allStarted.resolve();
        await allStarted.promise;
        await orm.em.fork().transactional(
          async (transaction) => {
            await execute("insert into payments values ('a')", transaction);
            await delivery.complete({ transaction });
          },
          database === 'sqlite' ? {} : { isolationLevel: level },
        );
      });
      await Promise.all([1, 2, 3, 4].map(() => app.runNext()));
      await drain(app);
      expect(await payments()).toEqual(['a']);
    },
  );

  it.runIf(database !== 'sqlite').for([
    ['commits', () => undefined, 'frozen'],
    ['rolls back', rollBack, 'a'],
  ] as const)('waits for the open transaction of the other copy, which %s', async ([, end, payment]) => {
    const { app, storeCopy } = await pushForCopying(true);
    const frozen = await runUntilFrozen((delivery, _, freeze) =>
      pay(delivery, 'frozen', { beforeCommit: () => freeze().then(end) }),
    );
    // After a failure, the open transaction would block the later tests.
    onTestFinished(() => void frozen.thaw());
    await expireClaims();
    await storeCopy();
    const second = app.runNext();
    await waitFor('the wait for the lock', () => isLockAwaited(orm, driver as ServerDriver));
    await Promise.all([frozen.thaw(), second]);
    await expireLeases();
    await drain(app);
    expect(await payments()).toEqual([payment]);
  });
});
