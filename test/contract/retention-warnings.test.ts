// @module-tag no-server
import { expect, it, onTestFinished, vi } from 'vitest';
import { RetentionWarnings } from '../../lib/contract/index.js';

it('logs the first deletion of each queue at once, then one sum a minute, and the rest at close', () => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
  onTestFinished(() => void vi.useRealTimers());
  const logged = [];
  const warnings = new RetentionWarnings((message) =>
    logged.push(`${/mail|reports/.exec(message)} ${/\d+/.exec(message)}`),
  );
  for (const count of [0, 1, 2, 3]) warnings.deleted('mail', count);
  warnings.deleted('reports', 7);
  expect(logged.splice(0)).toEqual(['mail 1', 'reports 7']);

  vi.advanceTimersByTime(60_000);
  warnings.deleted('mail', 4);
  expect(logged.splice(0)).toEqual(['mail 5']);

  warnings.close();
  expect(logged).toEqual(['mail 4']);
  expect(vi.getTimerCount()).toBe(0);
});
