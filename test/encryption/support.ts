import { onTestFinished } from 'vitest';
import { type BackendFactory, connectQueue, type FeatureOptions } from '../../lib/index.js';
import { memoryServers, wrap } from '../support/feature-fixture.js';

export const [KEY, NEW_KEY] = [1, 2].map((byte) => Buffer.alloc(32, byte).toString('base64'));
export const SECRET = 'hunter2-token';

/** The options of a connection with these keys. */
export const keyed = (...keys: string[]) => (keys.length === 0 ? {} : { encryption: { keys } });

export const decrypting = (...keys: string[]) => ({ encryption: { keys, decryptOnly: true } });

/** Whether a text has the marker as it is, in hexadecimal digits, or at any offset inside base64. */
export function reveals(text: string, marker: string): boolean {
  const inBase64 = [0, 1, 2].flatMap((offset) =>
    (['base64', 'base64url'] as const).map((encoding) =>
      Buffer.from(' '.repeat(offset) + marker)
        .toString(encoding)
        .slice(4, -4),
    ),
  );
  return [marker, Buffer.from(marker).toString('hex'), ...inBase64].some((form) => text.includes(form));
}

/** Changes one character near the end of each ciphertext. */
export function tampered(text: string): string {
  return text.replaceAll(
    /(==:[\w+/]*)([\w+/])([\w+/]{3}=*)(?=\\*")/g,
    (_, start, letter, end) => start + (letter === 'A' ? 'B' : 'A') + end,
  );
}

export async function connect(connections: BackendFactory | Record<string, BackendFactory>) {
  const logs: unknown[] = [];
  const log = (entry: unknown) => void logs.push(entry);
  const app = await connectQueue(connections, { logger: { log, warn: log, error: log } });
  onTestFinished(() => app.close());
  return Object.assign(app, { logs });
}

/** A server in memory, and a function that connects another application to it. */
export async function sharedMemory(features: FeatureOptions = {}) {
  const { jobs: backend } = await memoryServers();
  const open = (...keys: string[]) => {
    const featureOptions = { stateStore: true, ...features, ...keyed(...keys) };
    return connect(() => wrap(backend, { featureOptions, close: async () => undefined }));
  };
  return { backend, open };
}
