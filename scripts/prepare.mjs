// npm runs this after `npm ci` and `npm install` in a clone, before `npm pack`, and in an install from a git URL.
// See ADR 0036 in docs/internals/adr/adoption.md.
import { resolve } from 'node:path';
import { ensureLibrary, ensureSqliteDriver } from './build.mjs';
import { root } from './run.mjs';

// `npm ci` in an application that depends on the git URL also ends up here, but with the application as its prefix.
const { npm_command: command, npm_config_local_prefix: prefix = '' } = process.env;
await (command === 'ci' && resolve(prefix) === resolve(root) ? ensureSqliteDriver() : ensureLibrary());
