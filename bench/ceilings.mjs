// What the package could reach if its own code cost nothing, and what other designs could: npm run bench -- ceilings <backend>
import { comparisons, node24 } from './compare/libraries.mjs';
import { figureOf, median } from './compare/figures.mjs';
import { progress } from './compare/measure.mjs';
import { columns, spread } from './compare/report.mjs';
import { runComparison } from './compare/run-comparison.mjs';
import { planOf } from './compare/scales/plan.mjs';

const CEILINGS = {
  redis: {
    peer: 'bee-queue',
    only: ['drain.c1', 'latency'],
    driver: 'scripts-alone',
    designs: { 'scripts alone': {}, 'scripts alone, reserve parked at the server': { parked: true } },
  },
  postgres: {
    peer: 'graphile-worker',
    only: ['drain.c100'],
    driver: 'statements-alone',
    designs: {
      'statements alone': {},
      'statements alone, narrow rows': { narrow: true },
      'statements alone, 500 reserved': { limit: 250 },
    },
  },
};

const [backend] = process.argv.slice(2);
if (!Object.hasOwn(CEILINGS, backend)) {
  console[backend === '--help' ? 'log' : 'error']('Usage: npm run bench -- ceilings <redis | postgres>');
  process.exit(backend === '--help' ? 0 : 64);
}
const { peer, only, driver, designs } = CEILINGS[backend];
const comparison = comparisons[backend];
const alone = {
  kind: 'ours',
  driver: new URL(`compare/drivers/${backend}/${driver}.mjs`, import.meta.url).href,
};
const libraries = [
  ...comparison.libraries.filter(({ name }) => name === 'ours' || name === peer),
  ...Object.entries(designs).map(([name, options]) => ({ ...alone, name, options })),
].map((library) => ({ ...library, node: comparison.needsNode24 === true ? node24 : process.execPath }));
const { rounds, signal } = await runComparison(backend, {
  comparison,
  libraries,
  plan: planOf(backend, comparison),
  effort: { warmMs: 2_000, ms: 1_500, samples: 200, bytes: 200 },
  rounds: 3,
  only,
  tell: progress(false),
});
if (signal !== undefined) process.exit(1);

function toPeer(name, measurement) {
  const valueOf = (figures) => median([figures[measurement]].flat());
  const ratios = rounds.map((round) => valueOf(round[name]) / valueOf(round[peer]));
  return spread(figureOf(ratios));
}
const rows = libraries
  .filter(({ name }) => name !== peer)
  .map(({ name }) => [name, ...only.map((measurement) => toPeer(name, measurement))]);
console.log(columns([[`÷ ${peer}`, ...only], ...rows]));
