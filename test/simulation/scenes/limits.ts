import { type Code, type JobPlan, words } from '../plan.js';
import type { Scene } from './scene.js';

const GROUPS = ['x', 'y'];

/** A backlog meets the limits of its queue and groups, while handlers and operators pause them. */
export function limits(scene: Scene) {
  const { settings } = scene;
  // Only on a broker do the workers apply the limits themselves.
  if (scene.chance(0.35)) settings.profile = 'broker';
  const hasGroups = settings.profile !== 'broker';
  const rate = { max: 2, perSeconds: scene.pick([1, 2]), burst: scene.maybe(0.25, 2) };
  const kinds = [{ concurrency: 1 }, { concurrency: 2 }, { rate }, { rate }, { concurrency: 2, rate }, {}];
  settings.limits = {
    ...scene.pick(kinds),
    perGroup: hasGroups ? scene.pick(kinds.slice(0, -1)) : undefined,
  };
  const code = (): Code => (scene.chance(0.12) ? { does: ['throttle'] } : scene.code(0.2, [30, 400, 900]));
  const withSteps = (): Partial<JobPlan> => ({
    class: 'steps',
    steps: scene.some(2, 3, (index) => ({ name: `run${index + 1}`, type: 'run', ...code() })),
  });
  const stepsRate = scene.pick([0, 0.3]);
  const create = () =>
    scene.job(scene.chance(stepsRate) ? withSteps() : code(), {
      group: hasGroups ? scene.maybe(0.8, scene.pick(GROUPS)) : undefined,
      track: scene.maybe(0.5, true),
    });
  scene.some(2, 2, () => scene.add('pushMany', { ...scene.within(1_500), jobs: scene.some(4, 5, create) }));
  if (settings.limits.concurrency && scene.chance(0.5)) {
    // This job must keep its place for longer than a lease, even if its worker has no slot to poll for.
    settings.leaseSeconds = 4;
    if (settings.limits.concurrency === 1) settings.concurrency = 1;
    scene.add('push', { jobs: [scene.job({ ms: 6_000 })] });
  }
  if (scene.chance(0.3)) {
    const dropped = scene.some(6, 6, () => scene.job({}, { track: true }));
    scene.add('pushMany', { jobs: dropped });
    for (const job of dropped)
      scene.add('cancel', { target: job.name, when: { job: job.name, moment: 'reply' } });
  }
  if (scene.chance(0.3)) scene.add('setLimits', { ...scene.within(500), options: { concurrency: 1 } });
  for (const type of hasGroups ? scene.sample(words('pause pauseGroup clearGroup'), scene.integer(0, 2)) : [])
    scene.add(type, {
      ...scene.within(3_000),
      options: { seconds: 2, group: type === 'pause' ? undefined : scene.pick(GROUPS) },
    });
}

/** The jobs of ordered groups are retried, deferred, replaced, joined and cancelled. */
export function orderedGroups(scene: Scene) {
  scene.settings.profile = scene.pick(['one-server', 'separate-store']);
  scene.settings.limits = { perGroup: { concurrency: 1, ordered: true } };
  const keyRate = scene.pick([0, 0.4, 0.6]);
  const policies = scene.pick([['replace'], ['replace', 'join', 'join', undefined]]);
  scene.some(8, 12, () => {
    const group = scene.pick(GROUPS);
    const key = scene.maybe(keyRate, { uniqueKey: group, onDuplicate: scene.pick(policies) });
    const job = scene.job(scene.code(0.3, [30, 400, 900]), { group, track: scene.maybe(0.4, true), ...key });
    const holder = key && scene.jobs.findLast((each) => each !== job && each.options.uniqueKey === group);
    scene.add('push', { ...(holder ? scene.near(holder, 'start') : scene.within(2_000)), jobs: [job] });
    if (scene.chance(key ? 0.25 : 0.1)) scene.act('cancel', job);
  });
  if (scene.chance(0.5)) joinAfterCancellation(scene);
  if (scene.chance(0.5)) outage(scene);
}

/** Each job of a group fails permanently, some with a slow hook. An operator then retries them all. */
function outage(scene: Scene) {
  const create = () =>
    scene.job(
      { does: ['fail'], hookMs: scene.maybe(0.5, 300) },
      { group: 'w', track: scene.maybe(0.4, true) },
    );
  const jobs = scene.some(3, 5, create);
  scene.add('pushMany', { jobs });
  scene.add('retryAll', {
    when: { job: jobs.at(-1).name, moment: 'failure' },
    afterMs: scene.pick([1, 1_000]),
    options: { usesFilter: scene.maybe(0.7, true) },
  });
}

/** Pushes join a job that is cancelled while it runs, and another job of the group follows them. */
function joinAfterCancellation(scene: Scene) {
  const options = { group: 'z', uniqueKey: 'z', onDuplicate: 'join' };
  const old = scene.job({ ms: 900 }, { ...options, track: true });
  scene.add('push', { jobs: [old] });
  scene.act('cancel', old, { when: { job: old.name, moment: 'start' } });
  scene.some(1, 3, () => {
    const joining = scene.job(scene.code(0.3, [30, 400]), { ...options, track: scene.maybe(0.5, true) });
    scene.add('push', { ...scene.near(old, 'outcome outcome end'), jobs: [joining] });
    scene.add('push', {
      when: { job: joining.name, moment: 'reply' },
      afterMs: 1,
      jobs: [scene.job({}, { group: 'z' })],
    });
    if (scene.chance(0.4)) scene.act(scene.pick(words('find find cancel')), joining);
  });
}
