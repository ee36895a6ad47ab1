import { fileURLToPath } from 'node:url';
import { configDefaults, defineConfig } from 'vitest/config';
import { BaseSequencer, type TestSpecification } from 'vitest/node';

const lib = fileURLToPath(new URL('./lib', import.meta.url));

/**
 * In a fresh clone, vitest would start with the largest files. The conformance files are small and slow, so they would
 * run alone at the end.
 */
class ConformanceFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const rank = ({ moduleId }: TestSpecification): number => (moduleId.includes('/conformance/') ? 0 : 1);
    return (await super.sort(files)).toSorted((a, b) => rank(a) - rank(b));
  }
}

export default defineConfig({
  oxc: { decorator: { legacy: true, emitDecoratorMetadata: true } },
  resolve: {
    alias: [
      { find: /^@kinetis\/nestjs-queue$/, replacement: `${lib}/index.ts` },
      { find: /^@kinetis\/nestjs-queue\/(.+)$/, replacement: `${lib}/$1.ts` },
    ],
  },
  test: {
    include: ['test/**/*.test.ts'],
    // These have their own runners.
    exclude: [...configDefaults.exclude, 'test/compat/**', 'test/recipes/**', 'test/programs/**'],
    globalSetup: process.env['KINETIS_TEST_SERVER'] ? ['test/support/server-version.ts'] : [],
    setupFiles: ['test/support/setup.ts'],
    env: {
      // No test may look for credentials on an instance metadata service.
      AWS_EC2_METADATA_DISABLED: 'true',
      AWS_SDK_JS_NODE_VERSION_SUPPORT_WARNING_DISABLED: 'true',
    },
    tags: [
      { name: 'no-server', description: 'Needs no server, so a run that tests only servers skips it.' },
      {
        name: 'property',
        description: 'A property test, which the release tier repeats with a random seed.',
      },
      {
        name: 'release',
        description: 'Slow, or dependent on the speed of the machine. Only `npm run test:release` runs it.',
      },
      {
        name: 'alone',
        description: 'A release test that needs a free core, so no other test runs next to it.',
      },
      { name: 'versions', description: 'A release test that also runs on the newer server versions.' },
    ],
    // Only failed tests show their output.
    silent: 'passed-only',
    slowTestThreshold: 20_000,
    hideSkippedTests: true,
    testTimeout: 60_000,
    hookTimeout: 60_000,
    // Test files share the modules that their process has loaded: importing Nest and the ORM anew for each of them took
    // as long as the tests. A file that registers something for the process has to take it back.
    isolate: false,
    sequence: { sequencer: ConformanceFirst },
    // More than cores: many tests wait for servers, processes and leases.
    maxWorkers: 3,
    // The conformance suite where time is real: its cases mostly wait.
    maxConcurrency: 16,
  },
});
