import type { JobClass, JobInstance, JobStatus, Queue, TrackedJob } from '@kinetis/nestjs-queue';

declare const queue: Queue;

class Export {
  constructor(readonly pages: number) {}

  async handle(): Promise<{ url: string }> {
    return { url: '/' };
  }
}

export const result: Promise<{ url: string }> = queue.job('id', Export).result();
export const status: Promise<JobStatus<{ url: string }> | null> = queue.job('id', Export).status();
// @ts-expect-error the result has the type that handle() returns
export const other: Promise<number> = queue.job('id', Export).result();
// @ts-expect-error without the class, the result is unknown
export const untyped: Promise<number> = queue.job('id').result();

interface Row {
  at: Date | null;
  sizes: bigint[];
  pair: [string, Date];
  children: Row[];
}
declare const Save: new () => { handle(): Promise<Row> };

export const exact: Promise<Row> = queue.job('id', Save).result();
export async function shown(): Promise<(string | null | undefined)[]> {
  const row = (await queue.job('id', Save).status())?.result;
  return [row?.at, row?.sizes[0], row?.pair[1], row?.children[0]?.at];
}

// Generic code keeps its types.
export const resultIn = async <T>(job: TrackedJob<T>): Promise<T | undefined> => (await job.status())?.result;
export const handleOf = <J extends JobInstance>(
  type: JobClass<J>,
): TrackedJob<Awaited<ReturnType<J['handle']>>> => queue.job('id', type);

// @ts-expect-error the option has another name
void queue.push(new Export(1), { track: { retention: 60 } });
