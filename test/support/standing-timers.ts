import { vi } from 'vitest';

/** No timeout that the work sets ever ends: however slow the machine, all of it happens within one interval. */
export async function whileTimersStand(work: () => Promise<void>): Promise<void> {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'], shouldClearNativeTimers: true });
  try {
    await work();
  } finally {
    vi.useRealTimers();
  }
}
