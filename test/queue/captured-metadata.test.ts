// @module-tag no-server
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { InvalidQueueArgumentException, type JobBody } from '../../lib/contract/index.js';
import { connectQueue, KinetisQueueModule, memory, QueueConfigurationException } from '../../lib/index.js';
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
    const queue = queuesOver({ default: backend }, { captureMetadata: () => captured }).default;
    const stored = () => backend.stored.map((job) => (JSON.parse(job.body) as JobBody).metadata);
    return { queue, stored };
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

  class Context {
    get tenant(): string {
      return 'acme';
    }
  }

  it.each([
    ['a promise', Promise.resolve({ tenant: 'acme' })],
    ['a Map', new Map([['tenant', 'acme']])],
    ['a string', 'acme'],
    ['a list of entries', [['tenant', 'acme']]],
    ['a function', () => ({ tenant: 'acme' })],
    ['an async generator', (async function* () {})()],
    ['an instance with getters', new Context()],
  ])('rejects the push for %s, whose keys would be lost', async (_, captured) => {
    const { queue, stored } = capturing(captured);
    const error = await queue.push(new Send('a')).catch((thrown: unknown) => thrown);
    expect([error.code, stored()]).toEqual(['QUEUE_CONFIGURATION', []]);
    expect(error.message).not.toContain('acme');
  });

  it.each([
    [null, {}],
    ['', {}],
    [new Send(undefined), {}],
    [new Send('a'), { to: 'a' }],
  ])('accepts %o', async (captured, metadata) => {
    const { queue, stored } = capturing(captured);
    await queue.push(new Send('a'));
    expect(stored()).toEqual([metadata]);
  });

  it('rejects an async function before any push', async () => {
    const captureMetadata = async () => ({ tenant: 'acme' });
    const connections = { default: memory() };
    expect(() => KinetisQueueModule.forRoot({ connections, captureMetadata })).toThrow(
      QueueConfigurationException,
    );
    await expect(connectQueue(memory(), { captureMetadata })).rejects.toThrow(QueueConfigurationException);
  });

  it('does not leave the rejection of an async function unhandled', async () => {
    const captureMetadata = () => Promise.reject(new Error('There is no tenant.'));
    const queue = queuesOver({ default: new StoringBackend() }, { captureMetadata }).default;
    const onUnhandled = vi.fn();
    process.once('unhandledRejection', onUnhandled);
    onTestFinished(() => void process.off('unhandledRejection', onUnhandled));
    await expect(queue.push(new Send('a'))).rejects.toThrow(QueueConfigurationException);
    await new Promise(setImmediate);
    expect(onUnhandled).not.toHaveBeenCalled();
  });
});
