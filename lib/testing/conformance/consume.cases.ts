import assert from 'node:assert/strict';
import { type Consumption, QueuedJob, QueueNotConsumableException } from '../../contract/index.js';
import { Wakeup } from '../../internal/time.js';
import type { ReserveResult } from '../../queue/index.js';
import { topic } from './conformance-case.js';
import { expectSame, jobOf, textOf } from './expect.js';
import { rawItem } from './fixtures.js';
import type { Session } from './session.js';

/** Collects what a consumer delivers or reports, so that a case can wait for it. */
class Inbox<T> {
  readonly items: T[] = [];
  readonly #wakeup = new Wakeup();

  constructor(
    readonly what: string,
    readonly waitMs: number,
  ) {}

  readonly put = (item: T): void => {
    this.items.push(item);
    this.#wakeup.wake();
  };

  async next(): Promise<T> {
    if (this.items.length === 0) await this.#wakeup.wait(this.waitMs);
    assert.ok(this.items.length > 0, `Timed out waiting for ${this.what}.`);
    return this.items.shift() as T;
  }
}

const consumeCase = topic('consume', { pushDelivery: true });

/** Consumes the case's queue while `body` runs. */
async function consuming(
  session: Session,
  given: { readonly prefetch: number; readonly goesLast?: boolean },
  body: (inbox: Inbox<ReserveResult>, consumption: Consumption, ends: Inbox<Error>) => Promise<void>,
): Promise<void> {
  const inbox = new Inbox<ReserveResult>('an item', session.waitMs);
  const ends = new Inbox<Error>('the end of the consumer', session.waitMs);
  const options = { ...given, take: inbox.put, ended: ends.put };
  const consumption = await session.connection.consume(session.queue, options);
  try {
    await body(inbox, consumption, ends);
  } finally {
    await consumption.stop();
  }
}

export const consumeCases = [
  consumeCase('what is there and what is pushed later comes by itself, oldest first', async (session) => {
    await session.pushAll(['a', 'b']);
    await consuming(session, { prefetch: 10 }, async (inbox) => {
      const early = [jobOf(await inbox.next()), jobOf(await inbox.next())];
      session.expectTexts(early.map(textOf), ['a', 'b']);
      await session.push('c');
      const late = jobOf(await inbox.next());
      expectSame(textOf(late), 'c', 'the job that was pushed later');
      for (const job of [...early, late]) await session.settler.ack(job);
    });
    await session.expectNothing('all jobs were acked');
  }),
  consumeCase('a consumer that goes last gets what the others have no room for', async (session) => {
    await consuming(session, { prefetch: 1 }, (first) =>
      consuming(session, { prefetch: 1, goesLast: true }, async (last) => {
        await session.pushAll(['a', 'b']);
        const jobs = [jobOf(await first.next()), jobOf(await last.next())];
        for (const job of jobs) await session.settler.ack(job);
      }),
    );
  }),
  consumeCase('never more come than the prefetch, until one is settled', async (session) => {
    await session.pushAll(['a', 'b', 'c', 'd']);
    await consuming(session, { prefetch: 2 }, async (inbox) => {
      const held = [jobOf(await inbox.next()), jobOf(await inbox.next())];
      await session.expectNext('c');
      expectSame(inbox.items.length, 0, 'deliveries beyond the prefetch');
      await session.settler.ack(held[0] as QueuedJob);
      expectSame(textOf(jobOf(await inbox.next())), 'd', 'the job after the ack');
    });
  }),
  consumeCase('after a stop nothing comes, and what came before can be settled', async (session) => {
    await session.push('a');
    await consuming(session, { prefetch: 5 }, async (inbox, consumption) => {
      const job = jobOf(await inbox.next());
      await consumption.stop();
      await session.push('b');
      await session.expectNext('b');
      await session.settler.ack(job);
      expectSame(inbox.items.length, 0, 'deliveries after the stop');
    });
  }),
  consumeCase('only the queue that was asked for is consumed', async (session) => {
    const other = session.anotherQueue();
    await session.push('there', { queue: other });
    await session.push('here');
    await consuming(session, { prefetch: 5 }, async (inbox) => {
      const job = jobOf(await inbox.next());
      expectSame([job.queue, textOf(job)], [session.queue, 'here'], 'queue and text');
      await session.expectNext('there', other);
    });
  }),
  consumeCase(
    'an item that is no job is told and keeps no place',
    { facilities: ['storeRaw'] },
    async (session) => {
      await session.storeRaw(rawItem({}, { class: '' }));
      await session.push('good');
      await consuming(session, { prefetch: 1 }, async (inbox) => {
        expectSame(
          (await inbox.next()).constructor.name,
          'MalformedJobSettledException',
          'the malformed item',
        );
        expectSame(textOf(jobOf(await inbox.next())), 'good', 'the next job');
      });
    },
  ),
  consumeCase(
    'a consumer that was cut off is told, and what it held comes again',
    { facilities: ['disconnect'], extend: false },
    async (session) => {
      await session.push('a');
      await consuming(session, { prefetch: 1 }, async (inbox, _, ends) => {
        const job = jobOf(await inbox.next());
        await session.facility('disconnect')();
        assert.ok((await ends.next()) instanceof Error, 'A consumer must report a lost connection.');
        expectSame(job.lost?.aborted, true, 'lost.aborted');
        expectSame((await session.take()).id, job.id, 'the redelivered job');
      });
    },
  ),
  consumeCase(
    'acks of one moment settle what they name, and nothing that came before',
    { facilities: ['disconnect'], extend: false },
    async (session) => {
      await session.pushAll(['a', 'b', 'held', 'c', 'd']);
      await consuming(session, { prefetch: 5 }, async (inbox, consumption) => {
        const received: QueuedJob[] = [];
        while (received.length < 5) received.push(jobOf(await inbox.next()));
        const done = received.filter((job) => textOf(job) !== 'held');
        await Promise.all(done.map((job) => session.settler.ack(job)));
        // This request follows the acks on their channel, so its response proves that they arrived.
        await consumption.stop();
        await session.facility('disconnect')();
      });
      await session.expectNext('held');
      await session.expectNothing('the other jobs were acked');
    },
  ),
  topic('consume')(
    'is refused where the backend has to be asked',
    { pushDelivery: false },
    async (session) => {
      const options = { prefetch: 1, take: () => undefined, ended: () => undefined };
      await assert.rejects(
        () => session.connection.consume(session.queue, options),
        QueueNotConsumableException,
      );
    },
  ),
];
