import type { Queue } from '@kinetis/nestjs-queue';

declare const queue: Queue;

class SendMail {
  constructor(readonly to: string) {}

  handle(mailer: { send(to: string): void }): void {
    mailer.send(this.to);
  }
}

export const accepted: Promise<unknown>[] = [
  queue.push(new SendMail('a@b.c')),
  queue.push(new SendMail('a@b.c'), { delaySeconds: 30, maxAttempts: null, priority: -100 }),
  queue.push(new SendMail('a@b.c'), { queue: 'mail', uniqueKey: 'a', metadata: { tenant: 'x' } }),
  queue.pushMany([new SendMail('a@b.c'), { job: new SendMail('d@e.f'), delaySeconds: 5 }]),
  queue.pushMany([new SendMail('a@b.c')], { queue: 'mail', delaySeconds: 5, metadata: { tenant: 'x' } }),
  queue.chain([{ job: new SendMail('a@b.c'), transaction: {} }], { priority: 1, maxAttempts: null }),
];

// @ts-expect-error a class is no job: it must be an instance
void queue.push(SendMail);
// @ts-expect-error data is no job
void queue.push({ to: 'a@b.c' });
// @ts-expect-error handle must be a method
void queue.push({ handle: 'x' });
// @ts-expect-error a string is no job
void queue.push('SendMail');
// @ts-expect-error a job is needed
void queue.push();
// @ts-expect-error delaySeconds is a number
void queue.push(new SendMail('a@b.c'), { delaySeconds: '30' });
// @ts-expect-error priority is a number
void queue.push(new SendMail('a@b.c'), { priority: 'high' });
// @ts-expect-error metadata holds strings
void queue.push(new SendMail('a@b.c'), { metadata: { tenant: 1 } });
// @ts-expect-error no option is called delay
void queue.push(new SendMail('a@b.c'), { delay: 30 });
// @ts-expect-error a class is no entry
void queue.pushMany([SendMail]);
// @ts-expect-error an entry's job must be an instance
void queue.pushMany([{ job: SendMail }]);
// @ts-expect-error data is no entry
void queue.pushMany([{ to: 'a@b.c' }]);
// @ts-expect-error a unique key belongs to one entry
void queue.pushMany([new SendMail('a@b.c')], { uniqueKey: 'a' });
// @ts-expect-error no option is called delay
void queue.chain([new SendMail('a@b.c')], { delay: 30 });
