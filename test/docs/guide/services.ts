// The shop's own providers, which the examples inject. The tests replace them with mocks.

export abstract class Alerts {
  abstract send(text: string): Promise<void>;
}

export abstract class Carrier {
  abstract createShipment(orderId: number): Promise<void>;
}

export abstract class Catalog {
  abstract updatePrices(csv: string): Promise<void>;
}

export abstract class Invoices {
  abstract create(orderId: number): Promise<void>;
  abstract send(orderId: number): Promise<void>;
  abstract remind(orderId: number, dueAt: Date): Promise<void>;
}

export abstract class Mailer {
  abstract confirmOrder(orderId: number, language: string): Promise<void>;
}

export abstract class Payments {
  abstract charge(orderId: number, options: { idempotencyKey: string }): Promise<Response>;
}

export abstract class Subscriptions {
  abstract start(subscription: object): Promise<void>;
}
