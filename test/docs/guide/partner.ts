import { Injectable } from '@nestjs/common';

/** A fake HTTP API that returns the order number as its status, and 429 only on the first call. */
@Injectable()
export class Partner {
  #asked = 0;

  async call(status: number): Promise<{ readonly status: number; readonly retryAfterSeconds: number }> {
    this.#asked += 1;
    return { status: status === 429 && this.#asked > 1 ? 200 : status, retryAfterSeconds: 0.1 };
  }
}
