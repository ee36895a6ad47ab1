import { expect, it } from 'vitest';
import { FailJobException } from '../../../lib/index.js';
import { LabelledJob } from '../../support/worker/worker-fixture.js';
import {
  counts,
  DECLINED,
  describeWithPayments,
  EMPTY,
  expireLeases,
  open,
  orm,
  pay,
  payments,
  rollBack,
} from '../../support/sql/payments.js';

describeWithPayments('complete()', () => {
  it('commits the effect, acks the job, frees its unique key and continues its chain once', async () => {
    const app = open();
    await app.push('unique', { uniqueKey: 'a' });
    await app.queue.chain([new LabelledJob('first'), new LabelledJob('second')]);
    for (let job = 0; job < 3; job += 1) await app.runNext();
    expect(await payments()).toEqual(['first', 'second', 'unique']);
    expect(app.eventNames.filter((name) => name !== 'JobStarted')).toEqual(Array(3).fill('JobSucceeded'));
    expect(await counts()).toMatchObject(EMPTY);
    expect(await app.push('again', { uniqueKey: 'a' })).not.toBeNull();
  });

  it('throws after another worker has taken the job, which rolls the effect back', async () => {
    let thrown: unknown;
    const slow = open(async (delivery) => {
      await expireLeases();
      await open().runNext();
      await pay(delivery, 'late').catch((error: unknown) => (thrown = error));
    });
    await slow.push('other');
    await slow.runNext();
    expect(thrown).toMatchObject({ code: 'LEASE_LOST' });
    expect(await payments()).toEqual(['other']);
    expect(slow.eventNames).toEqual(['JobStarted', 'JobSettlementLost']);
  });

  it('does not mistake a rollback for a commit after another worker has finished the job', async () => {
    const slow = open(async (delivery) => {
      await pay(delivery, 'undone', { beforeCommit: rollBack }).catch(() => undefined);
      await expireLeases();
      await open().runNext();
    });
    await slow.push('other');
    await slow.runNext();
    expect(await payments()).toEqual(['other']);
    expect(slow.eventNames).toEqual(['JobStarted', 'JobSettlementLost']);
  });

  it('fails the attempt of a handler that rolls back and returns', async () => {
    const app = open((delivery) =>
      pay(delivery, 'undone', { beforeCommit: rollBack }).catch(() => undefined),
    );
    await app.queue.chain([{ job: new LabelledJob('first'), maxAttempts: 2 }, new LabelledJob('second')]);
    await app.runNext();
    await app.runNext();
    expect(app.eventNames).toEqual(['JobStarted', 'JobReleased', 'JobStarted', 'JobFailedPermanently']);
    expect(app.events[1]).toMatchObject({ error: { code: 'JOB_NOT_COMPLETED' } });
    expect(await counts()).toMatchObject({ ...EMPTY, failed: 1 });
    expect(await payments()).toEqual([]);
  });

  it("retries with the handler's own error after a rollback", async () => {
    const app = open((delivery) => pay(delivery, 'undone', { beforeCommit: rollBack }));
    await app.push('a', { maxAttempts: 2 });
    await app.runNext();
    expect(app.events[1]).toMatchObject({ error: DECLINED });
    expect(await counts()).toMatchObject({ ...EMPTY, ready: 1 });
  });

  it('counts a rollback to a savepoint as a rollback', async () => {
    const app = open((delivery) =>
      orm.em.fork().transactional(async (outer) => {
        const nested = outer.transactional((transaction) =>
          delivery.complete({ transaction }).then(rollBack),
        );
        await nested.catch(() => undefined);
      }),
    );
    await app.push('a');
    await app.runNext();
    expect(app.events[1]).toMatchObject({ error: { code: 'JOB_NOT_COMPLETED' } });
  });

  it.each([DECLINED, new FailJobException('Too late.')])(
    'succeeds and does not run again if the handler commits and then throws %s',
    async (error) => {
      const app = open(async (delivery) => {
        await pay(delivery, 'paid');
        throw error;
      });
      await app.push('a', { maxAttempts: 3 });
      await app.runNext();
      expect(app.eventNames).toEqual(['JobStarted', 'JobSucceeded']);
      expect(app.logged('job.threw-after-completion')).toHaveLength(1);
      expect(await counts()).toMatchObject(EMPTY);
    },
  );

  it('accepts a second call after a rollback, and rejects one after a commit', async () => {
    let thrown: unknown;
    const app = open(async (delivery) => {
      await pay(delivery, 'undone', { result: 1, beforeCommit: rollBack }).catch(() => undefined);
      await pay(delivery, 'paid', { result: 2 });
      await pay(delivery, 'twice', { result: 3 }).catch((error: unknown) => (thrown = error));
    });
    const id = await app.push('a', { track: true });
    await app.runNext();
    expect(thrown).toMatchObject({ code: 'LEASE_LOST' });
    expect(await payments()).toEqual(['paid']);
    expect(await app.queue.job(id!).status()).toMatchObject({ state: 'succeeded', result: 2 });
  });

  it('rejects bad arguments, and does not succeed if the handler ignores that', async () => {
    const errors: unknown[] = [];
    const app = open(async (delivery) => {
      const note = (error: unknown) => errors.push(error);
      for (const options of [undefined, {}, { transaction: 'tx' }, { transaction: orm.em.fork() }])
        await delivery.complete(options as never).catch(note);
      await pay(delivery, 'undone', { result: new Map() }).catch(note);
    });
    await app.push('a');
    await app.runNext();
    const codes = [...Array(4).fill('INVALID_QUEUE_ARGUMENT'), 'UNSERIALIZABLE_RESULT'];
    expect(errors).toMatchObject(codes.map((code) => ({ code })));
    expect(await counts()).toMatchObject({ ...EMPTY, failed: 1 });
  });
});
