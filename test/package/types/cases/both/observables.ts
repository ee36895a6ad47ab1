import {
  defineJob,
  Job,
  JobHandler,
  type JobSteps,
  type Queue,
  type QueueClient,
} from '@kinetis/nestjs-queue';
import { type Observable, of } from 'rxjs';
import { expectTypeOf } from 'vitest';

declare const queue: Queue, client: QueueClient, steps: JobSteps;

@Job()
class Count {
  handle(): Observable<number> {
    return of(1);
  }
}
declare class Later {
  handle(): Promise<Observable<number>>;
}
declare class Either {
  handle(): Observable<number> | string;
}
declare class List {
  handle(): number[];
}
class Sum extends defineJob<void, number>('sum') {}
class OwnSum extends defineJob('own-sum') {
  handle(): Observable<number> {
    return of(1);
  }
}

expectTypeOf(await queue.job('id', Count).result()).toEqualTypeOf<number>();
expectTypeOf(await queue.job<Count>('id').result()).toEqualTypeOf<number>();
expectTypeOf(await queue.job('id', Later).result()).toEqualTypeOf<number>();
expectTypeOf(await queue.job('id', Either).result()).toEqualTypeOf<number | string>();
expectTypeOf(await queue.job('id', List).result()).toEqualTypeOf<number[]>();
expectTypeOf(await queue.job('id', Sum).result()).toEqualTypeOf<number>();
expectTypeOf(await queue.job('id', OwnSum).result()).toEqualTypeOf<number>();
expectTypeOf(await (await queue.find('key', Count))!.result()).toEqualTypeOf<number>();
expectTypeOf(await steps.job('child', new Count())).toEqualTypeOf<number>();

expectTypeOf(await steps.run('a', (step) => of(step.attempt))).toEqualTypeOf<number>();
expectTypeOf(await steps.run('a', async () => of(1))).toEqualTypeOf<number>();
void steps.run<number>('a', () => of(1));
void steps.run('a', () => of(1), { undo: (value) => of(value.toFixed()) });
// @ts-expect-error the step emits a string
void steps.run<number>('a', () => of('1'));
// @ts-expect-error the undo gets a number
void steps.run('a', () => of(1), { undo: (value) => value.length });

client.handle(Sum, () => of(1));
// @ts-expect-error the result is a number
client.handle(Sum, () => of('1'));

export class Handlers {
  @JobHandler(Sum)
  now(): Observable<number> {
    return of(1);
  }

  @JobHandler(Sum)
  async later(): Promise<Observable<number>> {
    return of(1);
  }

  @JobHandler(Sum, { chunk: { size: 2 } })
  chunk(): Observable<number[]> {
    return of([1, 2]);
  }

  // @ts-expect-error the result is a number
  @JobHandler(Sum)
  text(): Observable<string> {
    return of('1');
  }
}
