import { Arg, Handle, Job, Sensitive } from '@kinetis/nestjs-queue';
import * as v from 'valibot';
import { Journal } from './journal.js';

export enum Plan {
  Free = 'free',
  Paid = 'paid',
}

/** A class that is its own codec. */
export class Money {
  constructor(readonly cents: bigint) {}

  static encode(money: Money): string {
    return String(money.cents);
  }

  static decode(stored: unknown): Money {
    return new Money(BigInt(String(stored)));
  }
}

export class SignUpDto {
  source = 'web';
}

interface OrderRow {
  readonly placedAt: Date;
}

/** Any Standard Schema works, such as those of valibot, zod and arktype. */
const Address = v.object({ street: v.string(), zip: v.pipe(v.string(), v.digits()) });

@Job()
export class RegisterCustomer {
  // #region arguments
  constructor(
    readonly name: string,
    readonly since: Date,
    @Arg(Date) readonly until: Date | null, // a union has no run-time type
    @Arg(Plan) readonly plan: Plan, // an enum
    @Arg(Money) readonly credit: Money, // has static encode() and decode()
    @Arg(Address) readonly address: v.InferOutput<typeof Address>, // a schema
    @Arg(SignUpDto) readonly form: SignUpDto, // an instance of a class
    @Arg(Object) readonly orders: OrderRow[], // contains dates
    @Sensitive() readonly token: string,
    readonly note?: string,
  ) {}
  // #endregion

  @Handle()
  handle(journal: Journal): void {
    const { name, since, until, plan, credit, address, form, orders } = this;
    const years = `${since.getUTCFullYear()} to ${until?.getUTCFullYear() ?? 'now'}`;
    journal.write(`${name}, ${years}, ${plan}, ${credit.cents + 1n}, ${address.zip}`);
    journal.write(`${form.constructor.name}, ${orders[0]?.placedAt.getUTCFullYear()}`);
  }
}
