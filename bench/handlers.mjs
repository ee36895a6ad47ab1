// Compares the CPU time of a delivery in each style of handler, on the memory backend, where nothing hides the difference.
import 'reflect-metadata';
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
import { quantile } from './compare/figures.mjs';
import { readCommandLine } from './support/command-line.mjs';

const { rounds } = readCommandLine({ rounds: 200 });

const JOBS = 5_000;
const WARM_UP_ROUNDS = 10;

class Processor {
  onHandled;

  async process() {
    this.onHandled();
  }
}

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
class WithoutHandle extends Invoice {}
class Defined extends defineJob('invoice-3') {}
Job({ name: 'invoice-1', inject: [Processor] })(WithHandle);
Job({ name: 'invoice-2' })(WithoutHandle);
JobHandler([WithoutHandle, Defined])(Processor.prototype, 'process');

const [address, plan] = ['someone@example.test', 'yearly'];
const styles = [
  { name: '@Job() with handle()', create: (invoice) => new WithHandle(invoice, address, plan) },
  { name: '@Job() with @JobHandler()', create: (invoice) => new WithoutHandle(invoice, address, plan) },
  { name: 'defineJob() with @JobHandler()', create: (invoice) => new Defined({ invoice, address, plan }) },
].map((style) => ({ ...style, times: [] }));

class BenchModule {}
const app = await NestFactory.createApplicationContext(
  {
    module: BenchModule,
    imports: [
      KinetisQueueModule.forRoot({ connections: { default: memory() }, worker: { concurrency: 100 } }),
    ],
    providers: [Processor, ...provideJobs(WithHandle)],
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

for (const { name, times } of styles) {
  const ratios = times.map((time, round) => time / styles[0].times[round]);
  const [low, middle, high] = [0.25, 0.5, 0.75].map((share) => quantile(ratios, share).toFixed(2));
  console.log(`${name}: ${quantile(times, 0.5).toFixed(1)} µs, ratio ${middle} (quartiles ${low}–${high})`);
}
