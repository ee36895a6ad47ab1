// The jobs of these scenes call a language model. They spend from a budget, and stream their replies.
import { type Code, type Fault, type JobPlan, type StepPlan, words } from '../plan.js';
import type { Scene } from './scene.js';

const FAULTS = words(
  'kill kill stop freeze freeze slow lose-reply lose-reply lose-request late-request refuse',
);
const GROUPS = ['x', 'y'];

function withSteps(scene: Scene, code: () => Code, sleepRate = 0): Partial<JobPlan> {
  const stepAt = (index: number): StepPlan =>
    index === 1 && scene.chance(sleepRate)
      ? { name: 'sleep2', type: 'sleep', seconds: 1 }
      : {
          name: `run${index + 1}`,
          type: 'run',
          ...code(),
          parallel: scene.maybe(0.25, true),
          undo: scene.maybe(0.25, { ...code(), does: undefined }),
        };
  return { class: 'steps', steps: scene.some(2, 3, stepAt) };
}

function faultOf(scene: Scene): Fault {
  return {
    type: scene.pick(FAULTS),
    ms: scene.pick([50, 400, 2_000, 7_000]),
    skip: scene.maybe(0.6, scene.integer(1, 3)),
    onlyWrites: scene.maybe(0.7, true),
  };
}

function nearPiece(scene: Scene, { name }: JobPlan) {
  return { when: { job: name, moment: 'piece', skip: scene.integer(0, 5) || undefined } };
}

/** Small and large calls compete for the budgets of a queue and its groups, and most correct their estimates. */
export function budgets(scene: Scene) {
  const { settings } = scene;
  const levels = settings.profile === 'broker' ? 'queue' : scene.pick(words('queue groups both both'));
  const ofGroup = { max: levels === 'both' ? 60 : 100, perSeconds: scene.pick([2, 4]) };
  settings.limits = {
    ...(levels !== 'groups' && { concurrency: 8, budget: { max: 100, perSeconds: scene.pick([2, 3]) } }),
    ...(levels !== 'queue' && { perGroup: { concurrency: 4, budget: ofGroup } }),
  };
  // The waits outlast both.
  Object.assign(settings, { leaseSeconds: 4, timeoutSeconds: scene.maybe(0.5, 2) });
  const code = (): Code => {
    const amount = scene.pick([5, 20, 20, 40, ofGroup.max, ofGroup.max]);
    const actual = scene.pick([undefined, 0, amount / 5, amount / 2, amount * 1.5]);
    return { ...scene.code(0.15, [undefined, 30, 400]), spends: { amount, actual } };
  };
  const create = () =>
    scene.job(scene.chance(0.2) ? withSteps(scene, code) : code(), {
      group: levels === 'queue' ? undefined : scene.maybe(0.85, scene.pick(GROUPS)),
      track: scene.maybe(0.7, true),
    });
  scene.add('pushMany', { jobs: scene.some(4, 6, create) });
  scene.some(3, 5, () => scene.add('push', { ...scene.within(4_000), jobs: [create()] }));
  for (const job of scene.jobs.filter(({ steps, options }) => steps || options.track))
    if (scene.chance(0.3))
      scene.act('cancel', job, { when: { job: job.name, moment: 'spend' }, ...scene.within(1_500) });
}

/** Readers follow jobs that start over, are cancelled or are retried. Some readers continue in another process. */
export function outputs(scene: Scene) {
  scene.settings.leaseSeconds = 4;
  const code = (): Code => ({
    ...scene.code(0.35, [undefined, undefined, 400]),
    writes: scene.chance(0.04)
      ? { count: 4, padding: 100_000 }
      : {
          count: scene.integer(1, 6),
          gapMs: scene.pick([undefined, 10, 60, 300, 900]),
          isUnawaited: scene.maybe(0.2, true),
        },
  });
  let readers = 0;
  scene.some(2, 4, () => {
    const job = scene.job(scene.chance(0.45) ? withSteps(scene, code, 0.3) : code(), { track: true });
    scene.add('push', { ...scene.within(500), jobs: [job] });
    scene.some(1, 3, () =>
      scene.add('output', {
        ...(scene.chance(0.3) ? nearPiece(scene, job) : scene.near(job, 'reply reply start end outcome')),
        by: `reader${(readers += 1)}`,
        target: job.name,
        options: scene.pick([
          {},
          {},
          { limit: scene.integer(1, 4) },
          { abortsAfterMs: scene.integer(1, 900) },
        ]),
      }),
    );
    if (scene.chance(0.2)) scene.act('cancel', job, nearPiece(scene, job));
    if (scene.chance(0.5))
      scene.act(scene.pick(words('retry retry forget')), job, scene.near(job, 'failure'));
  });
}

/** The strict rules of a budget also hold if workers only stop. */
export function gracefulStops(scene: Scene) {
  for (const { name } of scene.sample(scene.jobs, scene.integer(1, 3)))
    scene.add('fault', {
      when: { job: name, moment: 'spend' },
      ...scene.within(1_000),
      faults: [{ type: 'stop' }],
    });
}

/** Faults hit the workers while they wait, correct and write, and the readers. */
export function generationFaults(scene: Scene) {
  const writes = scene.settings.scene === 'outputs';
  if (writes) {
    // A stall outlasts this history, and a slow writer this timeout.
    scene.settings.history = scene.maybe(0.2, { maxAgeSeconds: 3 });
    scene.settings.timeoutSeconds = scene.maybe(0.25, 2);
  }
  // Only a broker stores a message twice.
  for (const event of scene.events.filter(({ jobs }) => jobs))
    event.faults = scene.maybe(0.25, [{ type: 'duplicate' }]);
  for (const event of scene.events.filter(({ type }) => type === 'output'))
    event.faults = scene.maybe(0.3, [{ ...faultOf(scene), onlyWrites: undefined }]);
  scene.some(2, 5, () => {
    const job = scene.pick(scene.jobs);
    const { when } = writes && scene.chance(0.6) ? nearPiece(scene, job) : scene.near(job, 'start end end');
    scene.add('fault', { when, faults: [faultOf(scene)] });
  });
  if (!scene.chance(0.3)) return;
  const type = scene.pick(words('refuse refuse lose-reply'));
  const [rate, forMs] = scene.pick([
    [1, 3_000],
    [1, 35_000],
    [0.2, 10_000],
  ]);
  scene.add('fault', {
    ...scene.near(scene.pick(scene.jobs), 'start'),
    faults: [{ type, rate, forMs, server: 'store' }],
  });
}
