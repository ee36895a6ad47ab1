// Compares the CPU time of a delivery in the two styles of handler and with a request-scoped provider. It uses the memory
// backend, where nothing hides the difference.
import 'reflect-metadata';
import { parseArgs } from 'node:util';
import { Inject, Injectable, Scope } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import {
  defineJob,
  Job,
  JobHandler,
  KinetisQueueModule,
  memory,
  provideJobs,
  Queue,
} from '../dist/lib/index.js';

const { values: flags } = parseArgs({
  options: {
    rounds: { type: 'string', default: '200' },
    json: { type: 'boolean' },
    help: { type: 'boolean' },
  },
});
const rounds = Number(flags.rounds);
if (flags.help || !Number.isInteger(rounds) || rounds < 1) {
  console.log('Usage: npm run bench -- handlers [--rounds=200] [--json]');
  process.exit(flags.help ? 0 : 64);
}

const JOBS = 5_000;
const WARM_UP_ROUNDS = 10;

class Processor {
  onHandled;

  async process() {
    this.onHandled();
  }
}

class Session {
  constructor(processor) {
    this.onHandled = processor.onHandled;
  }
}
Inject(Processor)(Session, undefined, 0);
Injectable({ scope: Scope.REQUEST })(Session);

class Invoice {
  constructor(invoice, address, plan) {
    this.invoice = invoice;
    this.address = address;
    this.plan = plan;
  }
}
class WithHandle extends Invoice {
  async handle(processor) {
    processor.onHandled();
  }
}
class Scoped extends WithHandle {}
class WithoutHandle extends Invoice {}
class Defined extends defineJob('invoice-3') {}
Job({ name: 'invoice-1', inject: [Processor] })(WithHandle);
Job({ name: 'invoice-2' })(WithoutHandle);
Job({ name: 'invoice-4', inject: [Session] })(Scoped);
JobHandler([WithoutHandle, Defined])(Processor.prototype, 'process');

const [address, plan] = ['someone@example.test', 'yearly'];
const styles = [
  { name: '@Job() with handle()', create: (invoice) => new WithHandle(invoice, address, plan) },
  { name: '@Job() with @JobHandler()', create: (invoice) => new WithoutHandle(invoice, address, plan) },
  { name: 'defineJob() with @JobHandler()', create: (invoice) => new Defined({ invoice, address, plan }) },
  { name: 'One request-scoped provider', create: (invoice) => new Scoped(invoice, address, plan), atMost: 4 },
].map((style) => ({ ...style, times: [] }));

class BenchModule {}
const app = await NestFactory.createApplicationContext(
  {
    module: BenchModule,
    imports: [
      KinetisQueueModule.forRoot({ connections: { default: memory() }, worker: { concurrency: 100 } }),
    ],
    providers: [Processor, Session, ...provideJobs(WithHandle, Scoped)],
  },
  { logger: false },
);

/** Returns the microseconds of CPU time for each job, from the first handler of a backlog to the last. */
async function measure({ create }) {
  const drained = new Promise((resolve) => {
    let handled = 0;
    let start;
    app.get(Processor).onHandled = () => {
      start ??= process.cpuUsage();
      handled += 1;
      if (handled === JOBS) resolve(process.cpuUsage(start));
    };
  });
  await app.get(Queue).pushMany(Array.from({ length: JOBS }, (_, index) => create(index)));
  const { user, system } = await drained;
  return (user + system) / JOBS;
}

for (let round = 0; round < WARM_UP_ROUNDS + rounds; round += 1) {
  // The order rotates, so that no style always follows the same one.
  for (const index of styles.keys()) {
    const style = styles[(round + index) % styles.length];
    const time = await measure(style);
    if (round >= WARM_UP_ROUNDS) style.times.push(time);
  }
}
await app.close();

const quantile = (values, share) =>
  Number(values.toSorted((a, b) => a - b)[Math.floor(share * values.length)].toFixed(3));
const results = styles.map(({ name, times, atMost }) => {
  const ratios = times.map((time, round) => time / styles[0].times[round]);
  return {
    name,
    microseconds: quantile(times, 0.5),
    ratio: quantile(ratios, 0.5),
    quartiles: [quantile(ratios, 0.25), quantile(ratios, 0.75)],
    ...(atMost && { atMost, met: quantile(ratios, 0.5) <= atMost }),
  };
});
if (flags.json) console.log(JSON.stringify(results, null, 2));
else console.table(results);
