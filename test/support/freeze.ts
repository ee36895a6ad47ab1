import { onTestFinished, vi } from 'vitest';

/** Moves one clock forward without running a timer, as a freeze of the process does. It lasts until the test ends. */
export function jumpClock(clock: 'wall' | 'monotonic', ms: number): void {
  const source: { now(): number } = clock === 'wall' ? Date : performance;
  const now = vi.isMockFunction(source.now) ? source.now.getMockImplementation() : source.now.bind(source);
  const spy = vi.spyOn(source, 'now').mockImplementation(() => Number(now?.()) + ms);
  onTestFinished(() => spy.mockRestore());
}
