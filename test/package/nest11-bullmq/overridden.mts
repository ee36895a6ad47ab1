// It compiles and runs only if `bullmq` is the shim, also for a dependency that asks for another version.
import assert from 'node:assert/strict';
import { Queue } from '@kinetis/nestjs-queue/bullmq';
import { Queue as Required } from 'plugin/index.cjs';
import { Queue as Imported } from 'plugin/index.mjs';
import { greet } from './src/greet.js';

const classes: (typeof Queue)[] = [Required, Imported];
for (const each of classes) assert.equal(each, Queue);
assert.equal(await greet('Ada'), 'Hello Ada');
