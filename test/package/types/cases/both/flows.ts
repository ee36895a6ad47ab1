import { type Batch, Job, type JobDelivery, type Queue } from '@kinetis/nestjs-queue';

@Job()
class Step {
  handle(): void {}
}

declare const queue: Queue;
declare const delivery: JobDelivery;

export async function flows(): Promise<unknown> {
  const flow = await queue.flow({
    video: new Step(),
    thumbnail: { job: new Step(), queue: 'images' },
    publish: { job: new Step(), after: ['video', 'thumbnail'] },
    cleanup: {
      chain: [new Step(), { job: new Step(), maxAttempts: 3 }],
      after: ['publish'],
      runAnyway: true,
    },
  });
  const id: string = flow.ids.publish;
  // @ts-expect-error The flow has no job of this name.
  void flow.ids.audio;

  // @ts-expect-error A dependency must be a job of the flow.
  await queue.flow({ video: new Step(), publish: { job: new Step(), after: ['vidoe'] } });
  // @ts-expect-error The same holds for a chain.
  await queue.flow({ video: new Step(), publish: { chain: [new Step()], after: ['vidoe'] } });
  // @ts-expect-error A flow has a fixed set of jobs.
  await queue.flow({ video: new Step() }, { open: true });
  // @ts-expect-error A class is not a job.
  await queue.flow({ video: Step });

  // Names that are computed are checked at run time.
  const children = Object.fromEntries(['a', 'b'].map((name) => [name, new Step()]));
  await queue.flow<string>({ ...children, parent: { job: new Step(), after: Object.keys(children) } });
  return id;
}

export async function batches(): Promise<Batch[]> {
  // @ts-expect-error A callback is a job, not a function.
  await queue.batch([new Step()], { onSuccess: () => undefined });
  // @ts-expect-error Only a flow has dependencies.
  await queue.batch([{ job: new Step(), after: ['a'] }]);
  return [await queue.batch([new Step(), { chain: [new Step()] }]), queue.batch('id'), queue.batch(delivery)];
}
