// Bundles test/package/bare with one driver installed, and runs the result where there is no node_modules.
import { rm, symlink } from 'node:fs/promises';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { mustRun, root, run } from '../run.mjs';
import { withServers } from './servers.mjs';

/** Nest's own optional packages, as docs/operations/bundling.md lists them. */
const EXTERNAL = [
  '@nestjs/microservices',
  '@nestjs/websockets',
  '@nestjs/platform-express',
  'class-transformer',
  'class-validator',
];

const COMMON_JS = { format: 'cjs', outExtension: { '.js': '.cjs' } };
/** With splitting, a CommonJS driver has only a default export. */
const SPLIT_MODULES = {
  format: 'esm',
  outExtension: { '.js': '.mjs' },
  splitting: true,
  // Splitting would otherwise load Nest's decorators first.
  inject: ['reflect-metadata'],
  banner: { js: "const require = process.getBuiltinModule('node:module').createRequire(import.meta.url);" },
};

export const BUNDLES = [
  { driver: 'ioredis', server: 'redis', connection: 'redis', output: COMMON_JS },
  { driver: 'amqplib', server: 'rabbitmq', connection: 'rabbitmq', output: SPLIT_MODULES },
];

/** The bundle runs a job with its driver, and names the driver that another backend would need. */
export async function checkBundle(cwd, { driver, server, connection, output }) {
  const file = await bundleWith(cwd, driver, output);
  await withServers([server], async ([{ env: given }]) => {
    const rabbitmq = { QUEUE_RABBITMQ_URL: given.AMQP_URL, QUEUE_RABBITMQ_QUEUE_PREFIX: given.AMQP_PREFIX };
    const env = { ...given, ...rabbitmq, QUEUE_CONNECTION: connection };
    const printed = await mustRun(process.execPath, [file], { env });
    if (!printed.includes('The job ran.')) throw new Error(`Expected the job to run, but got:\n${printed}`);
  });
  const env = { QUEUE_CONNECTION: 'sql', DB_URL: 'postgres://postgres@127.0.0.1/postgres' };
  const missing = await run(process.execPath, [file], { env, capture: true });
  if (missing.code === 0 || !missing.output.includes('npm install "pg@'))
    throw new Error(`Expected an error that names the package to install, but got:\n${missing.output}`);
}

/** Returns the entry file of the bundle, which is outside the application's folder. */
async function bundleWith(cwd, driver, output) {
  const esbuild = createRequire(join(cwd, 'package.json'))('esbuild');
  const [link, outdir] = [join(cwd, 'node_modules', driver), `${cwd}-${driver}`];
  await symlink(join(root, 'node_modules', driver), link);
  try {
    await esbuild.build({
      absWorkingDir: cwd,
      entryPoints: ['main.js'],
      outdir,
      bundle: true,
      platform: 'node',
      keepNames: true,
      external: EXTERNAL,
      logLevel: 'silent',
      ...output,
    });
  } finally {
    await rm(link);
  }
  return join(outdir, `main${output.outExtension['.js']}`);
}
