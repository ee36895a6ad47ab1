// @module-tag no-server
// @module-tag property
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { Secrets } from '../../lib/jobs/index.js';

/** With two letters, secrets often share their start and overlap. */
const word = (minLength, maxLength) => fc.string({ unit: fc.constantFrom('a', 'b'), minLength, maxLength });

function hiddenByPlainSearch(text, secrets) {
  const isHidden = Array.from(text, (_, index) =>
    secrets.some((secret) => {
      const at = text.lastIndexOf(secret, index);
      return at !== -1 && at + secret.length > index;
    }),
  );
  return Array.from(text, (letter, index) => (isHidden[index] ? '*' : letter))
    .join('')
    .replaceAll(/\*+/g, '*');
}

test('redaction hides what a plain search finds, also if secrets are added between texts', async () => {
  const rounds = fc.array(fc.tuple(fc.array(word(4, 9), { maxLength: 4 }), word(0, 30)), { maxLength: 5 });
  await fc.assert(
    fc.property(rounds, (each) => {
      const [secrets, known] = [new Secrets(), []];
      for (const [added, text] of each) {
        secrets.add(added);
        known.push(...added);
        expect(secrets.forStorage(text).replaceAll(/(\[redacted\])+/g, '*')).toBe(
          hiddenByPlainSearch(text, known),
        );
      }
    }),
    { numRuns: 1_000 },
  );
});
