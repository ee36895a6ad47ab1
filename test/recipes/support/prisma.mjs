#!/usr/bin/env node
// The `prisma` command of these tests. Prisma 7 migrates with a native engine that is not on the npm registry, so only
// `generate` runs on it. The other commands run on Prisma 6, whose package contains that engine as WebAssembly.
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';

const args = process.argv.slice(2);
const name = args[0] === 'generate' ? 'prisma' : 'prisma-6';
if (name === 'prisma-6') args.push('--config', join(import.meta.dirname, 'prisma-6.config.mjs'));
// Prisma 7 generates no client in these commands.
if (['dev', 'push', 'reset'].includes(args[1])) args.push('--skip-generate');

// Naming an existing file keeps Prisma from downloading an engine.
const engines = {
  PRISMA_SCHEMA_ENGINE_BINARY: process.execPath,
  PRISMA_QUERY_ENGINE_LIBRARY: process.execPath,
};
const cli = join(import.meta.dirname, '../node_modules', name, 'build/index.js');
const env = { ...process.env, ...engines, CHECKPOINT_DISABLE: '1' };
process.exitCode = spawnSync(process.execPath, [cli, ...args], { env, stdio: 'inherit' }).status ?? 1;
