// What an operator sees of budgets and output, and the calls that both reject.
import { defineJob, type JobDelivery } from '../../../lib/index.js';
import { sleep } from '../clock.js';
import { collect, type Drill } from './drill.js';

/** The job writes `pieces`, and then waits for `amount`. */
const Prompt = defineJob<{ pieces?: unknown[]; amount?: number }>('prompt');
const SecretPrompt = defineJob<{ apiKey: string }>('secret-prompt', { sensitive: ['apiKey'] });
const BUDGET = { concurrency: 5, budget: { max: 100, perSeconds: 20 } };
const API_KEY = 'a-secret-api-key';

async function prompt({ data: { pieces = [], amount } }, delivery: JobDelivery) {
  try {
    for (const piece of pieces) await delivery.write(piece);
    if (amount !== undefined) await delivery.spend(amount);
    return 'done';
  } catch (error) {
    return error.name;
  }
}

export async function generations(drill: Drill) {
  const { settings, isBroker } = drill.ledger;
  settings.limits = { ...BUDGET, perGroup: isBroker ? undefined : BUDGET };
  const client = await drill.connect();
  const { queue, admin } = client;
  const handlers = [Prompt, SecretPrompt].map((Class) => [Class, prompt]);
  // A display needs the classes to know the secrets.
  for (const [Class, handler] of handlers) client.handle(Class, handler);
  await drill.worker({ handlers, queues: ['default', 'unlimited'] });
  const push = (data, options = {}) =>
    queue.push(new (data.apiKey ? SecretPrompt : Prompt)(data), { track: true, ...options });
  const resultOf = async (data, options?) => queue.job(await push(data, options)).result();
  const explain = async (id: string) => (await admin.explain(id)).job;

  const INVALID = 'InvalidQueueArgumentException';
  drill.expect('An amount above the budget', await resultOf({ amount: 101 }), INVALID);
  drill.expect('A negative amount', await resultOf({ amount: -1 }), INVALID);
  drill.expect('A queue without a budget', await resultOf({ amount: 1 }, { queue: 'unlimited' }), INVALID);

  const group = isBroker ? undefined : 'x';
  await resultOf({ amount: 100 }, { group });
  const first = await push({ amount: 80, pieces: ['Hel', 'lo', { done: true }] }, { group });
  const waits = async () =>
    (await admin.limits('default')).budgetWaits.map((each) => [each.group, each.jobIds]);
  await drill.expectSoon('The first job that waits', waits, [[group ?? null, [first]]]);
  const second = await push(
    { amount: 20, apiKey: API_KEY, pieces: [`Key ${API_KEY.slice(0, 7)}`, `${API_KEY.slice(7)}.`] },
    { group },
  );
  await drill.expectSoon('The jobs that wait', waits, [[group ?? null, [first, second]]]);
  // The pieces are buffered for a moment.
  await sleep(200);
  const { reasons, output } = await explain(first);
  drill.expect(
    'The reasons of a waiting job',
    reasons.map(({ code }) => code),
    ['budget'],
  );
  drill.expect('The shown output', output, [{ step: null, attempt: 1, text: 'Hello\n{"done":true}\n' }]);
  const textOf = async (id: string) => (await explain(id)).output[0].text.replace(/.*is hidden.*/, 'hidden');
  // A broker does not show the arguments of a running job.
  drill.expect('A secret that spans pieces', await textOf(second), isBroker ? 'hidden' : 'Key [redacted].');

  const pieces = await collect(queue.job(second).output());
  drill.expect('The exact output', pieces.map(({ data }) => data).join(''), `Key ${API_KEY}.`);
  drill.expect('The output of a job whose secrets have gone', await textOf(second), 'hidden');
  const after = pieces[0].position;
  await drill.expectError('The position of another job', () => collect(queue.job(first).output({ after })));

  await admin.history.clear({ queue: 'default', state: 'succeeded' });
  await drill.expectError('Deleted output', () => collect(queue.job(second).output()), 'UnknownJobException');
}
