import { type JobPlan, words } from '../plan.js';
import type { Scene } from './scene.js';

/** Two tenants share queues, chains, batches, flows and keys. One of them is erased while the workers run. */
export function erasure(scene: Scene) {
  Object.assign(scene.settings, {
    profile: scene.pick(['one-server', 'separate-store']),
    leaseSeconds: 4,
    crashAllowance: 1,
    ...scene.maybe(0.4, { distant: 'ops', workerLagMs: scene.pick([8, 30]) }),
    ...scene.maybe(0.2, { concurrency: scene.pick([1, 2]), prefetch: scene.maybe(0.5, 2) }),
    history: scene.maybe(0.15, { maxCount: 1 }),
    backendOptions: scene.maybe(0.3, { monitoring: true }),
  });
  const names: string[] = [];
  const assign = (job: JobPlan, rate: number) => (scene.chance(rate) && names.push(job.name), job);
  const plain = (rate: number, options = {}) =>
    assign(
      scene.job(
        { ...scene.code(0.3), hasProgress: scene.maybe(0.3, true) },
        {
          metadata: undefined,
          track: scene.pick([undefined, true, { args: true }]),
          delaySeconds: scene.maybe(0.2, scene.pick([0.3, 2])),
          ...options,
        },
      ),
      rate,
    );
  const withSteps = (rate: number, depth = 0): JobPlan => {
    const job = assign(scene.job(scene.workflow(0.3), { metadata: undefined }), rate);
    if (job.steps[0].undo) job.steps[0].undo = scene.code(0.2);
    const childRate = names.includes(job.name) ? 0.7 : 0.15;
    const createChild = () =>
      depth === 0 && scene.chance(0.3)
        ? withSteps(childRate, 1)
        : plain(childRate, { track: undefined, delaySeconds: undefined });
    const hasChild = scene.chance(0.4);
    if (hasChild) job.steps[1] = { name: 'child2', type: 'child', child: createChild() };
    else if (scene.chance(0.4)) {
      job.steps[1] = { name: 'wait2', type: 'wait' };
      scene.act('signal', job, scene.near(job, 'reply start end'));
    }
    return job;
  };
  const any = (rate: number) => (scene.chance(0.25) ? withSteps(rate) : plain(rate));
  const group = (type: string, jobs: JobPlan[], rate: number) => {
    for (const callback of words('onSuccess onFailure onFinish'))
      if (scene.chance(rate)) names.push(`${jobs[0].name}.${callback}`);
    return { type, jobs, options: {} };
  };
  const works: ((rate: number) => { type: string; jobs: JobPlan[]; options?: object })[] = [
    (rate) => ({ type: 'pushMany', jobs: scene.some(2, 3, () => plain(rate)) }),
    (rate) => ({ type: 'push', jobs: [withSteps(rate)] }),
    (rate) => ({ type: 'chain', jobs: scene.some(2, 3, () => any(rate)) }),
    (rate) =>
      group(
        'batch',
        scene.some(1, 3, () => any(rate)),
        rate,
      ),
    (rate) => {
      const jobs = scene.some(2, 3, () => any(rate));
      for (const [index, { options }] of jobs.entries())
        options.after = scene.sample(jobs.slice(0, index), 1).map(({ name }) => name);
      return group('flow', jobs, rate);
    },
    (rate) => {
      const onDuplicate = scene.pick([undefined, 'replace']);
      return { type: 'push', jobs: [plain(rate, { uniqueKey: 'a', onDuplicate })] };
    },
    (rate) => {
      const debounce = { key: `key${scene.jobs.length}`, seconds: scene.pick([0.3, 2]) };
      return { type: 'push', jobs: [plain(rate, { debounce, delaySeconds: undefined })] };
    },
    (rate) => ({
      type: 'schedule',
      jobs: [plain(rate, { track: undefined, delaySeconds: undefined })],
      options: { everySeconds: 2, overlap: scene.maybe(0.5, 'skip') },
    }),
  ];
  const favourite = scene.pick(works);
  scene.some(2, 4, () => {
    const { type, ...work } = (scene.chance(0.5) ? favourite : scene.pick(works))(scene.pick([0.5, 1, 1]));
    scene.add(type, { ...work, ...scene.within(300), by: scene.pick(['web1', 'web2']) });
  });
  for (const job of scene.jobs.filter(({ does }) => does))
    if (scene.chance(0.2)) scene.act('retry', job, scene.near(job, 'failure'));

  const hasFaults = scene.chance(0.67);
  const faults = (most: number) => [
    {
      type: scene.pick(words('kill kill stop freeze slow slow lose-reply lose-request late-request refuse')),
      ms: scene.pick([50, 400, 2_000, 7_000]),
      skip: scene.integer(0, most),
      onlyWrites: scene.maybe(0.6, true),
    },
  ];
  const timings = [
    { afterMs: scene.integer(400, 5_000) },
    ...scene.some(0, 2, () => scene.near(scene.pick(scene.jobs), 'write start end end settlement outcome')),
  ];
  for (const [index, timing] of timings.entries())
    scene.add('erase', {
      ...timing,
      by: `ops${index + 1}`,
      options: { names },
      faults: scene.maybe(hasFaults ? 0.4 : 0, faults(12)),
    });
  for (const job of scene.jobs) {
    const { when } = scene.near(job, 'delivery start end end settlement write');
    if (scene.chance(hasFaults ? 0.25 : 0)) scene.add('fault', { when, faults: faults(3) });
  }
  for (const job of scene.jobs.filter(({ steps, options }) => steps || options.track)) {
    if (!scene.chance(0.5)) continue;
    const code = job.steps?.at(scene.pick([0, -1])) ?? job;
    code.writes = { count: scene.integer(1, 4), gapMs: scene.pick([undefined, 60, 600]) };
    if (scene.chance(0.4))
      scene.add('output', { ...scene.near(job, 'start'), by: `reader-${job.name}`, target: job.name });
  }
}
