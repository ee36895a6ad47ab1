import * as v from 'valibot';
import {
  Arg,
  type Backoff,
  Handle,
  Job,
  type JobOptions,
  type PushOptions,
  Sensitive,
} from '@kinetis/nestjs-queue';

class Mailer {
  send(): void {}
}

class Ledger {
  book(): void {}
}

enum Status {
  Open = 'open',
  Closed = 'closed',
}

enum Color {
  Red,
  Green,
}

class Money {
  constructor(readonly cents: number) {}
}

const moneyCodec = {
  encode: (money: Money) => money.cents,
  decode: (cents: unknown) => new Money(Number(cents)),
};

@Job()
export class Bare {
  handle(): void {}
}

@Job({ name: 'bill', queue: 'mail', maxAttempts: null, backoff: [10, 60], inject: [Mailer, 'LEDGER'] })
export class Bill {
  constructor(
    @Sensitive() readonly card: string,
    @Arg(Date) readonly due: Date | null,
    @Arg(Status) readonly status: Status,
    @Arg(Color) readonly color: Color | null,
    @Arg(moneyCodec) readonly amount: Money,
    @Arg(v.pipe(v.string(), v.email())) readonly contact: string,
    @Arg(v.array(v.string())) readonly tags: string[],
    @Arg(BigInt) readonly cents: bigint | null,
    @Arg(Buffer) readonly file: Buffer | null,
    @Arg(Object) readonly rows: { at: Date }[],
    @Arg(Money, Mailer) readonly prices: Money[],
    @Arg(Date) @Sensitive() readonly later?: Date,
    @Arg(String) readonly note: string = 'none',
  ) {}

  @Handle()
  handle(mailer: Mailer, ledger: Ledger): void {
    mailer.send();
    ledger.book();
  }
}

@Job({ backoff: { base: 1, factor: 2, max: 60, jitter: 0.5 } })
export class Exponential {
  @Handle()
  async handle(): Promise<void> {}
}

@Job({ backoff: (attempt: number, _error: unknown, job: Chosen) => attempt * job.pause })
export class Chosen {
  constructor(readonly pause: number) {}

  handle(): void {}
}

@Job({ backoff: (attempt, _error, job: Inferred) => attempt * job.pause, inject: [] })
export class Inferred {
  constructor(readonly pause: number) {}

  handle(): void {}
}

@Job({ backoff: (attempt, error) => attempt + (error === null ? 1 : 0) })
export class BackoffWithoutJob {
  handle(): void {}
}

// @ts-expect-error there is no handle() to inject into
@Job({ inject: [Mailer] })
export class NoHandle {
  run(): void {}
}

// @ts-expect-error @Job() has no such option
@Job({ queue: 'mail', retries: 3 })
export class UnknownOption {
  handle(): void {}
}

// @ts-expect-error the token gives a Mailer, handle() wants a Ledger
@Job({ inject: [Mailer] })
export class WrongToken {
  handle(ledger: Ledger): void {
    ledger.book();
  }
}

// @ts-expect-error handle() has one parameter, inject names two
@Job({ inject: [Mailer, Ledger] })
export class TooManyTokens {
  handle(mailer: Mailer): void {
    mailer.send();
  }
}

// @ts-expect-error handle() has a parameter, inject names none
@Job({ inject: [] })
export class TooFewTokens {
  handle(mailer: Mailer): void {
    mailer.send();
  }
}

// @ts-expect-error the backoff is made for another job
@Job({ backoff: (attempt: number, _error: unknown, job: Chosen) => attempt * job.pause })
export class WrongBackoff {
  handle(): void {}
}

@Job({ backoff: async (attempt, _error, job: AwaitedBackoff) => attempt * job.pause })
export class AwaitedBackoff {
  readonly pause = 1;
  handle(): void {}
}

// @ts-expect-error the async backoff is made for another job
@Job({ backoff: async (attempt: number, _error: unknown, job: Chosen) => attempt * job.pause })
export class WrongAsyncBackoff {
  handle(): void {}
}

export function firstDelay(backoff: Backoff | JobOptions['backoff']): number | PromiseLike<number> {
  return typeof backoff === 'function' ? backoff(1, null, {}) : 0;
}

// @ts-expect-error a push cannot store a function
export const functionInPush: PushOptions = { backoff: () => 1 };

// @ts-expect-error a list of texts is no backoff
@Job({ backoff: ['10'] })
export class TextBackoff {
  handle(): void {}
}

@Job()
export class WrongArguments {
  constructor(
    // @ts-expect-error the parameter is no Date
    @Arg(Date) readonly name: string,
    // @ts-expect-error the parameter takes any text, the enum two of them
    @Arg(Status) readonly status: string,
    // @ts-expect-error the parameter is another enum
    @Arg(Status) readonly color: Color,
    // @ts-expect-error a string cannot hold an instance
    @Arg(Mailer) readonly mailer: string,
    // @ts-expect-error the parameter is not a bigint
    @Arg(BigInt) readonly cents: number,
    // @ts-expect-error the parameter is not a Buffer
    @Arg(Buffer) readonly file: Date,
    // @ts-expect-error the codec makes Money
    @Arg(moneyCodec) readonly amount: number,
    // @ts-expect-error the schema makes numbers
    @Arg(v.number()) readonly count: string,
    // @ts-expect-error neither type, enum, codec nor schema
    @Arg('date') readonly at: Date,
  ) {}

  handle(): void {}
}

@Job()
export class WrongPlaces {
  // @ts-expect-error a property does not travel
  @Sensitive() readonly secret: string = '';

  // @ts-expect-error the method that a worker calls is named handle
  @Handle()
  run(): void {}

  // @ts-expect-error a parameter of handle() is injected, it does not travel
  handle(@Sensitive() mailer: Mailer): void {
    mailer.send();
  }

  // @ts-expect-error only the constructor's arguments travel
  other(@Arg(Date) at: Date): Date {
    return at;
  }
}
