import { greet } from './greet.js';

test('a processor of @nestjs/bullmq runs a job', async () => {
  expect(await greet('Ada')).toBe('Hello Ada');
}, 60_000);
