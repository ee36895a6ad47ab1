// @module-tag no-server
// Each test starts the built command, because vitest would compile the TypeScript files itself.
import { mkdir, symlink } from 'node:fs/promises';
import { dirname, join, resolve } from 'node:path';
import { describe, expect, test } from 'vitest';
import { folderWith } from './support/config-file.js';
import { kinetisQueue } from './support/kinetis-queue.js';

type Files = Readonly<Record<string, string>>;

const CONFIG = 'libs/jobs/src/queue.config.ts';
const WITH_TYPESCRIPT = { typescript: 'typescript' };
const IMPORT_SQL = "import { sql } from '@kinetis/nestjs-queue/sql';";
const CONNECTIONS = "{ default: sql({ url: 'sqlite:queue.sqlite' }) }";
const EXPORT = `export default (): object => (${CONNECTIONS});`;

const TSCONFIGS = {
  'tsconfig.json': '{ "extends": "./config/base", /* A comment. */ }',
  'config/base.json': JSON.stringify({
    compilerOptions: {
      module: 'nodenext',
      target: 'es2023',
      paths: { '@app/jobs': ['../libs/jobs/src'], '@app/jobs/*': ['../libs/jobs/src/*'] },
    },
  }),
};

/** Runs `migrate` in a project. `packages` maps the name of each further package to its name in this repository. */
async function migrate(
  files: Files,
  { type = '', packages = WITH_TYPESCRIPT as Files, config = CONFIG, env = {} } = {},
) {
  const manifest = JSON.stringify({ type: type || undefined, 'kinetis-queue': { config } });
  const folder = await folderWith({ 'package.json': manifest, ...TSCONFIGS, ...files });
  const links = { '@kinetis/nestjs-queue': '..', '@nestjs/common': '@nestjs/common', ...packages };
  for (const [name, installed] of Object.entries(links)) {
    const link = join(folder, 'node_modules', name);
    await mkdir(dirname(link), { recursive: true });
    await symlink(resolve('node_modules', installed), link, 'junction');
  }
  const { code, err, locations } = await kinetisQueue(['migrate'], { folder, env });
  return { code, err, location: locations.join() };
}

const LOADED = { code: 0, err: '', location: expect.stringContaining('queue.sqlite') };

/** The configuration fails unless it gets the job's parameter types, and the instance of the package that Node has loaded. */
const WITH_JOBS = {
  'libs/jobs/src/index.ts': "export { Receipt, SendInvoice } from './send-invoice.job.js';",
  'libs/jobs/src/mailer.ts': `
    import { Injectable } from '@nestjs/common';
    @Injectable()
    export class Mailer {}`,
  'libs/jobs/src/send-invoice.job.ts': `
    import { Handle, Job, JobDelivery, Sensitive } from '@kinetis/nestjs-queue';
    import { Mailer } from '@app/jobs/mailer.js';
    export interface Receipt { id: number }
    enum Queues { Billing = 'billing' }
    @Job({ queue: Queues.Billing })
    export class SendInvoice {
      constructor(@Sensitive() readonly email: string, readonly dueAt: Date) {}
      @Handle()
      async handle(mailer: Mailer, delivery: JobDelivery): Promise<void> {}
    }`,
  [CONFIG]: `
    import { deepEqual, equal } from 'node:assert';
    import { createRequire } from 'node:module';
    import { SendInvoice } from '@app/jobs';
    import { Queue } from '@kinetis/nestjs-queue';
    ${IMPORT_SQL}
    equal(Queue, createRequire(process.cwd() + '/')('@kinetis/nestjs-queue').Queue);
    deepEqual(Reflect.getMetadata('design:paramtypes', SendInvoice), [String, Date]);
    ${EXPORT}`,
};

/** Two entities that import each other, as an ORM's do. */
const WITH_ENTITIES = {
  'libs/jobs/src/column.ts': 'export const Column = (): PropertyDecorator => () => undefined;',
  'libs/jobs/src/order.ts': `
    import { Column } from './column.js';
    import { Line } from './line.js';
    export class Order { @Column() id!: number; @Column() line: Line = new Line() }`,
  'libs/jobs/src/line.ts': `
    import { Column } from './column.js';
    import { Order } from './order.js';
    export class Line { @Column() order?: Order; owner = () => Order }`,
  [CONFIG]: `
    import { equal } from 'node:assert';
    import { Order } from './order.js';
    ${IMPORT_SQL}
    equal(new Order().line.owner(), Order);
    ${EXPORT}`,
};

test('a TypeScript file loads with aliases, decorated jobs and the same instance of the package', async () => {
  expect(await migrate(WITH_JOBS)).toEqual(LOADED);
});

