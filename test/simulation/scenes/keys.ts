import { type StepPlan, words } from '../plan.js';
import type { Scene } from './scene.js';

/** Most pushes aim at a change of one of the last jobs. */
const timingOfPush = (scene: Scene) =>
  scene.jobs.length > 0 && scene.chance(0.55)
    ? scene.near(scene.pick(scene.jobs.slice(-3)))
    : scene.within(5_000);

/** Pushes with every policy compete for a key, whose jobs are cancelled, moved, looked up and retried. */
export function keys(scene: Scene) {
  const policies = words(scene.pick(['drop join', 'drop join replace', 'drop join replace replace']));
  const [stepsRate, trackRate] = [scene.pick([0, 0, 0.5]), scene.pick([0.4, 1])];
  const create = () =>
    scene.job(
      {
        ...(scene.chance(stepsRate) ? scene.workflow(0.3) : scene.code(0.35)),
        awaited: scene.maybe(0.15, true),
      },
      {
        uniqueKey: scene.pick(words('a a a b')),
        onDuplicate: scene.pick(policies.map((policy) => (policy === 'drop' ? undefined : policy))),
        track: scene.maybe(trackRate, true),
        delaySeconds: scene.maybe(0.3, scene.pick([1, 4])),
      },
    );
  scene.settings.backlogMs = scene.maybe(0.15, 3_000);
  scene.some(10, 15, () => {
    const timing = timingOfPush(scene);
    if (scene.chance(0.15)) scene.add('pushMany', { ...timing, jobs: scene.some(2, 3, create) });
    else scene.add('push', { ...timing, jobs: [create()] });
  });
  for (const job of scene.jobs) {
    if (scene.chance(0.2)) scene.act('cancel', job);
    if (scene.chance(0.4)) scene.act('find', job);
    if (scene.chance(0.5)) scene.act('retry', job, scene.near(job, 'failure'));
    if (scene.chance(job.options.delaySeconds ? 0.4 : 0.1))
      scene.act('reschedule', job, scene.near(job, 'reply reply start'), { seconds: scene.pick([0, 2, 5]) });
  }
}

/** Something happens to the holder of each key, and other pushes want the key at that moment. */
export function duels(scene: Scene) {
  scene.settings.backlogMs = scene.maybe(0.25, 1_500);
  // This job is moved while it waits for its retry, when a broker already has its message.
  const moved = scene.job(
    { does: ['throw'] },
    { uniqueKey: 'moved', track: true, maxAttempts: 2, backoff: 2 },
  );
  scene.add('push', { jobs: [moved] });
  scene.act(
    'reschedule',
    moved,
    { when: { job: moved.name, moment: 'end' }, afterMs: 500 },
    { seconds: scene.pick([0, 4, 4]) },
  );
  // This job is retried before, while or after another takes its key.
  const [failing, taker] = [['fail'], undefined].map((does) =>
    scene.job({ does, ms: 900 }, { uniqueKey: 'retried', track: scene.maybe(0.6, true) }),
  );
  const afterFailure = () => ({
    when: { job: failing.name, moment: 'failure' },
    afterMs: scene.pick([200, 600]),
  });
  scene.add('push', { jobs: [failing] });
  scene.add('push', { jobs: [taker], ...afterFailure() });
  scene.act(scene.pick(['retry', 'retry', 'retryAll']), failing, afterFailure());
  for (const uniqueKey of words('a b c d')) {
    const create = (fields: object, delayRate: number) =>
      scene.job(fields, {
        uniqueKey,
        onDuplicate: scene.pick([undefined, 'join', 'replace']),
        track: scene.maybe(0.7, true),
        delaySeconds: scene.maybe(delayRate, 2),
      });
    const holder = create(scene.chance(0.25) ? scene.workflow(0.5) : scene.code(0.5, [400, 900]), 0.3);
    const type = scene.pick(words('cancel cancel reschedule retry find'));
    const moments = { cancel: 'reply start start', reschedule: 'reply reply settlement', retry: 'failure' }[
      type
    ];
    scene.add('push', { jobs: [holder] });
    scene.act(
      type,
      holder,
      scene.near(holder, moments),
      type === 'reschedule' ? { seconds: scene.pick([0, 4, 4]) } : undefined,
    );
    scene.some(2, 3, () => {
      const rival = create(scene.code(0.15, [30, 400]), 0.15);
      scene.add('push', {
        ...scene.near(holder, 'outcome outcome outcome reply start end settlement'),
        jobs: [rival],
      });
      if (scene.chance(0.5))
        scene.act(scene.pick(words('find find cancel')), rival, scene.near(rival, 'reply outcome'));
    });
  }
  if (scene.chance(0.3)) joinDuringUndo(scene);
}

function joinDuringUndo(scene: Scene) {
  const steps: StepPlan[] = [
    { name: 'run1', type: 'run', undo: { ms: 900 } },
    { name: 'run2', type: 'run', does: ['fail'] },
  ];
  const failing = scene.job({ class: 'steps', steps }, { uniqueKey: 'undone' });
  const joining = scene.job({}, { uniqueKey: 'undone', onDuplicate: 'join' });
  scene.add('push', { jobs: [failing] });
  scene.add('push', { jobs: [joining], when: { job: failing.name, moment: 'undo' }, ...scene.within(1_000) });
}

/** Debounced pushes arrive while the job of their key waits, becomes due, runs or is cancelled. */
export function bursts(scene: Scene) {
  const wait = scene.pick([
    { seconds: 0.3 },
    { seconds: 1 },
    { seconds: 2, maxWaitSeconds: 3 },
    { seconds: 4, maxWaitSeconds: 4 },
  ]);
  const push = (timing: object, key: string) => {
    const job = scene.job(scene.code(0.3, [30, 400, 2_500]), { debounce: { key, ...wait } });
    scene.add('push', { ...timing, jobs: [job] });
    return job;
  };
  scene.some(8, 13, () => {
    const key = scene.pick(words('a a a a b'));
    const job = push(timingOfPush(scene), key);
    if (scene.chance(0.3)) scene.act('retry', job, scene.near(job, 'failure'));
    if (!scene.chance(0.2)) return;
    scene.act('cancel', job, scene.near(job, 'reply reply reply start'));
    push({ when: { job: job.name, moment: 'outcome' } }, key);
  });
  // No later push repairs these keys.
  for (const key of words('c d e')) {
    const timing = { ...scene.within(5_000), by: 'web1' };
    scene.some(1, 3, () => push(timing, key));
  }
  if (scene.chance(0.4)) scene.add('pause', { options: { seconds: 6 } });
}
