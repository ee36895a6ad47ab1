import { Queue } from '@kinetis/nestjs-queue/bullmq';

jest.mock('@kinetis/nestjs-queue/bullmq');

test('Jest can mock the classes', async () => {
  const queue = new Queue('mail', { connection: {} });
  await queue.add('greet', {});
  expect(queue.add).toHaveBeenCalledTimes(1);
});
