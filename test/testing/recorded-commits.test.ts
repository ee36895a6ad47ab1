// @module-tag no-server
// A connection that is its own state store commits jobs with their records, and so must a recorded one.
import { Test } from '@nestjs/testing';
import { expect, onTestFinished, test, vi } from 'vitest';
import { Queue } from '../../lib/api/index.js';
import { MemoryBackend } from '../../lib/backends/memory/memory-backend.js';
import { Handle, Job, JobDelivery, provideJobs } from '../../lib/index.js';
import { drain, recordQueues } from '../../lib/testing.js';

@Job()
class Say {
  constructor(readonly word: string) {}

  handle(): void {}
}

@Job({ steps: true })
class Parent {
  constructor(readonly word: string) {}

  @Handle()
  async handle({ steps }: JobDelivery): Promise<void> {
    await steps.job('child', new Say('child'));
    await steps.sleep('rest', { seconds: 60 });
  }
}

const KEY = { uniqueKey: 'key', track: true };
const DEBOUNCE = { debounce: { key: 'key', seconds: 60 } };

test.each<[string, (queue: Queue) => Promise<unknown>, string[]]>([
  ['a job with a record', (queue) => queue.push(new Say('a'), { track: { retentionSeconds: 60 } }), ['a']],
  [
    'a unique job without its duplicate',
    async (queue) => {
      await queue.push(new Say('a'), KEY);
      await queue.push(new Say('b'), KEY);
    },
    ['a'],
  ],
  [
    'a job and its replacement',
    async (queue) => {
      await queue.push(new Say('a'), KEY);
      await queue.push(new Say('b'), { ...KEY, onDuplicate: 'replace' });
    },
    ['a', 'b'],
  ],
  [
    'the last of two debounced jobs',
    async (queue) => {
      await queue.push(new Say('a'), DEBOUNCE);
      await queue.push(new Say('b'), DEBOUNCE);
    },
    ['b'],
  ],
  [
    'a batch and its callback',
    (queue) => queue.batch([new Say('a'), new Say('b')], { onSuccess: new Say('done') }),
    ['a', 'b', 'done'],
  ],
  ['a flow', (queue) => queue.flow({ a: new Say('a'), b: { job: new Say('b'), after: ['a'] } }), ['a', 'b']],
  ['a parent and its child, but no wake-up', (queue) => queue.push(new Parent('a')), ['a', 'child']],
  ['a tracked chain', (queue) => queue.chain([new Say('a'), new Say('b')], { track: true }), ['a', 'b']],
])('recordQueues() commits and records %s', async (_, push, words) => {
  const commit = vi.spyOn(MemoryBackend.prototype, 'commit');
  onTestFinished(() => commit.mockRestore());
  const builder = Test.createTestingModule({ providers: provideJobs(Say, Parent) });
  const queues = recordQueues(builder);
  const app = await builder.compile();
  onTestFinished(() => app.close());

  await push(app.get(Queue));
  await drain(app, { delayed: true });

  expect(queues.pushes.map(({ args }) => args['word'])).toEqual(words);
  const committed = commit.mock.calls.flatMap(([{ store = [] }]) => store.map(({ id }) => id));
  expect(committed).toContain(queues.pushes.findLast(({ followUp }) => !followUp)?.id);
});
