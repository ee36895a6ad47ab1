import { type DefineJobOptions, defineJob, FailJobException, type PushOptions } from '../../lib/index.js';
import { eventually } from './eventually.js';
import type { FeatureFixtureOptions, Servers } from './feature-fixture.js';
import { openClient } from './worker/client.js';

export interface MailData {
  to: string;
  subject?: string;
  token?: string;
}

export const BAD = 'ada@exampel.com';
export const GOOD = 'ada@example.com';
export const CORRECTED = { args: { data: { to: GOOD } } };

let queues = 0;

/** A running application with a job that fails for the address `BAD`. */
export async function openMailer(
  servers: Servers,
  features: FeatureFixtureOptions = {},
  options: DefineJobOptions<MailData> = {},
) {
  const { client } = await openClient(servers, { track: { args: true }, ...features });
  const { queue, admin } = client;
  const name = `mail-${(queues += 1)}`;
  const Mail = defineJob<MailData>(name, { queue: name, maxAttempts: 1, sensitive: ['token'], ...options });
  const sent: (MailData & { id: string; group: unknown; metadata: object })[] = [];
  client.handle(Mail, ({ data }, { id, group, metadata }) => {
    if (data.to === BAD) throw new FailJobException('No such domain.');
    sent.push({ ...data, id, group, metadata });
  });
  const listed = (id: string) =>
    eventually('the failure', async () => (await admin.failed.find(id, { queue: name })) !== null);
  const push = async (data: MailData, more: PushOptions = {}) =>
    (await queue.push(new Mail(data), more)) as string;
  return {
    client,
    queue,
    admin,
    name,
    Mail,
    sent,
    push,
    listed,
    start: () => client.workers.start(),
    async failed(data: Partial<MailData> = {}, more: PushOptions = {}) {
      const id = await push({ to: BAD, ...data }, more);
      await listed(id);
      return id;
    },
    async succeeded(data: Partial<MailData> = {}, more: PushOptions = {}) {
      const id = await push({ to: GOOD, ...data }, more);
      await queue.job(id).result();
      return id;
    },
  };
}

export const rejection = (reason: string) => ({ code: 'RERUN_REJECTED', reason });
