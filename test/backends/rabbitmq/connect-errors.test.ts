import { describe, expect, it } from 'vitest';
import { ConnectionFailed } from '../../../lib/contract/index.js';
import { newJob } from '../../support/backends/jobs.js';
import { freePort } from '../../support/network/free-port.mjs';
import { openRabbitMq, useVhost } from '../../support/rabbitmq/queue.js';
import { isTested } from '../../support/servers.js';

const SECRETS = /\bada\b|hunter2/;

describe.runIf(isTested('rabbitmq'))('a connection error', () => {
  const vhost = useVhost();

  /** Returns the error message of `connect()`. It and a push must both fail with `ConnectionFailed`. */
  async function saidOf(url: string | readonly string[]): Promise<string> {
    const backend = await openRabbitMq(url);
    const error: unknown = await backend.connect().catch((reason: unknown) => reason);
    expect(error).toBeInstanceOf(ConnectionFailed);
    const [outcome] = await backend.store([newJob()]);
    const refusal = outcome?.status === 'refused' ? outcome.error : undefined;
    expect(refusal).toBeInstanceOf(ConnectionFailed);
    const { message } = error as Error;
    for (const text of [message, (refusal as Error).message]) expect(text).not.toMatch(SECRETS);
    return message;
  }

  it('says that the password is wrong', async () => {
    const url = Object.assign(new URL(vhost.url), { username: 'ada', password: 'hunter2' });
    const said = await saidOf(url.href);
    expect(said).toContain('ACCESS_REFUSED');
    expect(said).toContain('password');
  });

  it('says that the virtual host is missing', async () => {
    const url = Object.assign(new URL(vhost.url), { pathname: '/kinetis_test_missing' });
    expect(await saidOf(url.href)).toMatch(/virtual host|vhost/);
  });

  it('names each host and port that was tried', async () => {
    const [first, second] = [await freePort(), await freePort()];
    const said = await saidOf([first, second].map((port) => `amqp://ada:hunter2@127.0.0.1:${port}`));
    for (const fact of [`127.0.0.1:${first}`, `127.0.0.1:${second}`, 'ECONNREFUSED'])
      expect(said).toContain(fact);
  });

  it('points to the credentials if one host rejects them and the others are down', async () => {
    const wrong = Object.assign(new URL(vhost.url), { username: 'ada', password: 'hunter2' });
    const nobody = Object.assign(new URL(wrong), { port: String(await freePort()) });
    const said = await saidOf([wrong.href, nobody.href]);
    for (const fact of ['ACCESS_REFUSED', 'ECONNREFUSED', 'password']) expect(said).toContain(fact);
  });
});