describe.each(['commonjs', 'module'])('in a project of the type %s', { tags: ['release'] }, (type) => {
  test.each<[string, Files]>([
    ['TypeScript', WITH_TYPESCRIPT],
    ['no development dependencies', {}],
  ])('jobs load with %s', async (_, packages) => {
    expect(await migrate(WITH_JOBS, { type, packages })).toEqual(LOADED);
  });

  test.each([WITH_TYPESCRIPT, {}])('a default import is what the build gives, with %j', async (packages) => {
    const value = type === 'module' ? 'old.default' : 'old';
    const files = {
      'node_modules/old/index.js': 'Object.assign(exports, { __esModule: true, default: () => undefined });',
      [CONFIG]: `${IMPORT_SQL} import old from 'old'; ${value}(); ${EXPORT}`,
    };
    expect(await migrate(files, { type, packages })).toEqual(LOADED);
  });

  test('decorated properties and circular imports work', async () => {
    expect(await migrate(WITH_ENTITIES, { type })).toEqual(LOADED);
  });

  describe.each([WITH_TYPESCRIPT, {}])('with the packages %j', (packages) => {
    test.each([
      ['an object', `export default ${CONNECTIONS};`],
      ['a top-level await', `const all = await Promise.resolve(${CONNECTIONS}); export default all;`],
      ['an import in the function', `export default async () => (await import('./other')).default();`],
      ['an import from baseUrl', `export { default } from 'libs/jobs/src/other';`],
      ['a JSON file', `import file from './url.json'; export default { default: sql({ url: file.url }) };`],
      ['the path of the file', `new URL(import.meta.url); __dirname.length; ${EXPORT}`],
    ])('%s works', async (_, code) => {
      const files = {
        'tsconfig.json': '{ "compilerOptions": { "baseUrl": "./" } }',
        'libs/jobs/src/url.json': '{ "url": "sqlite:queue.sqlite" }',
        'libs/jobs/src/other.ts': IMPORT_SQL + EXPORT,
        [CONFIG]: IMPORT_SQL + code,
      };
      expect(await migrate(files, { type, packages })).toEqual(LOADED);
    });

    test.each([
      ['queue.config.mts', IMPORT_SQL + EXPORT],
      [
        'queue.config.cts',
        `import q = require('@kinetis/nestjs-queue/sql'); const { sql } = q; export = ${CONNECTIONS};`,
      ],
    ])('%s loads', async (config, code) => {
      expect(await migrate({ [config]: code }, { type, packages, config })).toEqual(LOADED);
    });
  });
});

test('a loader that is registered with Node comes first', { tags: ['release'] }, async () => {
  const files = {
    'register.mjs': `
      import { registerHooks } from 'node:module';
      const source = ${JSON.stringify(`${IMPORT_SQL} export default ${CONNECTIONS};`)};
      const load = (url, context, next) =>
        url.endsWith('.ts') ? { format: 'module', source, shortCircuit: true } : next(url, context);
      registerHooks({ load });`,
    [CONFIG]: 'Only that loader understands this file.',
  };
  expect(await migrate(files, { env: { NODE_OPTIONS: '--import=./register.mjs' } })).toEqual(LOADED);
});

test("with TypeScript 7, the compiler of Nest's CLI is used", { tags: ['release'] }, async () => {
  const packages = { typescript: 'typescript-7', '@nestjs/cli': '@nestjs/cli' };
  expect(await migrate(WITH_ENTITIES, { packages })).toEqual(LOADED);
});

describe('an error says what to do', { tags: ['release'] }, () => {
  test.each<[string, Files, Parameters<typeof migrate>[1], RegExp]>([
    ['no compiled file', {}, { config: 'dist/queue.config.js' }, /bundles.*TypeScript file/],
    ['no source file', {}, {}, /production image/],
    ['a syntax error', { [CONFIG]: '\nexport default {;' }, {}, /queue\.config\.ts\(2,/],
    [
      'a syntax error, without TypeScript',
      { [CONFIG]: '\nexport default {;' },
      { packages: {} },
      /queue\.config\.ts:2:/,
    ],
    [
      'an unknown alias',
      { [CONFIG]: "import '@app/mail';" },
      {},
      /@app\/mail.*queue\.config\.ts.*tsconfig\.json/,
    ],
    [
      'a missing base',
      { [CONFIG]: "import './a';", 'tsconfig.json': '{ "extends": "gone" }' },
      {},
      /gone.*extends/,
    ],
    [
      'decorated properties, without TypeScript',
      WITH_ENTITIES,
      { packages: {} },
      /order\.ts.*package typescript/,
    ],
    [
      'an error of the file',
      { [CONFIG]: "throw new Error('Set DATABASE_URL.');" },
      {},
      /: Set DATABASE_URL\.$/m,
    ],
  ])('%s', async (_, files, options, advice) => {
    expect(await migrate(files, options)).toMatchObject({ code: 64, err: expect.stringMatching(advice) });
  });
});
