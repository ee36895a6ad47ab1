// The payload that every library gets.

/** The approximate length of a payload as JSON. */
export const PAYLOAD_BYTES = 200;
const FRAME = 120;

/** Whether the job of a payload gets a unique key, if one of `keyEvery` jobs does. */
export const hasKey = ({ invoice }, keyEvery) => keyEvery !== undefined && invoice % keyEvery === 0;

export function payloadOf(n) {
  return {
    invoice: n,
    address: 'someone@example.test',
    at: '2026-01-01T00:00:00.000000Z',
    note: 'x'.repeat(PAYLOAD_BYTES - FRAME),
  };
}
