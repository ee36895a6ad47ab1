import type { SourceMutants, SourcePatch } from './mutant.js';

function code(name: string, find: string, replace: string): SourcePatch {
  return { file: `lib/backends/rabbitmq/${name}.ts`, find, replace };
}

function caughtBy(...cases: [string, ...string[]]): SourceMutants[string]['caughtBy'] {
  return { suite: 'rabbitmq, ladder', cases };
}

export const rabbitMqMutants: SourceMutants = {
  'rabbitmq acks what it gets before it runs': {
    patches: [
      code(
        'delivery-channel',
        'this.channel.get(queue, { noAck: false })',
        'this.channel.get(queue, { noAck: true })',
      ),
      code(
        'delivery-channel',
        'this.#settle(message, () => this.channel.ack(message))',
        'this.#settle(message, () => {})',
      ),
      code(
        'delivery-channel',
        'this.#settle(message, () => this.channel.nack(message, false, true))',
        'this.#settle(message, () => {})',
      ),
    ],
    caughtBy: caughtBy('lost: a delivery whose channel was closed is told so, and comes again'),
  },
  'rabbitmq acks what it is sent before it runs': {
    patches: [
      code(
        'receive',
        'channel.consume(name, take, { noAck: false,',
        'channel.consume(name, take, { noAck: true,',
      ),
      code('delivery-channel', 'this.channel.ack(last, true)', '{}'),
      code(
        'delivery-channel',
        'this.#settle(message, () => this.channel.ack(message))',
        'this.#settle(message, () => {})',
      ),
    ],
    caughtBy: caughtBy('consume: a consumer that was cut off is told, and what it held comes again'),
    alsoCaughtBy: { scenario: 'worker-killed', target: 'rabbitmq', seed: 1, rules: ['lost'] },
  },
  'rabbitmq takes a queue that just starts for trouble': {
    patches: [code('connection', '!== INTERNAL_ERROR) throw error;', '=== INTERNAL_ERROR) throw error;')],
    caughtBy: {
      file: 'test/backends/rabbitmq/starting-queue.test.ts',
      backend: 'rabbitmq',
      tests: ['is retried until it runs, by a reserve, a consumer, a clear and a push'],
    },
  },
  'rabbitmq acks all deliveries up to the one that is settled': {
    patches: [code('delivery-channel', 'this.channel.ack(message))', 'this.channel.ack(message, true))')],
    caughtBy: caughtBy('lost: an ack settles no delivery that came before it'),
  },
  'rabbitmq acks up to a delivery with one before it that goes on': {
    patches: [
      code('delivery-channel', 'if (message === undefined) break;', 'if (message === undefined) continue;'),
    ],
    caughtBy: caughtBy('consume: acks of one moment settle what they name, and nothing that came before'),
  },
  'rabbitmq acks the first of several that are done, and calls all settled': {
    patches: [code('delivery-channel', 'this.channel.ack(last, true)', 'this.channel.ack(last)')],
    caughtBy: caughtBy('consume: acks of one moment settle what they name, and nothing that came before'),
  },
  'rabbitmq settles on whatever channel is open': {
    patches: [
      code(
        'delivery-channel',
        'export class DeliveryChannel {',
        'let newest: Channel | undefined;\n\nexport class DeliveryChannel {',
      ),
      code(
        'delivery-channel',
        "    channel.on('error', (error) => (this.#lastError = error));",
        "    newest = channel;\n    channel.on('error', (error) => (this.#lastError = error));",
      ),
      code(
        'delivery-channel',
        'this.#settle(message, () => this.channel.ack(message))',
        'this.#settle(message, () => newest?.ack(message))',
      ),
      code('delivery-channel', 'if (this.closed || !this.#unsettled.delete(', 'if (!this.#unsettled.delete('),
      code(
        'settle',
        'if (this.#isLocked || this.channel.closed) return false;',
        'if (this.#isLocked) return false;',
      ),
      code('settle', '    if (receipt.channel.closed) return STALE;\n', ''),
    ],
    caughtBy: caughtBy('lost: ack after its channel was closed is stale and reaches nobody'),
  },
  'rabbitmq takes a publish without a confirmation for stored': {
    patches: [
      code(
        'publish-channel',
        "write.state === 'sent' ? UNCONFIRMED",
        "write.state === 'sent' ? { status: 'confirmed' }",
      ),
      code(
        'publish-channel',
        "if (error !== null) return { status: 'unknown', cause: this.#lastError ?? error };",
        '',
      ),
      code(
        'publish-channel',
        "performance.now() <= message.confirmBy ? { status: 'confirmed' } : UNCONFIRMED",
        "{ status: 'confirmed' }",
      ),
    ],
    caughtBy: caughtBy(
      'silence: a push whose request is lost rejects, and never as if nothing had been sent',
      'silence: a release whose request is lost is unknown, and the job comes again',
    ),
  },
  'rabbitmq acks a job whose place was not confirmed': {
    patches: [
      code(
        'settle',
        'if (failed !== undefined) return this.#notReplaced(settlement, receipt, failed.error, isUnchanged);',
        '',
      ),
    ],
    caughtBy: caughtBy('silence: a release whose request is lost is unknown, and the job comes again'),
  },
  'rabbitmq acks a job before it publishes it again': {
    patches: [
      code(
        'settle',
        'const { channel, message } = receipt;',
        'const { channel, message } = receipt;\n    const acked = await channel.ack(message);',
      ),
      code('settle', 'if (await channel.ack(message)) return APPLIED;', 'if (acked) return APPLIED;'),
    ],
    // A worker that lives on publishes the job again from its memory, which hides the early ack.
    caughtBy: {
      file: 'test/backends/rabbitmq/unconfirmed.test.ts',
      backend: 'rabbitmq',
      tests: ['leaves the job with the broker if the worker is lost meanwhile'],
    },
  },
  'rabbitmq releases a job and keeps it': {
    patches: [
      code(
        'settle',
        'if (await channel.ack(message)) return APPLIED;',
        'if (channel.requeue(message)) return APPLIED;',
      ),
    ],
    caughtBy: caughtBy('clear: a job that was released is removed too'),
  },
  'rabbitmq repeats a push whose confirmation did not come': {
    patches: [code('publish', "${reason}`), retry: 'never' };", "${reason}`), retry: 'once' };")],
    caughtBy: caughtBy('silence: a push whose answer is lost rejects, and never as if nothing had been sent'),
  },
  'rabbitmq drops a job that is given up on': {
    patches: [
      code('settle', 'if (retentionOf(failedJobs, queue) === null) return [];', 'if (true) return [];'),
    ],
    caughtBy: caughtBy('failed: a failed job is kept as it was, with what went wrong and when'),
  },
  'rabbitmq forgets the attempts of a released job': {
    patches: [code('message', 'attempts: changes.attempts ?? (isCount', 'attempts: (isCount')],
    caughtBy: caughtBy('attempts: a release adds 1 to attempts and 0 to deferrals'),
  },
  'rabbitmq runs a redelivered job without storing its crash count': {
    patches: [
      code('redeliveries', 'this.#needsCopy(item) &&', '!this.#isClassic && this.#needsCopy(item) &&'),
    ],
    caughtBy: caughtBy(
      'lost: crashes, if reported, count only unsettled deliveries, until a failed job is retried',
    ),
  },
  'rabbitmq releases at once what has a delay': {
    patches: [code('settle', 'delaySeconds: settlement.delaySeconds,', 'delaySeconds: 0,')],
    caughtBy: caughtBy('delays: a released job waits for its delay'),
  },
  'rabbitmq loses the follow-ups of an ack': {
    patches: [
      code('settle', 'return settlement.followUps.map((job) => messageOf(job, maxPriority));', 'return [];'),
    ],
    caughtBy: {
      file: 'test/backends/rabbitmq/follow-ups.test.ts',
      backend: 'rabbitmq',
      tests: [
        'stores each follow-up in its queue, and removes the acked job',
        'requeues the job if a follow-up is not confirmed',
      ],
    },
  },
};
