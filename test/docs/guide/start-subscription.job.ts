import { Arg, Handle, Job, Sensitive } from '@kinetis/nestjs-queue';
import * as v from 'valibot';
import { Subscriptions } from './services.js';

export enum Plan {
  Monthly = 'monthly',
  Yearly = 'yearly',
}

// #region codec
export class Money {
  constructor(readonly cents: bigint) {}

  static encode(money: Money): string {
    return String(money.cents);
  }

  static decode(stored: unknown): Money {
    return new Money(BigInt(String(stored)));
  }
}
// #endregion

export class CustomerDto {
  language = 'en';
}

const Address = v.object({ street: v.string(), zip: v.pipe(v.string(), v.digits()) });

@Job()
export class StartSubscription {
  // #region arguments
  constructor(
    readonly startsAt: Date,
    @Arg(Date) readonly endsAt: Date | null, // a union
    @Arg(Plan) readonly plan: Plan, // an enum
    @Arg(Object) readonly coupons: { validUntil: Date }[], // nested dates
    @Arg(CustomerDto) readonly customer: CustomerDto, // an instance of a class
    @Arg(Money) readonly price: Money, // a class with a codec
    @Arg(Address) readonly address: v.InferOutput<typeof Address>, // a Valibot schema
    @Sensitive() readonly cardToken: string,
  ) {}
  // #endregion

  @Handle()
  async handle(subscriptions: Subscriptions): Promise<void> {
    await subscriptions.start(this);
  }
}
