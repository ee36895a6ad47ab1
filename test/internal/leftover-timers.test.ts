// @module-tag no-server
import { expect, test, vi } from 'vitest';
import { sleep } from '../../lib/internal/time.js';
import { cancelLeftoverTimers } from '../support/leftover-timers.js';

test('the timers that a test file leaves never fire, and later ones do', async () => {
  const fired = vi.fn<(name: string) => void>();
  setTimeout(fired, 1, 'leftover timer');
  void sleep(1).then(() => fired('leftover sleep'));
  cancelLeftoverTimers();
  setTimeout(fired, 1, 'later timer');
  await sleep(1);
  expect(fired.mock.calls).toEqual([['later timer']]);
});
