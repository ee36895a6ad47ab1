// @module-tag no-server
import { describe, expect, it } from 'vitest';
import { Arg, defineJob, Job, Sensitive } from '../../lib/index.js';
import { boot } from '../module/support/boot.js';

@Job()
class Hook {
  constructor(
    @Sensitive() readonly secret: unknown,
    readonly note: string = '',
  ) {}
}

@Job()
class Encoded {
  constructor(@Sensitive() @Arg({ encode: btoa, decode: atob }) readonly secret: string) {}
}

const Login = defineJob<unknown>('login', { sensitive: ['password'] });

describe.each(['[encrypted]', '[redacted]'])('the placeholder %s', (text) => {
  it.each([
    ['a sensitive argument', new Hook(text)],
    ['a part of one', new Hook({ headers: [{ token: text }] })],
    ['one with a codec', new Encoded(text)],
    ['a sensitive field', new Login({ password: { current: text }, at: new Date(0) })],
    ['all the data of a job with a sensitive field', new Login(text)],
  ])('is rejected as %s', async (_, job) => {
    const { queue } = await boot([]);
    const rejection = { code: 'UNSERIALIZABLE_JOB', message: expect.stringContaining(text) };

    await expect(queue.push(job)).rejects.toMatchObject(rejection);
    await expect(queue.push(job)).rejects.not.toThrow('@Arg(');
    await expect(queue.chain([new Hook('real'), job])).rejects.toMatchObject(rejection);
  });

  it('is accepted in other values, and inside a longer string', async () => {
    const { queue } = await boot([]);
    const jobs = [new Hook(`The name is ${text}.`, text), new Login({ user: text, password: 'real' })];

    expect(await queue.pushMany(jobs)).toHaveLength(2);
  });
});
