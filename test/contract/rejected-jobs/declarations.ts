import { Handle, Job } from '@kinetis/nestjs-queue';
import type { Examples } from './example.js';

class User {
  constructor(readonly id: number) {}

  rename(): void {}
}

/** Refused when the class is decorated. */
export const declarations: Examples = {
  'not-assigned': () => {
    // #region not-assigned
    @Job()
    class SendMail {
      readonly address: string;

      constructor(address: string) {
        this.address = address.trim();
      }

      handle(): void {}
    }
    // #endregion
    return SendMail;
  },
  private: () => {
    // #region private
    @Job()
    class SendMail {
      readonly #address: string;

      constructor(address: string) {
        this.#address = address;
      }

      @Handle()
      handle(): void {
        console.log(this.#address);
      }
    }
    // #endregion
    return SendMail;
  },
  destructured: () => {
    // #region destructured
    @Job()
    class SendMail {
      readonly address: string;

      constructor({ address }: { address: string }) {
        this.address = address;
      }

      handle(): void {}
    }
    // #endregion
    return SendMail;
  },
  'class-typed': () => {
    // #region class-typed
    @Job()
    class Welcome {
      constructor(readonly user: User) {}

      handle(): void {}
    }
    // #endregion
    return Welcome;
  },
  'unknown-option': () => {
    // #region unknown-option
    // @ts-expect-error The compiler says it too.
    @Job({ attempts: 3 })
    class SendMail {
      handle(): void {}
    }
    // #endregion
    return SendMail;
  },
};
