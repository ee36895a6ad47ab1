/** The queries behind the commands for the engineer on call, over the result of `seed()`. Each is truthy if its result is right. */
export function queriesOf({ admin, queue }, { queues, ids }) {
  const [flooded, grouped] = queues;
  const forAll = async (read) => {
    for (const name of await admin.queues()) await read(name);
    return true;
  };
  const shows = Object.entries(ids).map(([sort, id]) => [
    `job show: ${sort}`,
    async () => (await admin.explain(id)).job?.id === id,
  ]);
  const search = (options) => async () => (await admin.search(options)).scanned > 0;
  return {
    workers: async () => (await admin.workers()).length > 0,
    stats: () => forAll((name) => Promise.all([queue.counts(name), admin.limits(name)])),
    'stats --since=1h': () => forAll((name) => admin.metrics(name)),
    'doctor, without its wait': async () =>
      (await admin.findings({ waitedSeconds: 0, observeSeconds: 0 })).length > 0,
    ...Object.fromEntries(shows),
    'job show: unknown': async () => (await admin.explain('0'.repeat(32))).job === null,
    'job search: all': search({ text: 'nowhere' }),
    'job search: ready': search({ text: 'nowhere', queues: [flooded], states: ['ready'] }),
    'job search: delayed': search({ text: 'nowhere', states: ['delayed'] }),
    'job search: group': search({ group: 'tenant-49', queues: [grouped] }),
    'job search: small queue': search({ text: 'nowhere', queues: queues.slice(-1) }),
    'job search: key': async () => (await admin.search({ key: 'nowhere' })).jobs.length === 0,
    'failed list': async () => (await admin.failed.list({ filter: { error: '503' } })).jobs.length > 0,
    'failed summary': async () => (await admin.failed.summary()).isComplete,
    'failed retry --dry-run': async () =>
      (await admin.failed.retryMatching({ error: '503' }, { dryRun: true })).matched > 0,
    demand: () => admin.demand({ maxAgeSeconds: 0 }),
  };
}

/** The pages of the dashboard, as queries. */
export function pagesOf({ queues: [flooded, grouped], ids }) {
  return {
    overview: '',
    queue: `page=queue&queue=${flooded}`,
    'queue with groups': `page=queue&queue=${grouped}&range=week`,
    job: `page=job&queue=${flooded}&id=${ids.ready}`,
    failures: 'page=failures',
  };
}
