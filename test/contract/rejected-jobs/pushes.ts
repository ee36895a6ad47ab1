import { getQueueToken, Job, KinetisQueueModule, memory, Queue, Sensitive } from '@kinetis/nestjs-queue';
import { rabbitmq } from '@kinetis/nestjs-queue/rabbitmq';
import { sqs } from '@kinetis/nestjs-queue/sqs';
import { boot, type Examples } from './example.js';

@Job({ queue: 'mail' })
class SendMail {
  constructor(readonly address: string) {}

  handle(): void {}
}

@Job({ connection: 'ledger' })
class BookInvoice {
  constructor(readonly invoice: number) {}

  handle(): void {}
}

@Job()
class ImportOrders {
  constructor(readonly orders: readonly unknown[]) {}

  handle(): void {}
}

@Job()
class Login {
  constructor(@Sensitive() readonly token: unknown) {}

  handle(): void {}
}

class Undecorated {
  handle(): void {}
}

/** Neither server is asked: what they lack is refused before anything is sent. */
const backends = {
  rabbitmq: rabbitmq(),
  quorum: rabbitmq({ queueType: 'quorum' }),
  sqs: sqs({ region: 'eu-central-1' }),
  memory: memory(),
};

function pushedTo(
  driver: keyof typeof backends,
  push: (queue: Queue, ledger: Queue) => unknown,
): Promise<void> {
  const connections = { default: backends[driver], ledger: memory(), other: memory() };
  return boot({ imports: [KinetisQueueModule.forRoot({ connections })] }, (app) =>
    push(app.get(Queue), app.get<Queue>(getQueueToken('other'))),
  );
}

/** Refused by a push. */
export const pushes: Examples = {
  'class-instance': () =>
    pushedTo('memory', async (queue) => {
      const order = { customer: new Map([['name', 'Ada']]) };
      // #region class-instance
      await queue.push(new ImportOrders([order])); // { customer: new Map(…) }
      // #endregion
    }),
  'wrong-type': () =>
    pushedTo('memory', async (queue) => {
      const body = { address: 7 as unknown as string };
      // #region wrong-type
      await queue.push(new SendMail(body.address)); // a number, from JSON that nobody checked
      // #endregion
    }),
  sensitive: () =>
    pushedTo('memory', async (queue) => {
      // #region sensitive
      await queue.push(new Login(Buffer.from('t0ken')));
      // #endregion
    }),
  undecorated: () =>
    pushedTo('memory', async (queue) => {
      // #region undecorated
      await queue.push(new Undecorated());
      // #endregion
    }),
  'too-large': () =>
    pushedTo('memory', async (queue) => {
      const everything = 'x'.repeat(2 ** 25);
      // #region too-large
      await queue.push(new ImportOrders([everything]));
      // #endregion
    }),
  'too-large-sqs': () =>
    pushedTo('sqs', async (queue) => {
      const everything = 'x'.repeat(2 ** 21);
      // #region too-large-sqs
      await queue.push(new ImportOrders([everything])); // on SQS
      // #endregion
    }),
  'option-unknown': () =>
    pushedTo('memory', async (queue) => {
      // #region option-unknown
      // @ts-expect-error The compiler says it too.
      await queue.push(new SendMail('ada@example.com'), { delay: 30 });
      // #endregion
    }),
  'queue-name': () =>
    pushedTo('memory', async (queue) => {
      // #region queue-name
      await queue.push(new SendMail('ada@example.com'), { queue: 'mail.eu' });
      // #endregion
    }),
  'priority-range': () =>
    pushedTo('memory', async (queue) => {
      // #region priority-range
      await queue.push(new SendMail('ada@example.com'), { priority: 1_000 });
      // #endregion
    }),
  'metadata-size': () =>
    pushedTo('memory', async (queue) => {
      const page = 'x'.repeat(5_000);
      // #region metadata-size
      await queue.push(new SendMail('ada@example.com'), { metadata: { page } });
      // #endregion
    }),
  'wrong-connection': () =>
    pushedTo('memory', async (_queue, other) => {
      // #region wrong-connection
      await other.push(new BookInvoice(7)); // a job of @Job({ connection: 'ledger' }), to @InjectQueue('other')
      // #endregion
    }),
  'two-connections': () =>
    pushedTo('memory', async (queue) => {
      // #region two-connections
      await queue.chain([new SendMail('ada@example.com'), new BookInvoice(7)]);
      // #endregion
    }),
  'chain-unique': () =>
    pushedTo('memory', async (queue) => {
      // #region chain-unique
      await queue.chain([
        new SendMail('ada@example.com'),
        { job: new ImportOrders([]), uniqueKey: 'orders' },
      ]);
      // #endregion
    }),
  'push-many': () =>
    pushedTo('memory', async (queue) => {
      const addresses = Array.from({ length: 10_001 }, (_, n) => `${n}@example.com`);
      // #region push-many
      await queue.pushMany(addresses.map((address) => new SendMail(address)));
      // #endregion
    }),
  'unique-lacks': () =>
    pushedTo('rabbitmq', async (queue) => {
      // #region unique-lacks
      await queue.push(new SendMail('ada@example.com'), { uniqueKey: 'ada' }); // on RabbitMQ
      // #endregion
    }),
  'priority-lacks': () =>
    pushedTo('quorum', async (queue) => {
      // #region priority-lacks
      await queue.push(new SendMail('ada@example.com'), { priority: 10 }); // on quorum queues of RabbitMQ
      // #endregion
    }),
  'delay-lacks': () =>
    pushedTo('sqs', async (queue) => {
      // #region delay-lacks
      await queue.push(new SendMail('ada@example.com'), { delaySeconds: 3_600 }); // on SQS
      // #endregion
    }),
  'transaction-lacks': () =>
    pushedTo('memory', async (queue) => {
      const em = {};
      // #region transaction-lacks
      await queue.push(new SendMail('ada@example.com'), { transaction: em }); // elsewhere than on sql()
      // #endregion
    }),
};
