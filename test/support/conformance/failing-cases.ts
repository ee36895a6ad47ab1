import { AssertionError } from 'node:assert';
import { QueueException } from '../../../lib/index.js';
import { type ConformanceHarness, planConformance } from '../../../lib/testing.js';

const AT_ONCE = 24;

/**
 * Runs cases, several at once, and names those that find a fault. Each case must get its own store. Any other error
 * rejects, and a case that hangs makes the test time out: neither shows that the suite catches anything.
 */
export async function failingCases(
  harness: ConformanceHarness,
  only: (title: string) => boolean = () => true,
): Promise<string[]> {
  const left = planConformance(harness).applicable.filter(({ title }) => only(title));
  const failed: string[] = [];
  const work = async (): Promise<void> => {
    for (let next = left.shift(); next !== undefined; next = left.shift()) {
      try {
        await next.run(harness);
      } catch (error) {
        if (!(error instanceof AssertionError || error instanceof QueueException)) throw error;
        // Vitest shows this only if the calling test fails.
        console.error(`${next.title}: ${error.message}`);
        failed.push(next.title);
      }
    }
  };
  await Promise.all(Array.from({ length: AT_ONCE }, work));
  return failed;
}
