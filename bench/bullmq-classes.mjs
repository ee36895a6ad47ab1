// Runs the same BullMQ program on BullMQ and on our classes, in alternating order on one server.
import { figureOf, numberText, ratioOf, spreadText } from './compare/figures.mjs';
import { LibraryProcess } from './compare/process.mjs';

const flags = process.argv.slice(2);
if (flags.some((flag) => !/^--(json|rounds=[1-9]\d*|only=.+)$/.test(flag))) {
  console.log(`Usage: npm run bench -- bullmq-classes [--rounds=5] [--only=<pattern>] [--json]
The pattern selects by name, such as "redis removed" or "postgres kept drain.c10$".
Peers are installed by: npm ci --prefix bench/peers`);
  process.exit(flags.includes('--help') ? 0 : 64);
}
const valueOf = (name) => flags.find((flag) => flag.startsWith(`--${name}=`))?.slice(name.length + 3);
const only = new RegExp(valueOf('only') ?? '');
const driver = new URL('compare/drivers/bullmq-program.mjs', import.meta.url).href;
const EFFORT = { bytes: 200, warmMs: 3_000, ms: 1_500 };

const drain = (concurrency, most) => async (child, filled) => {
  const count = await child.ask('fill', { ...EFFORT, least: 5_000, count: most, ms: 3_000 });
  await filled();
  return (await child.ask('drain', { ...EFFORT, name: 'drain', concurrency, count })).perSecond;
};
const add = (mode) => (child) => child.ask('enqueue', { ...EFFORT, mode });
const MEASUREMENTS = Object.entries({
  'drain.c1': drain(1, 25_000),
  'drain.c10': drain(10, 50_000),
  'drain.c100': drain(100, 80_000),
  'add.one': add('one'),
  'add.inFlight100': add('inFlight100'),
  'add.bulk': add('bulk'),
});

async function measure(testbed, { name, take, removes }) {
  const rounds = Array.from({ length: Number(valueOf('rounds') ?? 5) }, () => ({}));
  for (const [index, rates] of rounds.entries()) {
    for (const kind of index % 2 === 0 ? ['ours', 'peer'] : ['peer', 'ours']) {
      const library = { name: kind, kind, driver, options: { isOurs: kind === 'ours', removes } };
      const where = await testbed.fresh(library);
      const child = await LibraryProcess.start(library, where);
      rates[kind] = await take(child, () => testbed.filled?.(where)).finally(() => child.end({ kill: true }));
    }
  }
  const [ours, bullmq] = ['ours', 'peer'].map((kind) => figureOf(rounds.map((rates) => rates[kind])));
  return { name, ours, bullmq, ratio: ratioOf(rounds, (rates) => [rates.ours, rates.peer]) };
}

const lineOf = ({ name, ours, bullmq, ratio }) =>
  `${name}: ${numberText(ours)} jobs/s, ${spreadText(ratio)} of BullMQ's ${numberText(bullmq)}`;

// Ending the processes fails the measurement, which closes the server.
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => void LibraryProcess.stopAll());
for (const backend of ['redis', 'postgres']) {
  const cases = ['removed', 'kept']
    .flatMap((jobs) =>
      MEASUREMENTS.map(([name, take]) => ({
        name: `${backend} ${jobs} ${name}`,
        take,
        removes: jobs === 'removed',
      })),
    )
    .filter(({ name }) => only.test(name));
  if (cases.length === 0) continue;
  const testbed = await (await import(`./compare/testbeds/${backend}.mjs`)).openTestbed();
  try {
    for (const each of cases)
      console.log((flags.includes('--json') ? JSON.stringify : lineOf)(await measure(testbed, each)));
  } finally {
    await testbed.close();
  }
}
