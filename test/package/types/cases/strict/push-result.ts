import type { PushOptions, Queue } from '@kinetis/nestjs-queue';

declare const queue: Queue;
declare const key: string;
declare const options: PushOptions;

class Plain {
  handle(): void {}
}

class Unique {
  uniqueKey(): string {
    return 'x';
  }

  handle(): void {}
}

// Without a unique key an id always comes back.
export const id: Promise<string> = queue.push(new Plain());
export const delayedId: Promise<string> = queue.push(new Plain(), { delaySeconds: 5 });

// A duplicate is answered with null, which the caller must look at.
export const keyed: Promise<string | null> = queue.push(new Plain(), { uniqueKey: key });
// @ts-expect-error a unique key was given
export const keyedId: Promise<string> = queue.push(new Plain(), { uniqueKey: key });
// @ts-expect-error a literal unique key was given
export const literalId: Promise<string> = queue.push(new Plain(), { uniqueKey: 'x', delaySeconds: 5 });
// @ts-expect-error the class has uniqueKey()
export const uniqueId: Promise<string> = queue.push(new Unique());
// @ts-expect-error the class has uniqueKey(), whatever the options
export const uniqueDelayedId: Promise<string> = queue.push(new Unique(), { delaySeconds: 5 });
// @ts-expect-error options of which nothing more is known may hold a unique key
export const maybeKeyedId: Promise<string> = queue.push(new Plain(), options);
// @ts-expect-error any entry of a bulk push may be a duplicate
export const ids: Promise<string[]> = queue.pushMany([new Plain()]);
// @ts-expect-error there is no job to push
void queue.push(null);
// @ts-expect-error there is no job to push
void queue.push(undefined);
// @ts-expect-error only maxAttempts may be null
void queue.push(new Plain(), { delaySeconds: null });

// A push that joins or replaces always has an id.
export const joinedId: Promise<string> = queue.push(new Unique(), { onDuplicate: 'join' });
export const replacingId: Promise<string> = queue.push(new Plain(), {
  uniqueKey: key,
  onDuplicate: 'replace',
});
// @ts-expect-error a duplicate is dropped
export const droppedId: Promise<string> = queue.push(new Unique(), { onDuplicate: 'drop' });

declare class Sum {
  handle(): Promise<number>;
}
export const found: Promise<number | undefined> = queue.find(key, Sum).then((job) => job?.result());
// @ts-expect-error the class gives the result its type
export const mistyped: Promise<string | undefined> = queue.find(key, Sum).then((job) => job?.result());

declare const plain: { readonly user: number };
declare const withKey: { readonly user: number; uniqueKey(): string };
export const withoutHandle: Promise<string> = queue.push(plain);
// @ts-expect-error a job without handle() can be a duplicate too
export const keyedWithoutHandle: Promise<string> = queue.push(withKey);
