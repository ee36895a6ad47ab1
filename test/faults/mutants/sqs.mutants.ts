import type { SourceMutants, SourcePatch } from './mutant.js';

function code(name: string, find: string, replace: string): SourcePatch {
  return { file: `lib/backends/sqs/${name}.ts`, find, replace };
}

function caughtBy(...cases: [string, ...string[]]): SourceMutants[string]['caughtBy'] {
  return { suite: 'sqs', cases };
}

export const sqsMutants: SourceMutants = {
  'sqs deletes a message before its job runs': {
    patches: [
      code(
        'receive',
        '  const receipt = new SqsReceipt(queue, ReceiptHandle, requestedAtMs, { body, attributes });\n',
        "  const receipt = new SqsReceipt(queue, ReceiptHandle, requestedAtMs, { body, attributes });\n  await this.#settler.settle({ operation: 'ack', receipt, followUps: [] });\n",
      ),
    ],
    caughtBy: caughtBy('leases: a reserved job is nobody else’s until its lease ends'),
  },
  'sqs ignores that entries of a batch failed': {
    patches: [
      code(
        'queues',
        'if (failed === undefined && Successful?.some(',
        'if (failed !== undefined || Successful?.some(',
      ),
    ],
    caughtBy: caughtBy(
      'refusal: pushMany() answers for each entry when one is refused',
      'refusal: a settlement that is refused is named, and the others of its batch are applied',
    ),
  },
  'sqs takes a settlement without an answer for applied': {
    patches: [code('settle', ": { status: 'unknown', error, safeToRepeat };", ": { status: 'applied' };")],
    caughtBy: caughtBy('silence: a release whose request is lost is unknown, and the job comes again'),
  },
  'sqs lets the SDK send a push again': {
    patches: [code('transport', "throw new RequestFailed('sent', error);", 'throw error;')],
    caughtBy: caughtBy('silence: a push whose answer is lost rejects, and never as if nothing had been sent'),
  },
  'sqs forgets the delay of a release': {
    patches: [code('settle', 'seconds: visibility.seconds, action, releases: true', 'seconds: 0, action')],
    caughtBy: caughtBy('delays: a released job waits for its delay'),
  },
  'sqs settles the neighbour of an entry in its batch': {
    patches: [
      code(
        'settle',
        "'DeleteMessageBatch', queue, handles)",
        "'DeleteMessageBatch', queue, handles.slice(-1))",
      ),
    ],
    caughtBy: caughtBy('concurrency: acks at the same time are all applied'),
  },
  'sqs loses the next job of a chain': {
    patches: [
      {
        file: 'lib/queue/settler.ts',
        find: "if (before !== 'stored') {",
        replace: 'if (false) {',
      },
    ],
    caughtBy: caughtBy('chain: each job is there when the one before it was acknowledged, and not before'),
  },
};
