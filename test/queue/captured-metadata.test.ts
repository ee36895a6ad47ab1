import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { InvalidQueueArgumentException, type JobBody } from '../../lib/contract/index.js';
import { Job } from '../../lib/jobs/index.js';
import { queuesOver, StoringBackend } from '../support/backends/fake-backend.js';

@Job()
class Send {
  constructor(readonly to: string) {}

  handle(): void {}
}

describe('captured metadata', () => {
  const capturing = (captured: unknown) => {
    const backend = new StoringBackend();
    const reporter = { warn: vi.fn(), error: vi.fn() };
    const queue = queuesOver({ default: backend }, { captureMetadata: () => captured, reporter }).default;
    const stored = () => backend.stored.map((job) => (JSON.parse(job.body) as JobBody).metadata);
    return { queue, stored, reporter };
  };

  it('leaves out undefined and null, in every kind of push', async () => {
    const { queue, stored } = capturing({ tenant: undefined, user: null, trace: '' });
    await queue.push(new Send('a'));
    await queue.pushMany([new Send('a'), { job: new Send('b'), metadata: { tenant: 'acme' } }]);
    await queue.chain([new Send('a'), new Send('b')]);
    expect(stored()).toEqual([{ trace: '' }, { trace: '' }, { trace: '', tenant: 'acme' }, { trace: '' }]);
  });

  it.each([
    ['a number', 4711],
    ['an object', { id: 4711 }],
    ['a long string', '4711'.repeat(2_000)],
    ['a lone surrogate', '4711\ud800'],
  ])('names the option and the key of %s, but not the value', async (_, tenant) => {
    const { queue } = capturing({ trace: 't', tenant });
    const error = await queue.push(new Send('a')).catch((thrown: unknown) => thrown);
    expect(error).toBeInstanceOf(InvalidQueueArgumentException);
    expect(error.message).toMatch(/captureMetadata.*"tenant"/);
    expect(error.message).not.toContain('4711');
    await queue.push(new Send('a'), { metadata: { tenant: 'acme' } });
  });

  it("names them if it is too large only together with the push's own", async () => {
    const { queue } = capturing({ trace: 't', tenant: 'a'.repeat(3_000) });
    const pushing = queue.push(new Send('a'), { metadata: { note: 'b'.repeat(3_000) } });
    await expect(pushing).rejects.toThrow(/captureMetadata.*"tenant"/);
  });

  it.each([Promise.resolve({ tenant: 'acme' }), new Map([['tenant', 'acme']]), 'acme', new Set(['acme'])])(
    'warns once of %o, whose keys would be lost',
    async (captured) => {
      const { queue, stored, reporter } = capturing(captured);
      await queue.push(new Send('a'));
      await queue.push(new Send('a'));
      expect(reporter.warn.mock.calls.map(([text]) => text)).toEqual([
        expect.stringContaining('captureMetadata'),
      ]);
      expect(stored()).toEqual([{}, {}]);
    },
  );

  it('does not leave the rejection of an async function unhandled', async () => {
    const reporter = { warn: vi.fn(), error: vi.fn() };
    const captureMetadata = () => Promise.reject(new Error('There is no tenant.'));
    const queue = queuesOver({ default: new StoringBackend() }, { captureMetadata, reporter }).default;
    const onUnhandled = vi.fn();
    process.once('unhandledRejection', onUnhandled);
    onTestFinished(() => void process.off('unhandledRejection', onUnhandled));
    await queue.push(new Send('a'));
    await new Promise(setImmediate);
    expect(onUnhandled).not.toHaveBeenCalled();
  });
});
