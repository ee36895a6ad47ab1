import { describe, expect, test, vi } from 'vitest';
import {
  MalformedJobSettledException,
  MAX_BODY_BYTES,
  MAX_BODY_LEVELS,
  nestsDeeperThan,
  parseUpToDepth,
  newHeader,
} from '../../../lib/contract/index.js';
import { UnserializableJobException } from '../../../lib/index.js';
import { Note } from '../../../lib/testing/conformance/fixtures.js';
import { Session } from '../../../lib/testing/conformance/session.js';
import { LONG } from '../../support/long.js';
import { mentions } from '../../support/mentions.js';
import { memoryHarness } from '../../support/conformance/memory-harness.js';
import { isTested } from '../../support/servers.js';
import { testedStores } from './support/stores.js';
import { withSession } from './support/with-session.js';

const HEADER = { ...newHeader({ leaseSeconds: null, priority: 0, uniqueKey: null }) };

/** A body that is right but for one argument, which stands there as it is. */
function bodyWith(argument: string): string {
  const head = `{"id":"${'a'.repeat(32)}","pushedAt":"2026-01-01T00:00:00.000Z","class":"${Note.name}"`;
  return `${head},"args":{"text":${argument}},"maxAttempts":null,"metadata":{},"chain":[]}`;
}

function nested(levels: number): string {
  return '['.repeat(levels) + ']'.repeat(levels);
}

const MANY_MIB = (LONG ? 100 : 17) * 1_024 * 1_024;

/** What a store does not take for itself is no danger: MariaDB's packets are 16 MiB, a message of SQS 1 MiB. */
const TOO_LONG_FOR = /^(mariadb|sqs)/;

const hostile: readonly (readonly [what: string, body: () => string | Uint8Array])[] = [
  ['100,000 levels of arrays', () => bodyWith(nested(100_000))],
  ['100,000 levels of objects', () => bodyWith(`${'{"a":'.repeat(100_000)}1${'}'.repeat(100_000)}`)],
  ['100,000 levels that never end', () => '['.repeat(100_000)],
  ['100,000 levels behind a string of brackets', () => bodyWith(`["]]]]\\"[[",${nested(100_000)}]`)],
  ['100,000 levels in a field that nobody knows', () => bodyWith(`"","later":${nested(100_000)}`)],
  ['levels in bytes that are no text', () => Buffer.concat([Buffer.from(nested(100_000)), Buffer.of(0xff)])],
];
const long: typeof hostile = [
  ['millions of empty arrays', () => bodyWith(`[${'[],'.repeat(MANY_MIB / 3)}1]`)],
  ['one long text', () => bodyWith(`"${'x'.repeat(MANY_MIB)}"`)],
];

describe.each(testedStores)('what somebody else stored on $name', ({ name, open }) => {
  let session: Session;
  withSession(open, (opened) => (session = opened));

  async function expectMalformed(_what: string, body: () => string | Uint8Array): Promise<void> {
    await session.storeRaw({ header: HEADER, body: body() });
    const answer = await session.poll([session.queue]);
    // Of the answer itself a failure would show all levels, and all of its millions of characters.
    expect(answer?.constructor).toBe(MalformedJobSettledException);
    expect((answer as MalformedJobSettledException).disposition).toMatch(/^(failed-store|removed)$/);
    // It names the limit that it broke, which a failed parse would not.
    expect(String((answer as Error).cause)).toMatch(/\b1,?000\b|\b16(,?\d{3},?\d{3}| MiB)|UTF-8/);
    const id = await session.push(new Note('after it'));
    const next = await session.take();
    expect(next.id).toBe(id);
    await session.connection.settler.ack(next);
  }

  test.each(hostile)('is settled as malformed, and the next job comes: %s', expectMalformed);

  // Release on a server: a slow machine does not send this much within the timeouts of the backends.
  const tags = /^(memory|sqlite)$/.test(name) ? [] : ['release'];
  test.each(TOO_LONG_FOR.test(name) ? [] : long)(
    'so is a body that is too long: %s',
    { tags, timeout: 180_000 },
    expectMalformed,
  );
});

describe.runIf(isTested('memory'))('a push', () => {
  test('of more than is read again is refused, and nothing is stored', async () => {
    const session = await Session.open(memoryHarness);
    const fits = 'x'.repeat(MAX_BODY_BYTES - 1_000);
    await expect(session.push(new Note(`${fits}${'x'.repeat(1_000)}`))).rejects.toThrow(
      UnserializableJobException,
    );
    await expect(session.push(new Note('é'.repeat(MAX_BODY_BYTES / 2)))).rejects.toThrow(
      mentions(MAX_BODY_BYTES),
    );
    expect(await session.api.size(session.queue)).toBe(0);
    await session.push(new Note(fits));
    expect((await session.take()).args['text']).toBe(fits);
    await session.close();
  });
});

describe('the depth of a text', { tags: ['no-server'] }, () => {
  test.each([3, 31, 32, 33, MAX_BODY_LEVELS, 100_000])('is measured at %s levels', (levels) => {
    const inner = nested(levels - 1);
    for (const text of [nested(levels), `{"[[\\\\":"]]\\"}}","b":${inner}}`, `[{},{},[[]],"[",${inner}]`]) {
      expect(() => JSON.parse(text) as unknown).not.toThrow();
      expect(nestsDeeperThan(text, levels - 1)).toBe(true);
      expect(nestsDeeperThan(text, levels)).toBe(false);
    }
  });

  test.each([0, 600_000])('decides whether it is parsed, also after %s shallow arrays', (arrays) => {
    const withLevels = (levels: number) =>
      `{"a":[${'[],'.repeat(arrays)}"[["],"b":[0,${nested(levels - 2)}]}`;
    expect(typeof parseUpToDepth(withLevels(MAX_BODY_LEVELS), MAX_BODY_LEVELS)).toBe('object');
    expect(typeof parseUpToDepth(withLevels(MAX_BODY_LEVELS + 1), MAX_BODY_LEVELS)).toBe('undefined');
  });

  test('keeps a million levels from the parser', ({ onTestFinished }) => {
    const parse = vi.spyOn(JSON, 'parse');
    onTestFinished(() => parse.mockRestore());
    expect(typeof parseUpToDepth(nested(1_000_000), MAX_BODY_LEVELS)).toBe('undefined');
    expect(parse.mock.calls.length).toBe(0);
  });
});
