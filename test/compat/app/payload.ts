/** What every job carries, and what every handler must receive. */
export const PAYLOAD = {
  date: new Date('2026-01-02T03:04:05.678Z'),
  data: {
    text: 'Zoë 日本語 🚀 "quoted" \\ \n',
    numbers: [0, -1.5, Number.MAX_SAFE_INTEGER],
    nested: { none: null },
  },
  metadata: { tenant: 'acme' },
};

/** JSON cannot hold this value. */
export const EXACT_VALUE = { date: PAYLOAD.date, count: 2n ** 64n, bytes: Buffer.from([0, 255]) };

/** The value of a sensitive step or signal. */
export const SECRET_VALUE = { ...EXACT_VALUE, token: 'tok_4f9Qz7LmX2' };

/** A flow stores a result of this size in a record of its own. */
export const LARGE_RESULT = 'x'.repeat(100_000);
